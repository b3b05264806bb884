# A five-node cluster on Kubernetes. All pods share this manifest and differ only in name.
#
#     kubectl create secret generic kvnode --from-literal=secret="$(kvnode secret)" --from-literal=password=PASSWORD
#     kubectl apply -f deploy/kubernetes.yaml
#     kubectl exec kvnode-0 -- kvnode cluster status
#
# To add nodes, increase `replicas`. To scale down, remove the highest-numbered node with `kvnode cluster remove`, wait
# for the change to complete, and then decrease `replicas` and delete the pod's volume. autoscaler.yaml and shrink.yaml
# automate both directions.
#
# Before you change the pod template or run `kubectl rollout restart`, make sure that all pods are ready. An update
# ignores the disruption budget and waits only for the pods with higher numbers. If kvnode-0 is down, it still stops
# kvnode-4, and the strong keys that both hold are unavailable until one of them is back.
#
# A pod that has lost its volume is not ready until it has fetched its data, so the disruption budget holds up the next
# eviction. If draining a machine discards its volumes, make sure that your provider waits that long: some override the
# budget after a timeout.

apiVersion: v1
kind: Service
metadata:
  name: kvnode                       # clients connect to this name, on port 6379
  labels: { app: kvnode }
spec:
  selector: { app: kvnode }
  ports:
    - { name: clients, port: 6379 }
---
apiVersion: v1
kind: Service
metadata:
  name: kvnode-peers                 # gives each pod its own DNS name
spec:
  clusterIP: None
  publishNotReadyAddresses: true     # nodes have to find each other before they are ready
  selector: { app: kvnode }
  ports:
    - { name: peers, port: 7379 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kvnode
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: kvnode }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kvnode
spec:
  serviceName: kvnode-peers
  replicas: 5                        # remove this line if you use autoscaler.yaml, as that file explains
  podManagementPolicy: Parallel      # nodes can start in any order; updates still restart one pod at a time
  minReadySeconds: 10                # time for the other nodes to deliver the writes that the pod missed
  selector:
    matchLabels: { app: kvnode }
  template:
    metadata:
      labels: { app: kvnode }
    spec:
      enableServiceLinks: false      # the nodes find each other through DNS, not through injected variables
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch   # by default, each new pod makes the data files group-writable
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:     # two replicas on the same machine would fail together
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app: kvnode }
      containers:
        - name: kvnode
          image: kvnode:latest       # built from deploy/Dockerfile; put your registry and version here
          imagePullPolicy: IfNotPresent
          securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - { name: KVNODE_CLUSTER, value: kvnode }
            - { name: KVNODE_DATA, value: /data/node }
            - { name: KVNODE_CLIENT, value: "0.0.0.0:6379" }
            - { name: KVNODE_PEER, value: "0.0.0.0:7379" }
            - { name: KVNODE_HTTP, value: "0.0.0.0:9379" }
            - { name: KVNODE_ADVERTISE, value: "$(POD).kvnode-peers:7379" }
            - { name: KVNODE_ADVERTISE_CLIENT, value: "$(POD).kvnode-peers.$(NAMESPACE).svc:6379" }
            # Keeps kvnode-0 from founding a second cluster if it loses its volume. While DNS caches hold its old
            # address, no member can tell it about the first one. This number must not exceed `replicas`.
            - { name: KVNODE_FOUNDERS, value: "3" }
            - { name: KVNODE_SEEDS, value: "kvnode-0.kvnode-peers:7379,kvnode-1.kvnode-peers:7379" }
            - name: KVNODE_SECRET
              valueFrom: { secretKeyRef: { name: kvnode, key: secret } }
            - name: KVNODE_PASSWORD
              valueFrom: { secretKeyRef: { name: kvnode, key: password } }
          ports:
            - { name: clients, containerPort: 6379 }
            - { name: peers, containerPort: 7379 }
            - { name: http, containerPort: 9379 }
          resources:                 # the node sizes its buffers by `limits.memory` if set, or else by the machine
            requests: { memory: 512Mi }
          startupProbe:              # replaying a large log takes time
            httpGet: { path: /health, port: http }
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /health, port: http }
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /ready, port: http }
            periodSeconds: 2
            timeoutSeconds: 5
          lifecycle:                 # lets the service stop routing to this pod before the node shuts down
            preStop: { exec: { command: [sleep, "5"] } }
          volumeMounts:
            - { name: data, mountPath: /data }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 20Gi }
