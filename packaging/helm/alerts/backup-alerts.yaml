# Alerting rules for `quorate backup run` on hosts that are scraped as the job "etcd-backup". The labels `cluster` and `namespace`
# tell several clusters apart. Within a cluster, any one host's view counts, since only one writes.
groups:
  - name: etcd-backup
    rules:
      - alert: EtcdBackupNotRunning
        expr: >-
          count by (job, cluster, namespace) (last_over_time(quorate_backup_writing{job="etcd-backup"}[1d]))
          unless count by (job, cluster, namespace) (quorate_backup_writing{job="etcd-backup"})
          or on (job) absent(quorate_backup_writing{job="etcd-backup"})
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: No backup agent is running, or Prometheus cannot scrape any.
          runbook_url: docs/backup.md#monitor-the-backup
      - alert: EtcdBackupBehind
        expr: min by (job, cluster, namespace) (quorate_backup_last_shipped_age_seconds{job="etcd-backup"}) > 60
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The backup is more than a minute behind.
          runbook_url: docs/backup.md#troubleshooting
      - alert: EtcdBackupUnverified
        expr: min by (job, cluster, namespace) (quorate_backup_last_verified_age_seconds{job="etcd-backup"}) > 48 * 3600
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: The backup has not been verified in the last two days.
          runbook_url: docs/backup.md#verify-a-backup
      # `increase` misses a count from before the first scrape, so any count of a young process fires too.
      - alert: EtcdBackupFails
        expr: >-
          increase(quorate_backup_failures_total{job="etcd-backup", activity=~"verification|retention"}[2h]) > 0
          or quorate_backup_failures_total{job="etcd-backup", activity=~"verification|retention"} > 0
          and on (job, cluster, namespace, instance) time() - process_start_time_seconds < 2 * 3600
        labels: {severity: warning}
        annotations:
          summary: The backup's {{ $labels.activity }} has failed on {{ $labels.instance }}.
          runbook_url: docs/backup.md#troubleshooting
      - alert: EtcdBackupGap
        expr: >-
          increase(quorate_backup_gaps_total{job="etcd-backup"}[1h]) > 0
          or quorate_backup_gaps_total{job="etcd-backup"} > 0
          and on (job, cluster, namespace, instance) time() - process_start_time_seconds < 3600
        labels: {severity: warning}
        annotations:
          summary: The backup agent on {{ $labels.instance }} has found a gap in the backup. You cannot restore to a moment inside the gap.
          runbook_url: docs/backup.md#gaps-in-the-backup
      # A writer that dies during each new base keeps the backup current, while its unfinished chains fill the store.
      - alert: EtcdBackupRestarts
        expr: changes(process_start_time_seconds{job="etcd-backup"}[1h]) > 4
        labels: {severity: warning}
        annotations:
          summary: The backup agent on {{ $labels.instance }} keeps restarting.
          runbook_url: docs/backup.md#troubleshooting
