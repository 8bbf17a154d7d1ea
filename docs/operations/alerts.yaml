# Alert rules for Prometheus. Adjust the thresholds to suit your services.
groups:
  - name: jaco
    rules:
      - alert: JacoNodeDown
        expr: up{job="jaco"} == 0
        for: 2m
        annotations:
          summary: "{{ $labels.instance }} does not respond"
          action: Run `jaco cluster status` and `jaco doctor` on another node.
      - alert: JacoProblem
        expr: max by (node) (jaco_doctor_problems) > 0
        for: 10m
        annotations:
          summary: "jaco doctor has found {{ $value }} problems {{ $labels.node }}"
          action: Run `jaco doctor`. It says what to do about each.
      - alert: JacoReplicasFailing
        expr: max by (service, state) (jaco_replica_state{state=~"failed|degraded"}) > 0
        for: 5m
        annotations:
          summary: "{{ $labels.service }} has {{ $value }} {{ $labels.state }} replicas"
          action: Run `jaco status` and `jaco logs` for the service.
      - alert: JacoRequestsFailing
        expr: |
          sum by (route) (rate(jaco_ingress_requests_total{code=~"5.."}[5m]))
            / sum by (route) (rate(jaco_ingress_requests_total[5m])) > 0.05
        for: 5m
        annotations:
          summary: "{{ $labels.route }} answers more than 5 % of requests with an error"
          action: Run `jaco status` and `jaco logs` for its service.
      - alert: JacoWritesSlow
        expr: |
          histogram_quantile(0.99, sum by (le, instance)
            (rate(jaco_raft_commit_latency_seconds_bucket[10m]))) > 1
        for: 10m
        annotations:
          summary: "changes made through {{ $labels.instance }} take more than a second"
          action: Look for slow disks and a slow network between the voters.
