# Removes pods from the cluster in kubernetes.yaml when the cluster needs fewer members. Use it with autoscaler.yaml,
# which adds pods and sets the minimum.
#
#     kubectl apply -f deploy/autoscaler.yaml -f deploy/shrink.yaml
#
# Each run takes at most one step with the highest-numbered pod. One run removes the node from the cluster. Once the
# other members have its data, a later run deletes the pod AND ITS VOLUME. The same happens if you remove that node by
# hand. The nodes must use `join = "auto"`, which is the default. If the nodes have zones, the job removes the last
# pod only while no other zone is larger, so assign the pods to the zones in rotation.

apiVersion: v1
kind: ServiceAccount
metadata:
  name: kvnode-shrink
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: kvnode-shrink
rules:
  - { apiGroups: [autoscaling], resources: [horizontalpodautoscalers], resourceNames: [kvnode], verbs: [get] }
  # The job may change only the scale. If it could edit the pod template, it could mount any secret or volume.
  - { apiGroups: [apps], resources: [statefulsets], resourceNames: [kvnode], verbs: [get] }
  - { apiGroups: [apps], resources: [statefulsets/scale], resourceNames: [kvnode], verbs: [get, patch, update] }
  # Without these names, the job could enter any pod and delete any volume in the namespace. Extend both lists if you
  # raise `maxReplicas` in autoscaler.yaml.
  - apiGroups: [""]
    resources: [pods, pods/exec]
    verbs: [get, create]             # with `resourceNames`, `create` allows `exec` but no new pods
    resourceNames: [
      kvnode-0, kvnode-1, kvnode-2, kvnode-3, kvnode-4, kvnode-5, kvnode-6, kvnode-7, kvnode-8, kvnode-9, kvnode-10,
      kvnode-11, kvnode-12, kvnode-13, kvnode-14, kvnode-15, kvnode-16, kvnode-17, kvnode-18, kvnode-19]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [get, delete]
    resourceNames: [
      data-kvnode-0, data-kvnode-1, data-kvnode-2, data-kvnode-3, data-kvnode-4, data-kvnode-5, data-kvnode-6,
      data-kvnode-7, data-kvnode-8, data-kvnode-9, data-kvnode-10, data-kvnode-11, data-kvnode-12, data-kvnode-13,
      data-kvnode-14, data-kvnode-15, data-kvnode-16, data-kvnode-17, data-kvnode-18, data-kvnode-19]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: kvnode-shrink
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: kvnode-shrink }
subjects:
  - { kind: ServiceAccount, name: kvnode-shrink }
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: kvnode-shrink
spec:
  schedule: "* * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 0                # the next run starts afresh
      activeDeadlineSeconds: 120
      template:
        spec:
          serviceAccountName: kvnode-shrink
          restartPolicy: Never
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            seccompProfile: { type: RuntimeDefault }
          containers:
            - name: shrink
              image: alpine/k8s:1.31.1     # or any other image with sh, kubectl and jq
              securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
              env:
                - { name: HOME, value: /tmp }   # kubectl needs a writable directory for its cache
              command: [sh, -euc]
              args:
                - |
                  pods=$(kubectl get statefulset kvnode -o 'jsonpath={.spec.replicas}')
                  least=$(kubectl get hpa kvnode -o 'jsonpath={.spec.minReplicas}')
                  [ "$pods" -gt "$least" ] || exit 0
                  last=kvnode-$((pods - 1))
                  status=$(kubectl exec "$last" -- kvnode cluster status --json)
                  # A removed node reports `join = "manual"`, unlike a new node that has yet to join.
                  step=$(printf %s "$status" | jq -r --argjson pods "$pods" '
                    .node as $node | (.members[] | select(.node == $node)) as $own
                    | ([.members[] | select(.slots != null)] | length) as $members
                    | [.members[] | select(.slots != null) | .zone] as $zones
                    | ($zones | group_by(.) | map(length) | max) as $largest
                    | if .changing or .pending or .slots_short > 0 or .hints > 0 then "wait"
                      elif $own.slots == null and $own.join == "manual" and $members == $pods - 1 then "delete"
                      elif $own.slots == null or $members != $pods or .nodes_wanted >= $pods then "wait"
                      elif ($zones | map(select(. == $own.zone)) | length) < $largest then "wait: a zone is larger"
                      else "remove" end')
                  echo "$last: $step"
                  case $step in
                    remove)
                      kubectl exec kvnode-0 -- kvnode cluster remove "$(printf %s "$status" | jq -r .node)" ;;
                    delete)
                      # Kubernetes keeps the volume until the pod is gone. With its old data, a pod could not rejoin.
                      kubectl delete pvc "data-$last" --wait=false
                      kubectl scale statefulset kvnode --current-replicas="$pods" --replicas="$((pods - 1))" ;;
                  esac
