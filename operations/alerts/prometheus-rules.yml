# Alerting rules for Stead. They expect a scrape job named "stead" that has every node as a target.
groups:
  - name: stead
    rules:
      - alert: SteadNodeDown
        expr: up{job="stead"} == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Prometheus cannot scrape {{ $labels.instance }}."}
      - alert: SteadQuorumLost
        expr: max by (job) (stead_health_check{check="consensus"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "A node has no quorum and refuses requests."}
      - alert: SteadMemberOffline
        expr: max by (job) (stead_health_check{check="nodes"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "A cluster member is offline."}
      - alert: SteadDataLost
        expr: max by (job) (stead_health_check{check="blocks"}) == 2
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Objects are lost. Run `stead scrub` for the list."}
      - alert: SteadReplicasMissing
        expr: max by (job) (stead_health_check{check=~"blocks|redundancy|replication"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "Replicas are missing or unverified."}
      - alert: SteadDiskSpaceLow
        expr: stead_health_check{check=~"disk|capacity"} == 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} is low on disk space."}
      - alert: SteadDiskFull
        expr: stead_health_check{check="disk"} == 2
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} refuses writes because its disk is full."}
      - alert: SteadDiskFillingUp
        expr: predict_linear(stead_disk_free_bytes[6h], 86400) < 0
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} will run out of disk space within a day."}
      - alert: SteadSmartProblem
        expr: stead_health_check{check=~"smart.*"} > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.check }} fails on {{ $labels.instance }}."}
      - alert: SteadClockWrong
        expr: stead_health_check{check="clock"} > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The clock of {{ $labels.instance }} is suspect."}
      - alert: SteadCertificateProblem
        expr: stead_health_check{check="certificates"} > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "A certificate of {{ $labels.instance }} is invalid or was not renewed."}
      - alert: SteadBackupStale
        expr: stead_health_check{check="backup"} > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The last backup through {{ $labels.instance }} failed or is too old."}
      - alert: SteadCheckDegraded
        expr: stead_health_check{check!~"consensus|nodes|peers|blocks|redundancy|replication|disk|capacity|smart.*|clock|certificates|backup"} == 1
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.check }} is degraded on {{ $labels.instance }}. Run `stead doctor`."}
      - alert: SteadCheckCritical
        expr: stead_health_check{check!~"consensus|peers|blocks|disk"} == 2
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.check }} is critical on {{ $labels.instance }}. Run `stead doctor`."}
      - alert: SteadServerErrors
        expr: sum by (instance) (rate(stead_requests_total{status=~"5.."}[5m])) / sum by (instance) (rate(stead_requests_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "More than 5% of the requests to {{ $labels.instance }} fail."}
