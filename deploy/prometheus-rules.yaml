# Alerting rules for a cluster. Prometheus must authenticate to scrape the metrics:
#
#     rule_files: [prometheus-rules.yaml]
#     scrape_configs:
#       - job_name: kvnode
#         scrape_interval: 15s       # with the default of 1m, the rates and latencies in grafana.json stay empty
#         basic_auth: { username: default, password_file: /etc/prometheus/kvnode-password }
#         static_configs: [{ targets: ["node1:9379", "node2:9379"] }]
#
# For the cluster in kubernetes.yaml, replace `static_configs` with the following, and allow Prometheus to list and
# watch pods. (Debian 12's build of Prometheus lacks this kind of discovery.)
#
#         kubernetes_sd_configs: [{ role: pod, namespaces: { names: [NAMESPACE] } }]
#         relabel_configs:
#           - { source_labels: [__meta_kubernetes_pod_label_app], regex: kvnode, action: keep }
#           - { source_labels: [__meta_kubernetes_pod_container_port_name], regex: http, action: keep }
#           - { source_labels: [__meta_kubernetes_pod_name], target_label: instance }
#           - { source_labels: [__meta_kubernetes_namespace], target_label: namespace }
#
# These rules and grafana.json assume that Prometheus scrapes only one cluster.

groups:
  - name: kvnode
    rules:
      - alert: KvnodeAbsent
        expr: up{job="kvnode"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped. Check its process, its log and the scrape password."
      # A pod that cannot be scheduled is not a scrape target, so it does not trigger KvnodeAbsent. The median
      # ignores the view of a node that is cut off, which may report that all its peers are down, or that none is.
      - alert: KvnodeMemberDown
        expr: quantile(0.5, kvnode_members{state="down"}) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A member has been down for five minutes. `kvnode cluster status` shows which one."
      - alert: KvnodeClusterDown
        expr: absent(kvnode_ready == 1)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No node is known to be ready. Check the nodes, and whether Prometheus can scrape them."
      - alert: KvnodeClusterSplit
        expr: max by (job) (kvnode_founding_id) != min by (job) (kvnode_founding_id > 0)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The nodes form separate clusters, so locks are unsafe. Compare their secrets, names and seeds."
      - alert: KvnodeSlotsUnserved
        expr: kvnode_slots_unserved > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is rejecting requests for {{ $value }} of 16384 slots: too few nodes are up."
      - alert: KvnodeSlotsUnreadable
        expr: kvnode_slots_unreadable > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reaches no replica of {{ $value }} slots: their old data is unreadable."
      - alert: KvnodeMajorityLost
        expr: kvnode_slots_without_majority > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "On {{ $labels.instance }}, strong keys fail for lack of a majority in {{ $value }} of 16384 slots."
      - alert: KvnodeMajorityDamaged
        expr: kvnode_slots_majority_damaged > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "On {{ $labels.instance }}, keys in up to {{ $value }} slots fail because of damaged tables."
      - alert: KvnodeMajorityFull
        expr: kvnode_slots_majority_full > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "On {{ $labels.instance }}, strong writes fail in {{ $value }} slots because of full disks."
      - alert: KvnodeChangeSlow
        expr: max(kvnode_members_fetching) > 0
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "Data has been moving for six hours. `kvnode cluster status` shows whether it is stuck, and why."
      - alert: KvnodeReplicasMissing
        expr: max(kvnode_slots_short) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Slots have been short of copies for 30 minutes. `kvnode cluster status` shows why."
      - alert: KvnodeDiskFilling
        expr: kvnode_disk_ratio > 0.85
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The disk on {{ $labels.instance }} is more than 85% full. Add space or nodes."
      - alert: KvnodeDiskFull
        expr: kvnode_disk_ratio >= 1 or sum without (fact) (rate(kvnode_facts_total{fact="disk_full"}[5m])) > 0
        labels: { severity: critical }
        annotations:
          summary: "The disk on {{ $labels.instance }} is full, so the node is rejecting writes."
      - alert: KvnodeDamage
        expr: kvnode_damaged_tables > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot repair {{ $value }} damaged tables: are all other replicas up?"
      - alert: KvnodeDamageFound
        expr: increase(kvnode_facts_total{fact="damage_found"}[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has found a damaged table. Check the health of its disk."
      - alert: KvnodeClientsRejected
        expr: rate(kvnode_clients_rejected_total[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is rejecting connections. Check `limits.clients_max` and the TLS settings."
      # If you renew certificates less than two weeks before they expire, lower the threshold.
      - alert: KvnodeCertificateExpiring
        expr: kvnode_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.port }} certificate of {{ $labels.instance }} has under 14 days left. Renew it."
      - alert: KvnodeOverloaded
        expr: rate(kvnode_requests_total{result="overloaded"}[5m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is rejecting requests because it is overloaded. Add more nodes."
      - alert: KvnodeHotSlot
        expr: max(kvnode_hot_slots) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "One slot is overloading its replicas, so more nodes will not help. See `kvnode cluster status`."
      - alert: KvnodeClockWrong
        expr: kvnode_clock_error_seconds != 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} is off by {{ $value }} s, so keys expire at the wrong time."
      - alert: KvnodeReplicasLacking
        expr: max(kvnode_replicas_lacking) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Keys have fewer replicas than `n`. Add machines, and check that each has its own `host` setting."
      - alert: KvnodeSweepOverdue
        expr: max(kvnode_sweep_overdue) > 0
        labels: { severity: warning }
        annotations:
          summary: "Deleted keys have not been swept for a day. `kvnode cluster status` names the nodes responsible."
      - alert: KvnodeHintsFull
        expr: rate(kvnode_facts_total{fact="hints_full"}[5m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is dropping hints for lack of room. Bring back or remove dead members."
      - alert: KvnodeOutcomesUnknown
        expr: >
          rate(kvnode_requests_total{result="unknown"}[5m])
          > ignoring (result) 0.01 * sum without (result) (rate(kvnode_requests_total[5m]))
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "More than 1% of requests to {{ $labels.instance }} are writes with an unknown outcome."
      - alert: KvnodeDiskHangs
        expr: kvnode_sync_wait_seconds > 30
        labels: { severity: critical }
        annotations:
          summary: "The disk on {{ $labels.instance }} has been hanging for {{ $value }} s. Check or replace it."
      - alert: KvnodeSyncsSlow
        expr: histogram_quantile(0.99, rate(kvnode_sync_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The disk on {{ $labels.instance }} is taking {{ $value }} s to sync, which delays every write."
