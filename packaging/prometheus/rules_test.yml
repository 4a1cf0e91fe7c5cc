# promtool test rules rules_test.yml
# For each alert, a case in which it fires and a similar one in which it is silent.
rule_files: [rules.yml]
evaluation_interval: 1m
tests:
  - name: GodockerAllHeadsDown fires
    interval: 1m
    input_series:
      - series: 'up{job="godocker",instance="h1"}'
        values: 0x9
      - series: 'up{job="godocker",instance="h2"}'
        values: 0x9
    alert_rule_test:
      - alertname: GodockerAllHeadsDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, job: godocker}
            exp_annotations:
              summary: "Prometheus can scrape no head."
              runbook: /docs/admin/runbook.md#godockerallheadsdown
  - name: GodockerAllHeadsDown is silent
    interval: 1m
    input_series:
      - series: 'up{job="godocker",instance="h1"}'
        values: 0x9
      - series: 'up{job="godocker",instance="h2"}'
        values: 1x9
    alert_rule_test:
      - alertname: GodockerAllHeadsDown
        eval_time: 3m
        exp_alerts: []
  - name: GodockerNoLeader fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="no_leader"}'
        values: 1x6
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="no_leader"}'
        values: 1x6
    alert_rule_test:
      - alertname: GodockerNoLeader
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, job: godocker}
            exp_annotations:
              summary: "No head can reach a leader with a quorum."
              runbook: /docs/admin/runbook.md#godockernoleader
  - name: GodockerNoLeader is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="no_leader"}'
        values: 1x6
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="no_leader"}'
        values: 0x6
    alert_rule_test:
      - alertname: GodockerNoLeader
        eval_time: 2m
        exp_alerts: []
  - name: GodockerStateInconsistent fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="state_inconsistent"}'
        values: 1x7
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="state_inconsistent"}'
        values: 0x7
    alert_rule_test:
      - alertname: GodockerStateInconsistent
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, job: godocker, instance: h1, check: state_inconsistent}
            exp_annotations:
              summary: "h1 has loaded a state that violates an invariant."
              runbook: /docs/admin/runbook.md#godockerstateinconsistent
  - name: GodockerStateInconsistent is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="state_inconsistent"}'
        values: 1x1 0x7
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="another"}'
        values: 1x7
    alert_rule_test:
      - alertname: GodockerStateInconsistent
        eval_time: 3m
        exp_alerts: []
  - name: GodockerDiskPressure fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="disk_pressure"}'
        values: 1x7
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="disk_pressure"}'
        values: 0x7
    alert_rule_test:
      - alertname: GodockerDiskPressure
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, job: godocker, instance: h1, check: disk_pressure}
            exp_annotations:
              summary: "h1 has almost no free disk space."
              runbook: /docs/admin/runbook.md#godockerdiskpressure
  - name: GodockerDiskPressure is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="disk_pressure"}'
        values: 1x1 0x7
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="another"}'
        values: 1x7
    alert_rule_test:
      - alertname: GodockerDiskPressure
        eval_time: 3m
        exp_alerts: []
  - name: GodockerSchedulerStalled fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="scheduler_stalled"}'
        values: 1x7
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="scheduler_stalled"}'
        values: 0x7
    alert_rule_test:
      - alertname: GodockerSchedulerStalled
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, job: godocker, instance: h1, check: scheduler_stalled}
            exp_annotations:
              summary: "h1 leads, but has not scheduled for a minute."
              runbook: /docs/admin/runbook.md#godockerschedulerstalled
  - name: GodockerSchedulerStalled is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="scheduler_stalled"}'
        values: 1x1 0x7
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="another"}'
        values: 1x7
    alert_rule_test:
      - alertname: GodockerSchedulerStalled
        eval_time: 3m
        exp_alerts: []
  - name: GodockerNoSchedulableNode fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="no_schedulable_node"}'
        values: 1x15
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="no_schedulable_node"}'
        values: 0x15
    alert_rule_test:
      - alertname: GodockerNoSchedulableNode
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: critical, job: godocker}
            exp_annotations:
              summary: "Jobs are pending, and no node accepts jobs."
              runbook: /docs/admin/runbook.md#godockernoschedulablenode
  - name: GodockerNoSchedulableNode is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="no_schedulable_node"}'
        values: 1x5 0x15
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="another"}'
        values: 1x15
    alert_rule_test:
      - alertname: GodockerNoSchedulableNode
        eval_time: 11m
        exp_alerts: []
  - name: GodockerHeadDown fires
    interval: 1m
    input_series:
      - series: 'up{job="godocker",instance="h1"}'
        values: 0x9
    alert_rule_test:
      - alertname: GodockerHeadDown
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker, instance: h1}
            exp_annotations:
              summary: "Prometheus cannot scrape h1."
              runbook: /docs/admin/runbook.md#godockerheaddown
  - name: GodockerHeadDown is silent
    interval: 1m
    input_series:
      - series: 'up{job="godocker",instance="h1"}'
        values: 0 0 1x9
    alert_rule_test:
      - alertname: GodockerHeadDown
        eval_time: 6m
        exp_alerts: []
  - name: GodockerHeadUnavailable fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="head_unavailable"}'
        values: 1x10
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="head_unavailable"}'
        values: 0x10
    alert_rule_test:
      - alertname: GodockerHeadUnavailable
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker}
            exp_annotations:
              summary: "A head is disconnected from the leader, or far behind it."
              runbook: /docs/admin/runbook.md#godockerheadunavailable
  - name: GodockerHeadUnavailable is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="head_unavailable"}'
        values: 1x2 0x10
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="another"}'
        values: 1x10
    alert_rule_test:
      - alertname: GodockerHeadUnavailable
        eval_time: 6m
        exp_alerts: []
  - name: GodockerFrequentElections fires
    interval: 1m
    input_series:
      - series: 'godocker_raft_term{job="godocker",instance="h1"}'
        values: 1+1x20
    alert_rule_test:
      - alertname: GodockerFrequentElections
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker}
            exp_annotations:
              summary: "There were more than three elections in 15 minutes."
              runbook: /docs/admin/runbook.md#godockerfrequentelections
  - name: GodockerFrequentElections is silent
    interval: 1m
    input_series:
      - series: 'godocker_raft_term{job="godocker",instance="h1"}'
        values: 1x5 2x5 3x10
    alert_rule_test:
      - alertname: GodockerFrequentElections
        eval_time: 15m
        exp_alerts: []
  - name: GodockerSlowCommits fires
    interval: 1m
    input_series:
      - series: 'godocker_raft_commit_seconds_bucket{job="godocker",instance="h1",le="0.25"}'
        values: 0+5x30
      - series: 'godocker_raft_commit_seconds_bucket{job="godocker",instance="h1",le="1.0"}'
        values: 0+10x30
      - series: 'godocker_raft_commit_seconds_bucket{job="godocker",instance="h1",le="+Inf"}'
        values: 0+10x30
    alert_rule_test:
      - alertname: GodockerSlowCommits
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker, instance: h1}
            exp_annotations:
              summary: "A tenth of the commits on h1 take more than 0.25 s."
              runbook: /docs/admin/runbook.md#godockerslowcommits
  - name: GodockerSlowCommits is silent
    interval: 1m
    input_series:
      - series: 'godocker_raft_commit_seconds_bucket{job="godocker",instance="h1",le="0.25"}'
        values: 0+10x30
      - series: 'godocker_raft_commit_seconds_bucket{job="godocker",instance="h1",le="1.0"}'
        values: 0+10x30
      - series: 'godocker_raft_commit_seconds_bucket{job="godocker",instance="h1",le="+Inf"}'
        values: 0+10x30
    alert_rule_test:
      - alertname: GodockerSlowCommits
        eval_time: 20m
        exp_alerts: []
  - name: GodockerDiskFilling fires
    interval: 1m
    input_series:
      - series: 'godocker_disk_available_bytes{job="godocker",instance="h1"}'
        values: 1000-1x60
      - series: 'godocker_disk_size_bytes{job="godocker",instance="h1"}'
        values: 10000x60
    alert_rule_test:
      - alertname: GodockerDiskFilling
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker, instance: h1}
            exp_annotations:
              summary: "The disk of h1 will be full within two days."
              runbook: /docs/admin/runbook.md#godockerdiskfilling
  - name: GodockerDiskFilling is silent
    interval: 1m
    input_series:
      - series: 'godocker_disk_available_bytes{job="godocker",instance="h1"}'
        values: 1000x60
      - series: 'godocker_disk_size_bytes{job="godocker",instance="h1"}'
        values: 10000x60
    alert_rule_test:
      - alertname: GodockerDiskFilling
        eval_time: 40m
        exp_alerts: []
  - name: GodockerClockWrong fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="clock_wrong"}'
        values: 1x10
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="clock_wrong"}'
        values: 0x10
    alert_rule_test:
      - alertname: GodockerClockWrong
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker, instance: h1, check: clock_wrong}
            exp_annotations:
              summary: "The clock of h1 differs from those of the other heads."
              runbook: /docs/admin/runbook.md#godockerclockwrong
  - name: GodockerClockWrong is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="clock_wrong"}'
        values: 1x2 0x10
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="another"}'
        values: 1x10
    alert_rule_test:
      - alertname: GodockerClockWrong
        eval_time: 6m
        exp_alerts: []
  - name: GodockerNodeClock fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="node_clock"}'
        values: 1x10
    alert_rule_test:
      - alertname: GodockerNodeClock
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker}
            exp_annotations:
              summary: "The clock of a node differs from that of the leader."
              runbook: /docs/admin/runbook.md#godockernodeclock
  - name: GodockerNodeClock is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="node_clock"}'
        values: 1x2 0x10
    alert_rule_test:
      - alertname: GodockerNodeClock
        eval_time: 6m
        exp_alerts: []
  - name: GodockerNodeDuplicate fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="node_duplicate"}'
        values: 1x10
    alert_rule_test:
      - alertname: GodockerNodeDuplicate
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker}
            exp_annotations:
              summary: "A copy of a node has tried to connect."
              runbook: /docs/admin/runbook.md#godockernodeduplicate
  - name: GodockerNodeDuplicate is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="node_duplicate"}'
        values: 1x2 0x10
    alert_rule_test:
      - alertname: GodockerNodeDuplicate
        eval_time: 6m
        exp_alerts: []
  - name: GodockerNodeDegraded fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="node_degraded"}'
        values: 1x10
    alert_rule_test:
      - alertname: GodockerNodeDegraded
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker}
            exp_annotations:
              summary: "A node does not work as it is configured."
              runbook: /docs/admin/runbook.md#godockernodedegraded
  - name: GodockerNodeDegraded is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="node_degraded"}'
        values: 1x2 0x10
    alert_rule_test:
      - alertname: GodockerNodeDegraded
        eval_time: 6m
        exp_alerts: []
  - name: GodockerNodeDown fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="node_down"}'
        values: 1x10
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="node_down"}'
        values: 0x10
    alert_rule_test:
      - alertname: GodockerNodeDown
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker}
            exp_annotations:
              summary: "A node that is not drained does not respond."
              runbook: /docs/admin/runbook.md#godockernodedown
  - name: GodockerNodeDown is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="node_down"}'
        values: 1x2 0x10
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="another"}'
        values: 1x10
    alert_rule_test:
      - alertname: GodockerNodeDown
        eval_time: 6m
        exp_alerts: []
  - name: GodockerNodeNotReady fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="node_not_ready"}'
        values: 1x15
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="node_not_ready"}'
        values: 0x15
    alert_rule_test:
      - alertname: GodockerNodeNotReady
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker}
            exp_annotations:
              summary: "A node is connected, but cannot start jobs."
              runbook: /docs/admin/runbook.md#godockernodenotready
  - name: GodockerNodeNotReady is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="node_not_ready"}'
        values: 1x5 0x15
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="another"}'
        values: 1x15
    alert_rule_test:
      - alertname: GodockerNodeNotReady
        eval_time: 11m
        exp_alerts: []
  - name: GodockerNodeFailing fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="node_failing"}'
        values: 1x10
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="node_failing"}'
        values: 0x10
    alert_rule_test:
      - alertname: GodockerNodeFailing
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker}
            exp_annotations:
              summary: "A node was drained because jobs of several users fail on it."
              runbook: /docs/admin/runbook.md#godockernodefailing
  - name: GodockerNodeFailing is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="node_failing"}'
        values: 1x2 0x10
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="another"}'
        values: 1x10
    alert_rule_test:
      - alertname: GodockerNodeFailing
        eval_time: 6m
        exp_alerts: []
  - name: GodockerJobsUnknown fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="jobs_unknown"}'
        values: 1x35
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="jobs_unknown"}'
        values: 0x35
    alert_rule_test:
      - alertname: GodockerJobsUnknown
        eval_time: 31m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker}
            exp_annotations:
              summary: "Jobs are on a node that is down, and may still run."
              runbook: /docs/admin/runbook.md#godockerjobsunknown
  - name: GodockerJobsUnknown is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="jobs_unknown"}'
        values: 1x15 0x35
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="another"}'
        values: 1x35
    alert_rule_test:
      - alertname: GodockerJobsUnknown
        eval_time: 31m
        exp_alerts: []
  - name: GodockerJobsFailing fires
    interval: 1m
    input_series:
      - series: 'godocker_jobs_finished_total{job="godocker",instance="h1",state="system_error"}'
        values: 0+1x30
    alert_rule_test:
      - alertname: GodockerJobsFailing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker}
            exp_annotations:
              summary: "More than five jobs in 30 minutes have failed because of the cluster."
              runbook: /docs/admin/runbook.md#godockerjobsfailing
  - name: GodockerJobsFailing is silent
    interval: 1m
    input_series:
      - series: 'godocker_jobs_finished_total{job="godocker",instance="h1",state="system_error"}'
        values: 7x30
      - series: 'godocker_jobs_finished_total{job="godocker",instance="h1",state="failed"}'
        values: 0+9x30
    alert_rule_test:
      - alertname: GodockerJobsFailing
        eval_time: 20m
        exp_alerts: []
  - name: GodockerJobWaitsLong fires
    interval: 1m
    input_series:
      - series: 'godocker_oldest_pending_job_timestamp_seconds{job="godocker",instance="h1"}'
        values: -300000x20
    alert_rule_test:
      - alertname: GodockerJobWaitsLong
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: info, job: godocker}
            exp_annotations:
              summary: "A job has been pending for more than three days."
              runbook: /docs/admin/runbook.md#godockerjobwaitslong
  - name: GodockerJobWaitsLong is silent
    interval: 1m
    input_series:
      - series: 'godocker_oldest_pending_job_timestamp_seconds{job="godocker",instance="h1"}'
        values: -200000x20
    alert_rule_test:
      - alertname: GodockerJobWaitsLong
        eval_time: 16m
        exp_alerts: []
  - name: GodockerBackupFailed fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="backup"}'
        values: 1x10
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="backup"}'
        values: 0x10
    alert_rule_test:
      - alertname: GodockerBackupFailed
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker}
            exp_annotations:
              summary: "A scheduled backup has failed."
              runbook: /docs/admin/runbook.md#godockerbackupfailed
  - name: GodockerBackupFailed is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="backup"}'
        values: 1x2 0x10
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="another"}'
        values: 1x10
    alert_rule_test:
      - alertname: GodockerBackupFailed
        eval_time: 6m
        exp_alerts: []
  - name: GodockerBackupOld fires
    interval: 1m
    input_series:
      - series: 'godocker_backup_last_success_timestamp_seconds{job="godocker",instance="h1"}'
        values: -100000x70
    alert_rule_test:
      - alertname: GodockerBackupOld
        eval_time: 61m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker}
            exp_annotations:
              summary: "There is no backup from the last 25 hours."
              runbook: /docs/admin/runbook.md#godockerbackupold
  - name: GodockerBackupOld is silent
    interval: 1m
    input_series:
      - series: 'godocker_backup_last_success_timestamp_seconds{job="godocker",instance="h1"}'
        values: -100000x70
      - series: 'godocker_backup_last_success_timestamp_seconds{job="godocker",instance="h2"}'
        values: 0x70
    alert_rule_test:
      - alertname: GodockerBackupOld
        eval_time: 61m
        exp_alerts: []
  - name: GodockerCertificateRenewal fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="certificate_renewal"}'
        values: 1x20
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="certificate_renewal"}'
        values: 0x20
    alert_rule_test:
      - alertname: GodockerCertificateRenewal
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker}
            exp_annotations:
              summary: "A node does not renew its certificate, or delays a rotation of the CA."
              runbook: /docs/admin/runbook.md#godockercertificaterenewal
  - name: GodockerCertificateRenewal is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="certificate_renewal"}'
        values: 1x7 0x20
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="another"}'
        values: 1x20
    alert_rule_test:
      - alertname: GodockerCertificateRenewal
        eval_time: 16m
        exp_alerts: []
  - name: GodockerCaExpiring fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="ca_expiring"}'
        values: 1x65
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="ca_expiring"}'
        values: 0x65
    alert_rule_test:
      - alertname: GodockerCaExpiring
        eval_time: 61m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker}
            exp_annotations:
              summary: "The CA expires within 180 days."
              runbook: /docs/admin/runbook.md#godockercaexpiring
  - name: GodockerCaExpiring is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="ca_expiring"}'
        values: 1x30 0x65
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="another"}'
        values: 1x65
    alert_rule_test:
      - alertname: GodockerCaExpiring
        eval_time: 61m
        exp_alerts: []
  - name: GodockerSiteCertificate fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="site_certificate"}'
        values: 1x65
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="site_certificate"}'
        values: 0x65
    alert_rule_test:
      - alertname: GodockerSiteCertificate
        eval_time: 61m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker}
            exp_annotations:
              summary: "A certificate of the site expires soon, or cannot be read."
              runbook: /docs/admin/runbook.md#godockersitecertificate
  - name: GodockerSiteCertificate is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="site_certificate"}'
        values: 1x30 0x65
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="another"}'
        values: 1x65
    alert_rule_test:
      - alertname: GodockerSiteCertificate
        eval_time: 61m
        exp_alerts: []
  - name: GodockerSchedulerPlugin fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="scheduler_plugin"}'
        values: 1x10
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="scheduler_plugin"}'
        values: 0x10
    alert_rule_test:
      - alertname: GodockerSchedulerPlugin
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker}
            exp_annotations:
              summary: "The program of the scheduling policy fails."
              runbook: /docs/admin/runbook.md#godockerschedulerplugin
  - name: GodockerSchedulerPlugin is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="scheduler_plugin"}'
        values: 1x2 0x10
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="another"}'
        values: 1x10
    alert_rule_test:
      - alertname: GodockerSchedulerPlugin
        eval_time: 6m
        exp_alerts: []
  - name: GodockerHistoryIncomplete fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="history_incomplete"}'
        values: 1x65
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="history_incomplete"}'
        values: 0x65
    alert_rule_test:
      - alertname: GodockerHistoryIncomplete
        eval_time: 61m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker, instance: h1, check: history_incomplete}
            exp_annotations:
              summary: "h1 has lacked a part of the history for an hour."
              runbook: /docs/admin/runbook.md#godockerhistoryincomplete
  - name: GodockerHistoryIncomplete is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="history_incomplete"}'
        values: 1x30 0x65
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="another"}'
        values: 1x65
    alert_rule_test:
      - alertname: GodockerHistoryIncomplete
        eval_time: 61m
        exp_alerts: []
  - name: GodockerUploadsMissing fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="uploads_missing"}'
        values: 1x20
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="uploads_missing"}'
        values: 0x20
    alert_rule_test:
      - alertname: GodockerUploadsMissing
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker, instance: h1, check: uploads_missing}
            exp_annotations:
              summary: "h1 has lacked a part of the uploads for 15 minutes."
              runbook: /docs/admin/runbook.md#godockeruploadsmissing
  - name: GodockerUploadsMissing is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="uploads_missing"}'
        values: 1x0 0x20
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="another"}'
        values: 1x20
    alert_rule_test:
      - alertname: GodockerUploadsMissing
        eval_time: 16m
        exp_alerts: []
  - name: GodockerUploadsLost fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="uploads_lost"}'
        values: 1x20
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="uploads_lost"}'
        values: 0x20
    alert_rule_test:
      - alertname: GodockerUploadsLost
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker}
            exp_annotations:
              summary: "No head has some uploads or environments any more."
              runbook: /docs/admin/runbook.md#godockeruploadslost
  - name: GodockerUploadsLost is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="uploads_lost"}'
        values: 1x0 0x20
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="another"}'
        values: 1x20
    alert_rule_test:
      - alertname: GodockerUploadsLost
        eval_time: 2m
        exp_alerts: []
  - name: GodockerBucket fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="bucket"}'
        values: 1x20
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="bucket"}'
        values: 0x20
    alert_rule_test:
      - alertname: GodockerBucket
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker}
            exp_annotations:
              summary: "A head cannot use the bucket for kept results."
              runbook: /docs/admin/runbook.md#godockerbucket
  - name: GodockerBucket is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="bucket"}'
        values: 1x0 0x20
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="another"}'
        values: 1x20
    alert_rule_test:
      - alertname: GodockerBucket
        eval_time: 2m
        exp_alerts: []
  - name: GodockerKeptBlocked fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="kept_blocked"}'
        values: 1x20
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="kept_blocked"}'
        values: 0x20
    alert_rule_test:
      - alertname: GodockerKeptBlocked
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker}
            exp_annotations:
              summary: "Some kept jobs cannot be copied."
              runbook: /docs/admin/runbook.md#godockerkeptblocked
  - name: GodockerKeptBlocked is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="kept_blocked"}'
        values: 1x0 0x20
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="another"}'
        values: 1x20
    alert_rule_test:
      - alertname: GodockerKeptBlocked
        eval_time: 2m
        exp_alerts: []
  - name: GodockerKeptDamaged fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="kept_damaged"}'
        values: 1x20
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="kept_damaged"}'
        values: 0x20
    alert_rule_test:
      - alertname: GodockerKeptDamaged
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker}
            exp_annotations:
              summary: "The copies of some kept jobs are damaged."
              runbook: /docs/admin/runbook.md#godockerkeptdamaged
  - name: GodockerKeptDamaged is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="kept_damaged"}'
        values: 1x0 0x20
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="another"}'
        values: 1x20
    alert_rule_test:
      - alertname: GodockerKeptDamaged
        eval_time: 2m
        exp_alerts: []
  - name: GodockerKeptLost fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="kept_lost"}'
        values: 1x20
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="kept_lost"}'
        values: 0x20
    alert_rule_test:
      - alertname: GodockerKeptLost
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker}
            exp_annotations:
              summary: "A part of some kept results is lost."
              runbook: /docs/admin/runbook.md#godockerkeptlost
  - name: GodockerKeptLost is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="kept_lost"}'
        values: 1x0 0x20
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="another"}'
        values: 1x20
    alert_rule_test:
      - alertname: GodockerKeptLost
        eval_time: 2m
        exp_alerts: []
  - name: GodockerUpgradeIncomplete fires
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="upgrade_incomplete"}'
        values: 1x1445
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="upgrade_incomplete"}'
        values: 0x1445
    alert_rule_test:
      - alertname: GodockerUpgradeIncomplete
        eval_time: 1441m
        exp_alerts:
          - exp_labels: {severity: info, job: godocker}
            exp_annotations:
              summary: "Nodes have run different releases for a day."
              runbook: /docs/admin/runbook.md#godockerupgradeincomplete
  - name: GodockerUpgradeIncomplete is silent
    interval: 1m
    input_series:
      - series: 'godocker_health_check_failing{job="godocker",instance="h1",check="upgrade_incomplete"}'
        values: 1x720 0x1445
      - series: 'godocker_health_check_failing{job="godocker",instance="h2",check="another"}'
        values: 1x1445
    alert_rule_test:
      - alertname: GodockerUpgradeIncomplete
        eval_time: 1441m
        exp_alerts: []
  - name: GodockerApiErrors fires
    interval: 1m
    input_series:
      - series: 'godocker_http_requests_total{job="godocker",instance="h1",status="200"}'
        values: 0+80x20
      - series: 'godocker_http_requests_total{job="godocker",instance="h1",status="503"}'
        values: 0+20x20
    alert_rule_test:
      - alertname: GodockerApiErrors
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker, instance: h1}
            exp_annotations:
              summary: "More than 5 % of the requests to h1 fail on the server."
              runbook: /docs/admin/runbook.md#godockerapierrors
  - name: GodockerApiErrors is silent
    interval: 1m
    input_series:
      - series: 'godocker_http_requests_total{job="godocker",instance="h1",status="200"}'
        values: 0+80x20
      - series: 'godocker_http_requests_total{job="godocker",instance="h1",status="404"}'
        values: 0+50x20
      - series: 'godocker_http_requests_total{job="godocker",instance="h1",status="503"}'
        values: 0+1x20
    alert_rule_test:
      - alertname: GodockerApiErrors
        eval_time: 15m
        exp_alerts: []
  - name: GodockerMailFailing fires
    interval: 1m
    input_series:
      - series: 'godocker_notification_deliveries_total{job="godocker",instance="h1",channel="mail",result="failed"}'
        values: 0+1x40
      - series: 'godocker_notification_deliveries_total{job="godocker",instance="h1",channel="mail",result="sent"}'
        values: 3x40
    alert_rule_test:
      - alertname: GodockerMailFailing
        eval_time: 35m
        exp_alerts:
          - exp_labels: {severity: warning, job: godocker}
            exp_annotations:
              summary: "No mail can be delivered."
              runbook: /docs/admin/runbook.md#godockermailfailing
  - name: GodockerMailFailing is silent
    interval: 1m
    input_series:
      - series: 'godocker_notification_deliveries_total{job="godocker",instance="h1",channel="mail",result="failed"}'
        values: 0+1x40
      - series: 'godocker_notification_deliveries_total{job="godocker",instance="h1",channel="mail",result="sent"}'
        values: 0+1x40
    alert_rule_test:
      - alertname: GodockerMailFailing
        eval_time: 35m
        exp_alerts: []
