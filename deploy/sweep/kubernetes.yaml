# Runs a sweep as an Indexed Job. Each of the eight pods runs one shard and writes its results to a shared volume.
#
#     kubectl apply -f deploy/sweep/kubernetes.yaml
#     kubectl wait --for=condition=complete --timeout=2h job/kvsim-sweep
#
# Then merge the results in any pod that mounts the volume: kvsim merge /results/*.jsonl
#
# The image must contain the `kvsim` binary, and its working directory must contain the `scenarios` directory. If a pod
# is evicted, its replacement resumes the shard (--resume). Exit code 2 indicates a usage error and fails the
# job immediately. Exit codes 1, 3, 4 and 5 mean that a scenario failed; the pod still counts as successful, because
# `kvsim merge` reports such failures. The pods run as user 10001, who must be able to write to the volume.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: kvsim-results
spec:
  accessModes: [ReadWriteMany]
  resources:
    requests:
      storage: 10Gi
---
apiVersion: batch/v1
kind: Job
metadata:
  name: kvsim-sweep
spec:
  completionMode: Indexed
  completions: 8
  parallelism: 8
  backoffLimit: 16
  podFailurePolicy:
    rules:
      - action: FailJob
        onExitCodes:
          operator: In
          values: [2]
  template:
    spec:
      restartPolicy: Never
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        fsGroup: 10001
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: kvsim
          image: kvsim:latest
          imagePullPolicy: IfNotPresent
          securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
          command: [sh, -c]
          args:
            - |
              shard=$((JOB_COMPLETION_INDEX + 1))
              kvsim sweep scenarios/*.toml --seeds 0..10000 --shard $shard/8 \
                  --results /results/shard-$shard.jsonl --resume
              code=$?
              case $code in 1|3|4|5) exit 0 ;; *) exit $code ;; esac
          resources:
            requests:
              cpu: "4"
              memory: 4Gi
          volumeMounts:
            - name: results
              mountPath: /results
      volumes:
        - name: results
          persistentVolumeClaim:
            claimName: kvsim-results
