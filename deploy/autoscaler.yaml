# Adds pods to the cluster in kubernetes.yaml when the cluster needs more members. Kubernetes must be able to read
# `kvnode_nodes_wanted` as an external metric. If you use prometheus-adapter, the following rule exposes it:
#
#     externalRules:
#       - seriesQuery: kvnode_nodes_wanted
#         resources: { overrides: { namespace: { resource: namespace } } }
#         metricsQuery: max(kvnode_nodes_wanted{<<.LabelMatchers>>} > sum without (state) (kvnode_members)) or vector(0)
#
# The metrics need a `namespace` label, so that one cluster's load does not add pods to another. The scrape
# configuration for Kubernetes in prometheus-rules.yaml sets that label.
#
# The query must return 0 unless the cluster wants to grow. If the metric is within 10% of the number of pods,
# Kubernetes restores that number, and counts a pod that is still stopping. With ten or more pods, it would therefore
# bring back a pod that shrink.yaml has just deleted.
#
#     kubectl apply -f deploy/autoscaler.yaml
#
# Then delete the `replicas` line from kubernetes.yaml and run the following command. Otherwise, the next
# `kubectl apply` stops all the added pods at once, and some of their keys become unreadable. If you delete the line but
# skip the command, it scales the cluster down to a single pod.
#
#     kubectl apply set-last-applied -f deploy/kubernetes.yaml
#
# This file and shrink.yaml assume one member per pod, so leave `members` at its default.
#
# The autoscaler never scales down, because a member has to hand off its data before its pod is deleted.
# shrink.yaml takes those steps in order.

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
        target: { type: AverageValue, averageValue: "1" }   # one pod per desired member
  behavior:
    scaleDown: { selectPolicy: Disabled }
