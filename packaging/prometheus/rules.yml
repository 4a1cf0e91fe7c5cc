# Alert rules for GO-Docker. They expect one scrape job for each cluster, whose name begins with
# `godocker`. Each has a section in docs/src/admin/runbook.md, and two cases in rules_test.yml.
groups:
  - name: godocker
    rules:
      - alert: GodockerAllHeadsDown
        expr: max by (job) (up{job=~"godocker.*"}) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus can scrape no head."
          runbook: /docs/admin/runbook.md#godockerallheadsdown
      - alert: GodockerNoLeader
        expr: min by (job) (godocker_health_check_failing{check="no_leader"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No head can reach a leader with a quorum."
          runbook: /docs/admin/runbook.md#godockernoleader
      - alert: GodockerStateInconsistent
        expr: godocker_health_check_failing{check="state_inconsistent"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has loaded a state that violates an invariant."
          runbook: /docs/admin/runbook.md#godockerstateinconsistent
      - alert: GodockerDiskPressure
        expr: godocker_health_check_failing{check="disk_pressure"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has almost no free disk space."
          runbook: /docs/admin/runbook.md#godockerdiskpressure
      - alert: GodockerSchedulerStalled
        expr: godocker_health_check_failing{check="scheduler_stalled"} == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} leads, but has not scheduled for a minute."
          runbook: /docs/admin/runbook.md#godockerschedulerstalled
      - alert: GodockerNoSchedulableNode
        expr: max by (job) (godocker_health_check_failing{check="no_schedulable_node"}) == 1
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "Jobs are pending, and no node accepts jobs."
          runbook: /docs/admin/runbook.md#godockernoschedulablenode
      - alert: GodockerHeadDown
        expr: up{job=~"godocker.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          runbook: /docs/admin/runbook.md#godockerheaddown
      - alert: GodockerHeadUnavailable
        expr: max by (job) (godocker_health_check_failing{check="head_unavailable"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A head is disconnected from the leader, or far behind it."
          runbook: /docs/admin/runbook.md#godockerheadunavailable
      - alert: GodockerFrequentElections
        expr: max by (job) (changes(godocker_raft_term[15m])) > 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "There were more than three elections in 15 minutes."
          runbook: /docs/admin/runbook.md#godockerfrequentelections
      - alert: GodockerSlowCommits
        expr: histogram_quantile(0.9, rate(godocker_raft_commit_seconds_bucket[5m])) > 0.25
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A tenth of the commits on {{ $labels.instance }} take more than 0.25 s."
          runbook: /docs/admin/runbook.md#godockerslowcommits
      - alert: GodockerDiskFilling
        expr: |
          godocker_disk_available_bytes / godocker_disk_size_bytes < 0.2
          and predict_linear(godocker_disk_available_bytes[6h], 2 * 86400) < 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within two days."
          runbook: /docs/admin/runbook.md#godockerdiskfilling
      - alert: GodockerClockWrong
        expr: godocker_health_check_failing{check="clock_wrong"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from those of the other heads."
          runbook: /docs/admin/runbook.md#godockerclockwrong
      - alert: GodockerNodeClock
        expr: max by (job) (godocker_health_check_failing{check="node_clock"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of a node differs from that of the leader."
          runbook: /docs/admin/runbook.md#godockernodeclock
      - alert: GodockerNodeDuplicate
        expr: max by (job) (godocker_health_check_failing{check="node_duplicate"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A copy of a node has tried to connect."
          runbook: /docs/admin/runbook.md#godockernodeduplicate
      - alert: GodockerNodeDegraded
        expr: max by (job) (godocker_health_check_failing{check="node_degraded"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A node does not work as it is configured."
          runbook: /docs/admin/runbook.md#godockernodedegraded
      - alert: GodockerNodeDown
        expr: max by (job) (godocker_health_check_failing{check="node_down"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A node that is not drained does not respond."
          runbook: /docs/admin/runbook.md#godockernodedown
      - alert: GodockerNodeNotReady
        expr: max by (job) (godocker_health_check_failing{check="node_not_ready"}) == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A node is connected, but cannot start jobs."
          runbook: /docs/admin/runbook.md#godockernodenotready
      - alert: GodockerNodeFailing
        expr: max by (job) (godocker_health_check_failing{check="node_failing"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A node was drained because jobs of several users fail on it."
          runbook: /docs/admin/runbook.md#godockernodefailing
      - alert: GodockerJobsUnknown
        expr: max by (job) (godocker_health_check_failing{check="jobs_unknown"}) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Jobs are on a node that is down, and may still run."
          runbook: /docs/admin/runbook.md#godockerjobsunknown
      - alert: GodockerJobsFailing
        expr: |
          max by (job) (sum by (job, instance) (
            increase(godocker_jobs_finished_total{state=~"system_error|node_failed|not_started"}[30m])
          )) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "More than five jobs in 30 minutes have failed because of the cluster."
          runbook: /docs/admin/runbook.md#godockerjobsfailing
      - alert: GodockerJobWaitsLong
        expr: time() - min by (job) (godocker_oldest_pending_job_timestamp_seconds) > 3 * 86400
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "A job has been pending for more than three days."
          runbook: /docs/admin/runbook.md#godockerjobwaitslong
      - alert: GodockerBackupFailed
        expr: max by (job) (godocker_health_check_failing{check="backup"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A scheduled backup has failed."
          runbook: /docs/admin/runbook.md#godockerbackupfailed
      - alert: GodockerBackupOld
        expr: time() - max by (job) (godocker_backup_last_success_timestamp_seconds) > 25 * 3600
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "There is no backup from the last 25 hours."
          runbook: /docs/admin/runbook.md#godockerbackupold
      - alert: GodockerCertificateRenewal
        expr: max by (job) (godocker_health_check_failing{check="certificate_renewal"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "A node does not renew its certificate, or delays a rotation of the CA."
          runbook: /docs/admin/runbook.md#godockercertificaterenewal
      - alert: GodockerCaExpiring
        expr: max by (job) (godocker_health_check_failing{check="ca_expiring"}) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The CA expires within 180 days."
          runbook: /docs/admin/runbook.md#godockercaexpiring
      - alert: GodockerSiteCertificate
        expr: max by (job) (godocker_health_check_failing{check="site_certificate"}) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "A certificate of the site expires soon, or cannot be read."
          runbook: /docs/admin/runbook.md#godockersitecertificate
      - alert: GodockerSchedulerPlugin
        expr: max by (job) (godocker_health_check_failing{check="scheduler_plugin"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The program of the scheduling policy fails."
          runbook: /docs/admin/runbook.md#godockerschedulerplugin
      - alert: GodockerHistoryIncomplete
        expr: godocker_health_check_failing{check="history_incomplete"} == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has lacked a part of the history for an hour."
          runbook: /docs/admin/runbook.md#godockerhistoryincomplete
      - alert: GodockerUploadsMissing
        expr: godocker_health_check_failing{check="uploads_missing"} == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has lacked a part of the uploads for 15 minutes."
          runbook: /docs/admin/runbook.md#godockeruploadsmissing
      - alert: GodockerUploadsLost
        expr: max by (job) (godocker_health_check_failing{check="uploads_lost"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "No head has some uploads or environments any more."
          runbook: /docs/admin/runbook.md#godockeruploadslost
      - alert: GodockerBucket
        expr: max by (job) (godocker_health_check_failing{check="bucket"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A head cannot use the bucket for kept results."
          runbook: /docs/admin/runbook.md#godockerbucket
      - alert: GodockerKeptBlocked
        expr: max by (job) (godocker_health_check_failing{check="kept_blocked"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Some kept jobs cannot be copied."
          runbook: /docs/admin/runbook.md#godockerkeptblocked
      - alert: GodockerKeptDamaged
        expr: max by (job) (godocker_health_check_failing{check="kept_damaged"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The copies of some kept jobs are damaged."
          runbook: /docs/admin/runbook.md#godockerkeptdamaged
      - alert: GodockerKeptLost
        expr: max by (job) (godocker_health_check_failing{check="kept_lost"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A part of some kept results is lost."
          runbook: /docs/admin/runbook.md#godockerkeptlost
      - alert: GodockerUpgradeIncomplete
        expr: max by (job) (godocker_health_check_failing{check="upgrade_incomplete"}) == 1
        for: 24h
        labels: {severity: info}
        annotations:
          summary: "Nodes have run different releases for a day."
          runbook: /docs/admin/runbook.md#godockerupgradeincomplete
      - alert: GodockerApiErrors
        expr: |
          sum by (job, instance) (rate(godocker_http_requests_total{status=~"5.."}[5m]))
            / sum by (job, instance) (rate(godocker_http_requests_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "More than 5 % of the requests to {{ $labels.instance }} fail on the server."
          runbook: /docs/admin/runbook.md#godockerapierrors
      - alert: GodockerMailFailing
        expr: |
          sum by (job) (increase(godocker_notification_deliveries_total{channel="mail",result!="sent"}[1h])) > 0
          and sum by (job) (increase(godocker_notification_deliveries_total{channel="mail",result="sent"}[1h])) == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "No mail can be delivered."
          runbook: /docs/admin/runbook.md#godockermailfailing
