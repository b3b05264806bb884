# Adds pods to the cluster in kubernetes.yaml when its nodes want more members. Kubernetes must be able to read the
# metric `kvnode_nodes_wanted` as an external metric. With prometheus-adapter, this rule provides it:
#
#     externalRules:
#       - seriesQuery: kvnode_nodes_wanted
#         resources: { namespaced: false }
#         metricsQuery: max(kvnode_nodes_wanted)
#
#     kubectl apply -f deploy/autoscaler.yaml
#
# The autoscaler never removes a pod, because a member has to hand over its data first. See kubernetes.yaml.

apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: kvnode
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: StatefulSet, name: kvnode }
  minReplicas: 5
  maxReplicas: 20
  metrics:
    - type: External
      external:
        metric: { name: kvnode_nodes_wanted }
        target: { type: AverageValue, averageValue: "1" }   # one pod for each wanted member
  behavior:
    scaleDown: { selectPolicy: Disabled }
