# Alerts for Prometheus. The chart puts them into a PrometheusRule, and replaces DOCS by metrics.rules.docs.
groups:
- name: fedjob
  rules:
  - alert: FedjobNoLeader
    expr: (max(fedjob_leading) or vector(0)) < 1
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: No operator runs federated jobs.
      runbook_url: DOCS/operate/monitoring.md#no-operator-runs
  - alert: FedjobOperatorFailing
    expr: increase(fedjob_job_tasks_restarted_total[15m]) > 3
    labels: {severity: warning}
    annotations:
      summary: The operator repeatedly fails on a job. Its log has the traceback.
      runbook_url: DOCS/operate/monitoring.md#the-operator-fails-on-a-job
  - alert: FedjobJobStalled
    expr: >-
      (time() - fedjob_job_last_round_timestamp_seconds)
      * on (namespace, job_name) group_left (reason) fedjob_job_info{phase="Running"} > 3600
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.namespace }}/{{ $labels.job_name }} has committed no round for an hour ({{ $labels.reason }})."
      runbook_url: DOCS/operate/monitoring.md#a-job-makes-no-progress
  - alert: FedjobQuorumLost
    expr: fedjob_job_info{phase="WaitingForClients"} > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.namespace }}/{{ $labels.job_name }} waits for clients ({{ $labels.reason }})."
      runbook_url: DOCS/operate/monitoring.md#a-job-makes-no-progress
  - alert: FedjobNotStarting
    expr: fedjob_job_info{phase=~"Pending|Starting"} > 0
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.namespace }}/{{ $labels.job_name }} does not start ({{ $labels.reason }})."
      runbook_url: DOCS/operate/monitoring.md#a-job-makes-no-progress
  - alert: FedjobGpusWaiting
    expr: fedjob_job_gpus_waiting > 0
    for: 1h
    labels: {severity: info}
    annotations:
      summary: "{{ $labels.namespace }}/{{ $labels.job_name }} waits for {{ $value }} GPUs."
      runbook_url: DOCS/operate/monitoring.md#a-job-waits-for-gpus
  - alert: FedjobDiverging
    expr: >-
      fedjob_job_metric{metric="loss"}
      / clamp_min(min_over_time(fedjob_job_metric{metric="loss"}[6h]), 1e-6) > 10
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "The loss of {{ $labels.namespace }}/{{ $labels.job_name }} is {{ $value | humanize }} times its lowest one."
      runbook_url: DOCS/operate/monitoring.md#the-training-diverges
  - alert: FedjobCheckpointFailing
    expr: increase(fedjob_aggregator_commits_failed_total[10m]) > 0
    labels: {severity: critical}
    annotations:
      summary: "{{ $labels.pod }} cannot write a checkpoint. The round waits."
      runbook_url: DOCS/operate/monitoring.md#a-volume-is-full
  - alert: FedjobDiskNearlyFull
    expr: 1 - fedjob_aggregator_disk_free_bytes / fedjob_aggregator_disk_total_bytes > 0.9
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "The volume of {{ $labels.pod }} is {{ $value | humanizePercentage }} full."
      runbook_url: DOCS/operate/monitoring.md#a-volume-is-full
  - alert: FedjobJobsFailed
    expr: sum by (namespace) (delta(fedjob_jobs{phase="Failed"}[1h])) > 0
    labels: {severity: info}
    annotations:
      summary: "Jobs failed in namespace {{ $labels.namespace }}. `fedjob describe NAME` has the cause."
      runbook_url: DOCS/operate/monitoring.md#a-job-has-failed
