# Alerting rules for Prometheus, for members that are scraped as the job "etcd". The labels `cluster` and `namespace` tell
# several clusters apart. Each `runbook_url` is a page of the manual. The `for` clauses keep short outages, such as a restart, from firing.
groups:
  - name: etcd
    rules:
      - alert: EtcdNotMonitored
        expr: >-
          count by (job, cluster, namespace) (last_over_time(up{job="etcd"}[1h])) unless count by (job, cluster, namespace) (up{job="etcd"})
          or on (job) absent(up{job="etcd"})
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: Prometheus has no targets of the cluster, so no other alert can fire.
          runbook_url: docs/monitoring.md#collect-metrics
      - alert: EtcdMemberDown
        expr: up{job="etcd"} == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.instance }} does not respond.
          runbook_url: docs/recovery.md#members-are-down
      # A host that waits beside a cluster with a leader is no member, also after it has died.
      - record: quorate:member_up
        expr: >-
          (0 * up{job="etcd"} and on (job, cluster, namespace, instance) quorate_auto_waiting == 1 or up{job="etcd"})
          unless on (job, cluster, namespace, instance) last_over_time(quorate_auto_waiting{for=~"spare|admission"}[1d]) == 1
      # Service discovery drops the target of a lost member, so its `up` is never 0. A member does not count if any other
      # knows that it was removed, or if another job scrapes it.
      - alert: EtcdMemberMissing
        expr: >-
          count by (job, cluster, namespace) (
            min by (job, cluster, namespace, Remote) (etcd_network_known_peers{job="etcd"}) == 1
            unless on (Remote) label_replace(
              etcd_network_known_peers{job!="etcd"} unless on (Local) etcd_network_known_peers{job="etcd"},
              "Remote", "$1", "Local", "(.*)")
          ) > count by (job, cluster, namespace) (quorate:member_up)
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: The cluster has more members than Prometheus has targets.
          runbook_url: docs/monitoring.md#collect-metrics
      # A learner has no vote, also after it has died.
      - record: quorate:voter_up
        expr: quorate:member_up{job="etcd"} unless on (job, cluster, namespace, instance) last_over_time(etcd_server_is_learner{job="etcd"}[1d]) == 1
      - alert: EtcdMajorityAtRisk
        expr: >-
          sum by (job, cluster, namespace) (quorate:voter_up) <= floor(count by (job, cluster, namespace) (quorate:voter_up) / 2) + 1
          and sum by (job, cluster, namespace) (quorate:voter_up) < count by (job, cluster, namespace) (quorate:voter_up)
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: The cluster cannot tolerate another failure.
          runbook_url: docs/recovery.md#members-are-down
      - alert: EtcdMajorityLost
        expr: sum by (job, cluster, namespace) (quorate:voter_up) <= count by (job, cluster, namespace) (quorate:voter_up) / 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster has lost its quorum, so writes fail.
          runbook_url: docs/recovery.md#members-are-down
      - alert: EtcdHostCannotJoin
        expr: sum by (job, cluster, namespace, instance) (quorate_auto_waiting{job="etcd", for!="spare"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Host {{ $labels.instance }} can neither bootstrap a cluster nor join one. Its /readyz says why.
          runbook_url: docs/auto.md#if-the-bootstrap-does-not-start
      - alert: EtcdNoLeader
        expr: etcd_server_has_leader{job="etcd"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Member {{ $labels.instance }} has no leader.
          runbook_url: docs/recovery.md#members-are-down
      - alert: EtcdAlarmActive
        expr: max by (job, cluster, namespace, alarm_type, server_id) (etcd_debugging_server_alarms{job="etcd"}) > 0
        labels: {severity: critical}
        annotations:
          summary: Member {{ $labels.server_id }} has the alarm {{ $labels.alarm_type }}, so writes fail.
          runbook_url: docs/errors.md#index
      - alert: EtcdMembersDiffer
        expr: quorate_hash_mismatch_peers{job="etcd"} > 0
        labels: {severity: critical}
        annotations:
          summary: The keys of {{ $labels.instance }} differ from those of {{ $value }} of its peers.
          runbook_url: docs/split-brain.md#the-members-data-differs
      - alert: EtcdDataUndecided
        expr: max by (job, cluster, namespace) (quorate_hash_undecided{job="etcd"}) > 0
        labels: {severity: critical}
        annotations:
          summary: The members' keys differ, and no majority has the same keys. Delete no data.
          runbook_url: docs/split-brain.md#the-members-data-differs
      - alert: EtcdUnknownCallers
        expr: quorate_unknown_callers{job="etcd"} > 0
        labels: {severity: critical}
        annotations:
          summary: Members of another cluster with the same ID are contacting {{ $labels.instance }}. This may be a split brain.
          runbook_url: docs/split-brain.md#the-members-logs-have-diverged
      - alert: EtcdRivalCluster
        expr: quorate_rival_clusters{job="etcd"} > 0
        labels: {severity: critical}
        annotations:
          summary: Split brain after a restore. Another cluster is running that started from the same data as the cluster of {{ $labels.instance }}. Choose the cluster to keep with quorate cluster keep.
          runbook_url: docs/split-brain.md#old-members-return-after-a-restore
      - alert: EtcdRepairStuck
        expr: max by (job, cluster, namespace, member_id) (quorate_member_repairing{job="etcd"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Member {{ $labels.member_id }} has corrupted data, and its repair does not finish. Its log says why.
          runbook_url: docs/recovery.md#if-the-repair-does-not-finish
      - alert: EtcdSnapshotsRepeat
        expr: max by (job, cluster, namespace, member_id) (quorate_member_snapshots_in_a_row{job="etcd"}) > 2
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.member_id }} needs one snapshot after another. The leader's log says why.
          runbook_url: docs/members.md#if-snapshots-repeat
      - alert: EtcdMemberRepaired
        expr: (quorate_last_repair_timestamp_seconds{job="etcd"} > 0) > time() - 3600
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.instance }} has repaired corrupted data. Check its disk.
          runbook_url: docs/recovery.md#a-disk-is-damaged
      - alert: EtcdReadFailed
        expr: (quorate_last_failed_read_timestamp_seconds{job="etcd"} > 0) > time() - 3600
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.instance }} has restarted after a failed read. Its files are intact. Check its storage.
          runbook_url: docs/recovery.md#a-read-fails
      - alert: EtcdLeaderChangesOften
        expr: increase(etcd_server_leader_changes_seen_total{job="etcd"}[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: The leader has changed more than three times in 15 minutes.
          runbook_url: docs/monitoring.md#troubleshoot-frequent-leader-elections
      - alert: EtcdDiskSlow
        expr: histogram_quantile(0.99, sum by (job, cluster, namespace, instance, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd"}[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The p99 latency of WAL fsyncs on {{ $labels.instance }} is {{ $value | printf "%.1f" }} s.
          runbook_url: docs/tuning.md#when-a-disk-is-slow
      - alert: EtcdProposalsFail
        expr: increase(etcd_server_proposals_failed_total{job="etcd"}[15m]) > 5
        labels: {severity: warning}
        annotations:
          summary: Writes through {{ $labels.instance }} are failing.
          runbook_url: docs/monitoring.md#find-why-requests-are-slow
      - alert: EtcdDatabaseNearlyFull
        expr: etcd_mvcc_db_total_size_in_bytes{job="etcd"} / (etcd_server_quota_backend_bytes > 0) > 0.9
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: The database of {{ $labels.instance }} is above 90 % of its quota. At 100 %, writes fail.
          runbook_url: docs/recovery.md#the-database-is-full
      - alert: EtcdDatabaseFillingUp
        expr: (quorate_db_full_in_seconds{job="etcd"} >= 0) < 2 * 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: At its current rate of growth, the database of {{ $labels.instance }} reaches its quota in {{ $value | humanizeDuration }}.
          runbook_url: docs/inspect.md#find-what-fills-the-database
      - alert: EtcdPrefixNearLimit
        expr: max by (job, cluster, namespace, prefix) (quorate_limit_used_bytes{job="etcd"} / quorate_limit_bytes) >= 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The prefix {{ $labels.prefix }} is at {{ $value | humanizePercentage }} of its limit. From 90 %, new keys are refused.
          runbook_url: docs/share.md#clean-up-a-full-prefix
      # The age needs no earlier sample, so neither a missed scrape nor a new series can mislead this alert.
      - alert: EtcdPrefixRefusesWrites
        expr: min by (job, cluster, namespace, prefix) (quorate_limit_refused_age_seconds{job="etcd"}) < 300
        labels: {severity: warning}
        annotations:
          summary: Writes to the prefix {{ $labels.prefix }} are refused because of its limit.
          runbook_url: docs/share.md#clean-up-a-full-prefix
      - alert: EtcdDiskFillingUp
        expr: min by (job, cluster, namespace, instance) (quorate_disk_free_bytes{job="etcd"} / (quorate_disk_size_bytes > 0)) <= 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: At most 10 % of the disk of {{ $labels.instance }} is free.
          runbook_url: docs/recovery.md#a-disk-is-full
      - alert: EtcdDiskNearlyFull
        expr: min by (job, cluster, namespace, instance) (quorate_disk_free_bytes{job="etcd"} / (quorate_disk_size_bytes > 0)) <= 0.05
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: At most 5 % of the disk of {{ $labels.instance }} is free. The member exits when a write fails.
          runbook_url: docs/recovery.md#a-disk-is-full
      - alert: EtcdFileDescriptorsLow
        expr: process_open_fds{job="etcd"} / process_max_fds > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.instance }} uses over 80 % of its file descriptors.
          runbook_url: docs/inspect.md#find-who-loads-the-cluster
      - alert: EtcdClientsWaitForMemory
        expr: rate(quorate_client_memory_wait_seconds_total{job="etcd", work!="slow-clients"}[5m]) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: On {{ $labels.instance }}, {{ $labels.work }} wait for memory over 10 % of the time.
          runbook_url: docs/tuning.md#when-memory-is-short
      - alert: EtcdClientHoldsTooMuch
        expr: >-
          increase(quorate_client_memory_refused_connections_total{job="etcd"}[10m]) > 0
          or increase(quorate_client_memory_refused_streams_total{job="etcd"}[10m]) > 0
          or increase(quorate_client_memory_refused_watchers_total{job="etcd"}[10m]) > 0
          or increase(quorate_client_memory_refused_leases_total{job="etcd"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.instance }} has refused connections, streams, watchers or leases for lack of memory.
          runbook_url: docs/tuning.md#what-a-client-can-hold
      - alert: EtcdClientsEvicted
        expr: increase(quorate_client_memory_evictions_total{job="etcd"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.instance }} is short of memory, and has closed connections with unread responses.
          runbook_url: docs/tuning.md#when-memory-is-short
      - alert: EtcdAuditLinesDropped
        expr: increase(quorate_audit_lines_dropped_total{job="etcd"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The audit log of {{ $labels.instance }} is missing lines, because its file is slow or cannot be written.
          runbook_url: docs/audit.md#when-lines-are-lost
      - alert: EtcdCertificateExpiresSoon
        expr: quorate_certificate_days_left{job="etcd"} < 30
        labels: {severity: warning}
        annotations:
          summary: Certificate {{ $labels.file }} on {{ $labels.instance }} has {{ $value }} days left.
          runbook_url: docs/tls.md#renewal
      - alert: EtcdCertificateExpiryImminent
        expr: quorate_certificate_days_left{job="etcd"} < 7 unless quorate_certificate_percent_left{job="etcd"} >= 25
        labels: {severity: critical}
        annotations:
          summary: Certificate {{ $labels.file }} on {{ $labels.instance }} has {{ $value }} days left.
          runbook_url: docs/tls.md#renewal
