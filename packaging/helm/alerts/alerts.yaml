# Alerting rules for Prometheus, for one cluster that is scraped as the job "etcd". docs/monitoring.md describes them, and
# tests/system/compatibility tests them. The `for` clauses keep short outages, such as a restart, from firing.
groups:
  - name: etcd
    rules:
      - alert: EtcdNotMonitored
        expr: absent(up{job="etcd"})
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: Prometheus has no etcd targets, so no other alert can fire.
      - alert: EtcdMemberDown
        expr: up{job="etcd"} == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.instance }} does not respond.
      # A host that waits beside a cluster with a leader is no member, also after it has died.
      - record: quorate:member_up
        expr: >-
          (0 * up{job="etcd"} and on (job, instance) quorate_auto_waiting == 1 or up{job="etcd"})
          unless on (job, instance) last_over_time(quorate_auto_waiting{for=~"spare|admission"}[1d]) == 1
      # Service discovery drops the target of a lost member, so its `up` is never 0. A member does not count if any other
      # knows that it was removed, or if another job scrapes it.
      - alert: EtcdMemberMissing
        expr: >-
          count by (job) (
            min by (job, Remote) (etcd_network_known_peers{job="etcd"}) == 1
            unless on (Remote) label_replace(
              etcd_network_known_peers{job!="etcd"} unless on (Local) etcd_network_known_peers{job="etcd"},
              "Remote", "$1", "Local", "(.*)")
          ) > count by (job) (quorate:member_up)
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: The cluster has more members than Prometheus has targets.
      # A learner has no vote, also after it has died.
      - record: quorate:voter_up
        expr: quorate:member_up{job="etcd"} unless on (job, instance) last_over_time(etcd_server_is_learner{job="etcd"}[1d]) == 1
      - alert: EtcdMajorityAtRisk
        expr: >-
          sum by (job) (quorate:voter_up) <= floor(count by (job) (quorate:voter_up) / 2) + 1
          and sum by (job) (quorate:voter_up) < count by (job) (quorate:voter_up)
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: The cluster cannot tolerate another failure.
      - alert: EtcdMajorityLost
        expr: sum by (job) (quorate:voter_up) <= count by (job) (quorate:voter_up) / 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The cluster has lost its quorum, so writes fail. See docs/recovery.md.
      - alert: EtcdHostCannotJoin
        expr: sum by (job, instance) (quorate_auto_waiting{job="etcd", for!="spare"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Host {{ $labels.instance }} can neither bootstrap a cluster nor join one. Its /readyz says why.
      - alert: EtcdNoLeader
        expr: etcd_server_has_leader{job="etcd"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Member {{ $labels.instance }} has no leader.
      - alert: EtcdAlarmActive
        expr: max by (job, alarm_type, server_id) (etcd_debugging_server_alarms{job="etcd"}) > 0
        labels: {severity: critical}
        annotations:
          summary: Member {{ $labels.server_id }} has the alarm {{ $labels.alarm_type }}, so writes fail. See docs/recovery.md.
      - alert: EtcdMembersDiffer
        expr: quorate_hash_mismatch_peers{job="etcd"} > 0
        labels: {severity: critical}
        annotations:
          summary: The keys of {{ $labels.instance }} differ from those of {{ $value }} of its peers. See docs/recovery.md.
      - alert: EtcdDataUndecided
        expr: max by (job) (quorate_hash_undecided{job="etcd"}) > 0
        labels: {severity: critical}
        annotations:
          summary: The members' keys differ, and no majority has the same keys. Delete no data. See docs/recovery.md.
      - alert: EtcdUnknownCallers
        expr: quorate_unknown_callers{job="etcd"} > 0
        labels: {severity: critical}
        annotations:
          summary: Members of another cluster with the same ID are contacting {{ $labels.instance }}. This may be a split brain. See docs/recovery.md.
      - alert: EtcdRivalCluster
        expr: quorate_rival_clusters{job="etcd"} > 0
        labels: {severity: critical}
        annotations:
          summary: Split brain after a restore. Another cluster is running that started from the same data as the cluster of {{ $labels.instance }}. Choose the cluster to keep with quorate cluster keep.
      - alert: EtcdRepairStuck
        expr: max by (job, member_id) (quorate_member_repairing{job="etcd"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Member {{ $labels.member_id }} has corrupted data, and its repair does not finish. Its log says why.
      - alert: EtcdSnapshotsRepeat
        expr: max by (job, member_id) (quorate_member_snapshots_in_a_row{job="etcd"}) > 2
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.member_id }} needs one snapshot after another. The leader's log says why.
      - alert: EtcdMemberRepaired
        expr: (quorate_last_repair_timestamp_seconds{job="etcd"} > 0) > time() - 3600
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.instance }} has repaired corrupted data. Check its disk.
      - alert: EtcdReadFailed
        expr: (quorate_last_failed_read_timestamp_seconds{job="etcd"} > 0) > time() - 3600
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.instance }} has restarted after a failed read. Its files are intact. Check its storage.
      - alert: EtcdLeaderChangesOften
        expr: increase(etcd_server_leader_changes_seen_total{job="etcd"}[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: The leader has changed more than three times in 15 minutes.
      - alert: EtcdDiskSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd"}[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The p99 latency of WAL fsyncs on {{ $labels.instance }} is {{ $value | printf "%.1f" }} s.
      - alert: EtcdProposalsFail
        expr: increase(etcd_server_proposals_failed_total{job="etcd"}[15m]) > 5
        labels: {severity: warning}
        annotations:
          summary: Writes through {{ $labels.instance }} are failing.
      - alert: EtcdDatabaseNearlyFull
        expr: etcd_mvcc_db_total_size_in_bytes{job="etcd"} / (etcd_server_quota_backend_bytes > 0) > 0.9
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: The database of {{ $labels.instance }} is above 90 % of its quota. At 100 %, writes fail.
      - alert: EtcdDiskFillingUp
        expr: min by (job, instance) (quorate_disk_free_bytes{job="etcd"} / (quorate_disk_size_bytes > 0)) <= 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: At most 10 % of the disk of {{ $labels.instance }} is free.
      - alert: EtcdDiskNearlyFull
        expr: min by (job, instance) (quorate_disk_free_bytes{job="etcd"} / (quorate_disk_size_bytes > 0)) <= 0.05
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: At most 5 % of the disk of {{ $labels.instance }} is free. The member exits when a write fails.
      - alert: EtcdFileDescriptorsLow
        expr: process_open_fds{job="etcd"} / process_max_fds > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.instance }} uses over 80 % of its file descriptors.
      - alert: EtcdClientsWaitForMemory
        expr: rate(quorate_client_memory_wait_seconds_total{job="etcd", work!="slow-clients"}[5m]) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: On {{ $labels.instance }}, {{ $labels.work }} wait for memory over 10 % of the time.
      - alert: EtcdClientsEvicted
        expr: increase(quorate_client_memory_evictions_total{job="etcd"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: Member {{ $labels.instance }} is short of memory, and has closed connections with unread responses.
      - alert: EtcdAuditLinesDropped
        expr: increase(quorate_audit_lines_dropped_total{job="etcd"}[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The audit log of {{ $labels.instance }} is missing lines, because its file is slow or cannot be written.
      - alert: EtcdCertificateExpiresSoon
        expr: quorate_certificate_days_left{job="etcd"} < 30
        labels: {severity: warning}
        annotations:
          summary: Certificate {{ $labels.file }} on {{ $labels.instance }} has {{ $value }} days left.
      - alert: EtcdCertificateExpiryImminent
        expr: quorate_certificate_days_left{job="etcd"} < 7 unless quorate_certificate_percent_left{job="etcd"} >= 25
        labels: {severity: critical}
        annotations:
          summary: Certificate {{ $labels.file }} on {{ $labels.instance }} has {{ $value }} days left.
