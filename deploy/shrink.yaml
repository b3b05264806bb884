# Removes pods from the cluster in kubernetes.yaml when the cluster needs fewer members. Use it with autoscaler.yaml,
# which adds pods and sets the minimum.
#
#     kubectl apply -f deploy/autoscaler.yaml -f deploy/shrink.yaml
#
# Each run takes at most one step with the highest-numbered pod. One run removes the node from the cluster. Once the
# other members have its data, a later run deletes the pod AND ITS VOLUME. The same happens if you remove that node by
# hand. The nodes must use `join = "auto"`, which is the default.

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
  - apiGroups: [apps]
    resources: [statefulsets, statefulsets/scale]
    resourceNames: [kvnode]
    verbs: [get, patch, update]
  - { apiGroups: [""], resources: [pods, pods/exec], verbs: [get] }
  - { apiGroups: [""], resources: [pods/exec], verbs: [create] }
  - { apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, delete] }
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
          containers:
            - name: shrink
              image: alpine/k8s:1.31.1     # or any other image with sh, kubectl and jq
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
                    | if .changing or .pending or .slots_short > 0 or .hints > 0 then "wait"
                      elif $own.slots == null and $own.join == "manual" and $members == $pods - 1 then "delete"
                      elif $own.slots != null and $members == $pods and .nodes_wanted < $pods then "remove"
                      else "wait" end')
                  echo "$last: $step"
                  case $step in
                    remove)
                      kubectl exec kvnode-0 -- kvnode cluster remove "$(printf %s "$status" | jq -r .node)" ;;
                    delete)
                      # Kubernetes keeps the volume until the pod is gone. With its old data, a pod could not rejoin.
                      kubectl delete pvc "data-$last" --wait=false
                      kubectl scale statefulset kvnode --current-replicas="$pods" --replicas="$((pods - 1))" ;;
                  esac
