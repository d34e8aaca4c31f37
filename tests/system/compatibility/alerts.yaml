# Tests of the alerting rules, with one sample a minute. "1x9" stands for ten samples of 1, and "0+2x9" for 0, 2, …, 18.
# test_alerts.py adds the rule files and the expected links.
evaluation_interval: 1m
tests:
  - name: three members fail one after the other
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1x9 0x30}
      - {series: 'up{job="etcd", instance="b"}', values: 1x19 0x20}
      - {series: 'up{job="etcd", instance="c"}', values: 1x29 0x10}
    alert_rule_test:
      - {eval_time: 9m, alertname: EtcdMemberDown, exp_alerts: []}
      - {eval_time: 12m, alertname: EtcdMemberDown, exp_alerts: []}
      - eval_time: 13m
        alertname: EtcdMemberDown
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations: {summary: "Member a does not respond."}
      - {eval_time: 9m, alertname: EtcdMajorityAtRisk, exp_alerts: []}
      - {eval_time: 12m, alertname: EtcdMajorityAtRisk, exp_alerts: []}
      - eval_time: 13m
        alertname: EtcdMajorityAtRisk
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd}
            exp_annotations: {summary: "The cluster cannot tolerate another failure."}
      - {eval_time: 19m, alertname: EtcdMajorityLost, exp_alerts: []}
      - eval_time: 21m
        alertname: EtcdMajorityLost
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd}
            exp_annotations: {summary: "The cluster has lost its quorum, so writes fail."}
      - eval_time: 39m
        alertname: EtcdMajorityLost
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd}
            exp_annotations: {summary: "The cluster has lost its quorum, so writes fail."}

  - name: five members tolerate two failures
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 0x30}
      - {series: 'up{job="etcd", instance="b"}', values: 1x9 0x20}
      - {series: 'up{job="etcd", instance="c"}', values: 1x19 0x10}
      - {series: 'up{job="etcd", instance="d"}', values: 1x30}
      - {series: 'up{job="etcd", instance="e"}', values: 1x30}
    alert_rule_test:
      - {eval_time: 9m, alertname: EtcdMajorityAtRisk, exp_alerts: []}
      - eval_time: 13m
        alertname: EtcdMajorityAtRisk
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd}
            exp_annotations: {summary: "The cluster cannot tolerate another failure."}
      - {eval_time: 19m, alertname: EtcdMajorityLost, exp_alerts: []}
      - eval_time: 21m
        alertname: EtcdMajorityLost
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd}
            exp_annotations: {summary: "The cluster has lost its quorum, so writes fail."}

  - name: a spare is no member, whether it runs or has died
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1x29 0x10}
      - {series: 'up{job="etcd", instance="b"}', values: 1x40}
      - {series: 'up{job="etcd", instance="c"}', values: 1x40}
      - {series: 'up{job="etcd", instance="d"}', values: 1x19 0x20}
      - {series: 'up{job="etcd", instance="e"}', values: 1x40}
      - {series: 'quorate_auto_waiting{job="etcd", instance="d", for="spare"}', values: 1x19 stale}
      - {series: 'quorate_auto_waiting{job="etcd", instance="e", for="spare"}', values: 1x40}
    alert_rule_test:
      - {eval_time: 19m, alertname: EtcdMemberDown, exp_alerts: []}
      - {eval_time: 19m, alertname: EtcdHostCannotJoin, exp_alerts: []}
      - {eval_time: 29m, alertname: EtcdMajorityAtRisk, exp_alerts: []}
      - {eval_time: 39m, alertname: EtcdMajorityLost, exp_alerts: []}
      - eval_time: 39m
        alertname: EtcdMajorityAtRisk
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd}
            exp_annotations: {summary: "The cluster cannot tolerate another failure."}

  - name: running learners hide no lost voter
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 0x20}
      - {series: 'up{job="etcd", instance="b"}', values: 1x9 0x10}
      - {series: 'up{job="etcd", instance="c"}', values: 1x20}
      - {series: 'up{job="etcd", instance="d"}', values: 1x20}
      - {series: 'up{job="etcd", instance="e"}', values: 1x20}
      - {series: 'etcd_server_is_learner{job="etcd", instance="c"}', values: 0x20}
      - {series: 'etcd_server_is_learner{job="etcd", instance="d"}', values: 1x20}
      - {series: 'etcd_server_is_learner{job="etcd", instance="e"}', values: 1x20}
    alert_rule_test:
      - eval_time: 5m
        alertname: EtcdMajorityAtRisk
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd}
            exp_annotations: {summary: "The cluster cannot tolerate another failure."}
      - eval_time: 12m
        alertname: EtcdMajorityLost
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd}
            exp_annotations: {summary: "The cluster has lost its quorum, so writes fail."}

  - name: a learner has a target, and its death counts only after its promotion
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1x40}
      - {series: 'up{job="etcd", instance="b"}', values: 1x4 0x14 1x9 0x10}
      - {series: 'etcd_server_is_learner{job="etcd", instance="b"}', values: 1x4 stale _x14 1x4 0x4 stale}
      - {series: 'etcd_network_known_peers{job="etcd", instance="a", Local="a", Remote="a"}', values: 1x40}
      - {series: 'etcd_network_known_peers{job="etcd", instance="a", Local="a", Remote="b"}', values: 1x40}
    alert_rule_test:
      - {eval_time: 19m, alertname: EtcdMemberMissing, exp_alerts: []}
      - {eval_time: 19m, alertname: EtcdMajorityAtRisk, exp_alerts: []}
      - {eval_time: 19m, alertname: EtcdMajorityLost, exp_alerts: []}
      - eval_time: 39m
        alertname: EtcdMajorityAtRisk
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd}
            exp_annotations: {summary: "The cluster cannot tolerate another failure."}

  - name: a host that has lost its data and finds no leader counts as down
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 0x20}
      - {series: 'up{job="etcd", instance="b"}', values: 1x20}
      - {series: 'up{job="etcd", instance="c"}', values: 1x20}
      - {series: 'quorate_auto_waiting{job="etcd", instance="b", for="cluster"}', values: 1x20}
      - {series: 'quorate_auto_waiting{job="etcd", instance="c", for="cluster"}', values: 0x20}
    alert_rule_test:
      - eval_time: 5m
        alertname: EtcdMajorityLost
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd}
            exp_annotations: {summary: "The cluster has lost its quorum, so writes fail."}
      - eval_time: 16m
        alertname: EtcdHostCannotJoin
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: b}
            exp_annotations: {summary: "Host b can neither bootstrap a cluster nor join one. Its /readyz says why."}

  - name: half of the members are no majority
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 0x9}
      - {series: 'up{job="etcd", instance="b"}', values: 1x9}
    alert_rule_test:
      - eval_time: 5m
        alertname: EtcdMajorityLost
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd}
            exp_annotations: {summary: "The cluster has lost its quorum, so writes fail."}

  - name: a single member fails, then leaves service discovery
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1x9 0x9 stale}
    alert_rule_test:
      - {eval_time: 9m, alertname: EtcdMajorityAtRisk, exp_alerts: []}
      - {eval_time: 9m, alertname: EtcdMajorityLost, exp_alerts: []}
      - eval_time: 11m
        alertname: EtcdMajorityLost
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd}
            exp_annotations: {summary: "The cluster has lost its quorum, so writes fail."}
      - {eval_time: 19m, alertname: EtcdNotMonitored, exp_alerts: []}
      - eval_time: 23m
        alertname: EtcdNotMonitored
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd}
            exp_annotations: {summary: "Prometheus has no targets of the cluster, so no other alert can fire."}

  - name: a short election, then no leader
    interval: 1m
    input_series:
      - {series: 'etcd_server_has_leader{job="etcd", instance="a"}', values: 1 0 1x7 0x9}
    alert_rule_test:
      - {eval_time: 1m, alertname: EtcdNoLeader, exp_alerts: []}
      - {eval_time: 9m, alertname: EtcdNoLeader, exp_alerts: []}
      - eval_time: 11m
        alertname: EtcdNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a}
            exp_annotations: {summary: "Member a has no leader."}

  - name: an alarm fires once for the cluster, until it is disarmed
    interval: 1m
    input_series:
      - {series: 'etcd_debugging_server_alarms{job="etcd", instance="a", alarm_type="NOSPACE", server_id="f1"}', values: 1x9 0x20}
      - {series: 'etcd_debugging_server_alarms{job="etcd", instance="b", alarm_type="NOSPACE", server_id="f1"}', values: 1x9 0x20}
      - {series: 'etcd_debugging_server_alarms{job="etcd", instance="a", alarm_type="CORRUPT", server_id="f1"}', values: 0x19 1x10}
    alert_rule_test:
      - eval_time: 9m
        alertname: EtcdAlarmActive
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, alarm_type: NOSPACE, server_id: f1}
            exp_annotations: {summary: "Member f1 has the alarm NOSPACE, so writes fail."}
      - {eval_time: 10m, alertname: EtcdAlarmActive, exp_alerts: []}
      - eval_time: 20m
        alertname: EtcdAlarmActive
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, alarm_type: CORRUPT, server_id: f1}
            exp_annotations: {summary: "Member f1 has the alarm CORRUPT, so writes fail."}

  - name: a few leader changes and failed proposals, then many
    interval: 1m
    input_series:
      - {series: 'etcd_server_leader_changes_seen_total{job="etcd", instance="a"}', values: 1x9 3x9 4+1x10}
      - {series: 'etcd_server_proposals_failed_total{job="etcd", instance="a"}', values: 0x9 4x9 5+1x10}
    alert_rule_test:
      - {eval_time: 19m, alertname: EtcdLeaderChangesOften, exp_alerts: []}
      - eval_time: 29m
        alertname: EtcdLeaderChangesOften
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations: {summary: "The leader has changed more than three times in 15 minutes."}
      - {eval_time: 19m, alertname: EtcdProposalsFail, exp_alerts: []}
      - eval_time: 29m
        alertname: EtcdProposalsFail
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations: {summary: "Writes through a are failing."}

  - name: the disk becomes slow after 20 minutes
    interval: 1m
    input_series:
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="a", le="0.008"}', values: 0+100x19 2000x20}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="a", le="1.024"}', values: 0+100x40}
      - {series: 'etcd_disk_wal_fsync_duration_seconds_bucket{job="etcd", instance="a", le="+Inf"}', values: 0+100x40}
    alert_rule_test:
      - {eval_time: 19m, alertname: EtcdDiskSlow, exp_alerts: []}
      - {eval_time: 25m, alertname: EtcdDiskSlow, exp_alerts: []}
      - eval_time: 39m
        alertname: EtcdDiskSlow
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations: {summary: "The p99 latency of WAL fsyncs on a is 1.0 s."}

  - name: one disk fills up, and another has no known size
    interval: 1m
    input_series:
      - {series: 'quorate_disk_free_bytes{job="etcd", instance="a", disk="wal"}', values: 11x9 9x9 4x9}
      - {series: 'quorate_disk_size_bytes{job="etcd", instance="a", disk="wal"}', values: 100x29}
      - {series: 'quorate_disk_free_bytes{job="etcd", instance="b", disk="wal"}', values: 0x29}
      - {series: 'quorate_disk_size_bytes{job="etcd", instance="b", disk="wal"}', values: 0x29}
    alert_rule_test:
      - {eval_time: 14m, alertname: EtcdDiskFillingUp, exp_alerts: []}
      - eval_time: 15m
        alertname: EtcdDiskFillingUp
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations: {summary: "At most 10 % of the disk of a is free."}
      - {eval_time: 20m, alertname: EtcdDiskNearlyFull, exp_alerts: []}
      - eval_time: 21m
        alertname: EtcdDiskNearlyFull
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a}
            exp_annotations: {summary: "At most 5 % of the disk of a is free. The member exits when a write fails."}

  - name: the database and the descriptors approach their limits
    interval: 1m
    input_series:
      - {series: 'etcd_mvcc_db_total_size_in_bytes{job="etcd", instance="a"}', values: 89x19 91x20}
      - {series: 'etcd_server_quota_backend_bytes{job="etcd", instance="a"}', values: 100x40}
      - {series: 'process_open_fds{job="etcd", instance="a"}', values: 79x19 81x20}
      - {series: 'process_max_fds{job="etcd", instance="a"}', values: 100x40}
    alert_rule_test:
      - {eval_time: 29m, alertname: EtcdDatabaseNearlyFull, exp_alerts: []}
      - eval_time: 30m
        alertname: EtcdDatabaseNearlyFull
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a}
            exp_annotations: {summary: "The database of a is above 90 % of its quota. At 100 %, writes fail."}
      - {eval_time: 29m, alertname: EtcdFileDescriptorsLow, exp_alerts: []}
      - eval_time: 30m
        alertname: EtcdFileDescriptorsLow
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations: {summary: "Member a uses over 80 % of its file descriptors."}

  - name: slow clients wait for memory, then lists do, and a client is evicted
    interval: 1m
    input_series:
      - {series: 'quorate_client_memory_wait_seconds_total{job="etcd", instance="a", work="slow-clients"}', values: 0+60x40}
      - {series: 'quorate_client_memory_wait_seconds_total{job="etcd", instance="a", work="lists"}', values: 0+3x19 60+30x20}
      - {series: 'quorate_client_memory_evictions_total{job="etcd", instance="a"}', values: 0x24 1x15}
    alert_rule_test:
      - {eval_time: 20m, alertname: EtcdClientsWaitForMemory, exp_alerts: []}
      - eval_time: 30m
        alertname: EtcdClientsWaitForMemory
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a, work: lists}
            exp_annotations: {summary: "On a, lists wait for memory over 10 % of the time."}
      - eval_time: 30m
        alertname: EtcdClientsEvicted
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations: {summary: "Member a is short of memory, and has closed connections with unread responses."}
      - {eval_time: 40m, alertname: EtcdClientsEvicted, exp_alerts: []}

  - name: a client is refused leases for a while
    interval: 1m
    input_series:
      - {series: 'quorate_client_memory_refused_watchers_total{job="etcd", instance="a"}', values: 3x40}
      - {series: 'quorate_client_memory_refused_leases_total{job="etcd", instance="a"}', values: 0x24 9x15}
    alert_rule_test:
      - {eval_time: 20m, alertname: EtcdClientHoldsTooMuch, exp_alerts: []}
      - eval_time: 30m
        alertname: EtcdClientHoldsTooMuch
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations: {summary: "Member a has refused connections, streams, watchers or leases for lack of memory."}
      - {eval_time: 40m, alertname: EtcdClientHoldsTooMuch, exp_alerts: []}

  - name: the keys of two members differ until a repair
    interval: 1m
    input_series:
      - {series: 'quorate_hash_mismatch_peers{job="etcd", instance="a"}', values: 0 2 0}
    alert_rule_test:
      - {eval_time: 0m, alertname: EtcdMembersDiffer, exp_alerts: []}
      - eval_time: 1m
        alertname: EtcdMembersDiffer
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a}
            exp_annotations: {summary: "The keys of a differ from those of 2 of its peers."}
      - {eval_time: 2m, alertname: EtcdMembersDiffer, exp_alerts: []}

  - name: nobody can tell who is right, and strangers call, for a minute
    interval: 1m
    input_series:
      - {series: 'quorate_hash_undecided{job="etcd", instance="a"}', values: 0 1 0}
      - {series: 'quorate_hash_undecided{job="etcd", instance="b"}', values: 0 1 0}
      - {series: 'quorate_unknown_callers{job="etcd", instance="a"}', values: 0 2 0}
    alert_rule_test:
      - {eval_time: 0m, alertname: EtcdDataUndecided, exp_alerts: []}
      - eval_time: 1m
        alertname: EtcdDataUndecided
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd}
            exp_annotations: {summary: "The members' keys differ, and no majority has the same keys. Delete no data."}
      - eval_time: 1m
        alertname: EtcdUnknownCallers
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a}
            exp_annotations: {summary: "Members of another cluster with the same ID are contacting a. This may be a split brain."}
      - {eval_time: 2m, alertname: EtcdUnknownCallers, exp_alerts: []}

  - name: a read fails once
    interval: 1m
    input_series:
      - {series: 'quorate_last_failed_read_timestamp_seconds{job="etcd", instance="a"}', values: 0 0 100x70}
    alert_rule_test:
      - {eval_time: 1m, alertname: EtcdReadFailed, exp_alerts: []}
      - eval_time: 2m
        alertname: EtcdReadFailed
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations: {summary: "Member a has restarted after a failed read. Its files are intact. Check its storage."}
      - {eval_time: 63m, alertname: EtcdReadFailed, exp_alerts: []}

  - name: the audit log drops lines for a minute
    interval: 1m
    input_series:
      - {series: 'quorate_audit_lines_dropped_total{job="etcd", instance="a"}', values: 0x4 70x20}
    alert_rule_test:
      - {eval_time: 4m, alertname: EtcdAuditLinesDropped, exp_alerts: []}
      - eval_time: 5m
        alertname: EtcdAuditLinesDropped
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations: {summary: "The audit log of a is missing lines, because its file is slow or cannot be written."}
      - {eval_time: 16m, alertname: EtcdAuditLinesDropped, exp_alerts: []}

  - name: a cluster has a rival until an operator keeps one
    interval: 1m
    input_series:
      - {series: 'quorate_rival_clusters{job="etcd", instance="a"}', values: 0 1 0}
    alert_rule_test:
      - {eval_time: 0m, alertname: EtcdRivalCluster, exp_alerts: []}
      - eval_time: 1m
        alertname: EtcdRivalCluster
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a}
            exp_annotations: {summary: "Split brain after a restore. Another cluster is running that started from the same data as the cluster of a. Choose the cluster to keep with quorate cluster keep."}
      - {eval_time: 2m, alertname: EtcdRivalCluster, exp_alerts: []}

  - name: a member needs a third snapshot, and then catches up
    interval: 1m
    input_series:
      - {series: 'quorate_member_snapshots_in_a_row{job="etcd", instance="a", member_id="b1"}', values: 0 1 2 3 0}
    alert_rule_test:
      - {eval_time: 2m, alertname: EtcdSnapshotsRepeat, exp_alerts: []}
      - eval_time: 3m
        alertname: EtcdSnapshotsRepeat
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, member_id: b1}
            exp_annotations: {summary: "Member b1 needs one snapshot after another. The leader's log says why."}
      - {eval_time: 4m, alertname: EtcdSnapshotsRepeat, exp_alerts: []}

  - name: a repair takes long, as a peer sees it, and then ends
    interval: 1m
    input_series:
      - {series: 'quorate_member_repairing{job="etcd", instance="a", member_id="b1", step="awaits_majority"}', values: 1 1 1 stale}
      - {series: 'quorate_member_repairing{job="etcd", instance="a", member_id="b1", step="refills_log"}', values: _ _ _ 1 1 1 1 stale}
      - {series: 'quorate_last_repair_timestamp_seconds{job="etcd", instance="b"}', values: 0x6 420x70}
    alert_rule_test:
      - {eval_time: 4m, alertname: EtcdRepairStuck, exp_alerts: []}
      - eval_time: 6m
        alertname: EtcdRepairStuck
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, member_id: b1}
            exp_annotations: {summary: "Member b1 has corrupted data, and its repair does not finish. Its log says why."}
      - {eval_time: 8m, alertname: EtcdRepairStuck, exp_alerts: []}
      - {eval_time: 6m, alertname: EtcdMemberRepaired, exp_alerts: []}
      - eval_time: 8m
        alertname: EtcdMemberRepaired
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: b}
            exp_annotations: {summary: "Member b has repaired corrupted data. Check its disk."}
      - {eval_time: 70m, alertname: EtcdMemberRepaired, exp_alerts: []}

  - name: a certificate expires and is renewed
    interval: 1m
    input_series:
      - {series: 'quorate_certificate_days_left{job="etcd", instance="a", file="a.crt"}', values: 30 29 7 6 -1 90}
    alert_rule_test:
      - {eval_time: 0m, alertname: EtcdCertificateExpiresSoon, exp_alerts: []}
      - {eval_time: 5m, alertname: EtcdCertificateExpiresSoon, exp_alerts: []}
      - eval_time: 1m
        alertname: EtcdCertificateExpiresSoon
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a, file: a.crt}
            exp_annotations: {summary: "Certificate a.crt on a has 29 days left."}
      - {eval_time: 2m, alertname: EtcdCertificateExpiryImminent, exp_alerts: []}
      - {eval_time: 5m, alertname: EtcdCertificateExpiryImminent, exp_alerts: []}
      - eval_time: 3m
        alertname: EtcdCertificateExpiryImminent
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a, file: a.crt}
            exp_annotations: {summary: "Certificate a.crt on a has 6 days left."}
      - eval_time: 4m
        alertname: EtcdCertificateExpiryImminent
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a, file: a.crt}
            exp_annotations: {summary: "Certificate a.crt on a has -1 days left."}

  - name: a certificate for one day is critical only in its last quarter
    interval: 1m
    input_series:
      - {series: 'quorate_certificate_days_left{job="etcd", instance="a", file="a.crt"}', values: 0 0}
      - {series: 'quorate_certificate_percent_left{job="etcd", instance="a", file="a.crt"}', values: 25 24}
    alert_rule_test:
      - {eval_time: 0m, alertname: EtcdCertificateExpiryImminent, exp_alerts: []}
      - eval_time: 1m
        alertname: EtcdCertificateExpiryImminent
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd, instance: a, file: a.crt}
            exp_annotations: {summary: "Certificate a.crt on a has 0 days left."}

  - name: the backup's store goes away, and then its hosts
    interval: 1m
    input_series:
      - {series: 'quorate_backup_writing{job="etcd-backup", instance="a"}', values: 1x29 stale}
      - {series: 'quorate_backup_last_shipped_age_seconds{job="etcd-backup", instance="a"}', values: 4x9 64+60x19}
      - {series: 'quorate_backup_last_shipped_age_seconds{job="etcd-backup", instance="b"}', values: Inf Inf Inf Inf Inf Inf Inf Inf Inf}
      - {series: 'quorate_backup_gaps_total{job="etcd-backup", instance="a"}', values: 0x19 1x9}
    alert_rule_test:
      - {eval_time: 9m, alertname: EtcdBackupBehind, exp_alerts: []}
      - {eval_time: 14m, alertname: EtcdBackupBehind, exp_alerts: []}
      - eval_time: 15m
        alertname: EtcdBackupBehind
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd-backup}
            exp_annotations: {summary: "The backup is more than a minute behind."}
      - {eval_time: 19m, alertname: EtcdBackupGap, exp_alerts: []}
      - eval_time: 21m
        alertname: EtcdBackupGap
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd-backup, instance: a}
            exp_annotations: {summary: "The backup agent on a has found a gap in the backup. You cannot restore to a moment inside the gap."}
      - {eval_time: 29m, alertname: EtcdBackupNotRunning, exp_alerts: []}
      - eval_time: 34m
        alertname: EtcdBackupNotRunning
        exp_alerts:
          - exp_labels: {severity: critical, job: etcd-backup}
            exp_annotations: {summary: "No backup agent is running, or Prometheus cannot scrape any."}

  - name: the backup's verification fails
    interval: 1m
    input_series:
      - {series: 'quorate_backup_last_verified_age_seconds{job="etcd-backup", instance="a"}', values: 172000+60x180}
      - {series: 'quorate_backup_failures_total{job="etcd-backup", instance="a", activity="member"}', values: 0+1x180}
      - {series: 'quorate_backup_failures_total{job="etcd-backup", instance="a", activity="verification"}', values: 0x9 1x170}
    alert_rule_test:
      - {eval_time: 9m, alertname: EtcdBackupFails, exp_alerts: []}
      - eval_time: 11m
        alertname: EtcdBackupFails
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd-backup, instance: a, activity: verification}
            exp_annotations: {summary: "The backup's verification has failed on a."}
      - {eval_time: 130m, alertname: EtcdBackupUnverified, exp_alerts: []}
      - eval_time: 140m
        alertname: EtcdBackupUnverified
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd-backup}
            exp_annotations: {summary: "The backup has not been verified in the last two days."}

  - name: a target vanishes beside a spare and a learner of another job, and its member is removed later
    interval: 1m
    input_series:
      - {series: 'up{job="etcd", instance="a"}', values: 1x30}
      - {series: 'up{job="etcd", instance="b"}', values: 1x30}
      - {series: 'up{job="etcd", instance="c"}', values: 1x9 stale}
      - {series: 'up{job="etcd", instance="s"}', values: 1x30}
      - {series: 'quorate_auto_waiting{job="etcd", instance="s", for="spare"}', values: 1x30}
      - {series: 'etcd_network_known_peers{job="etcd", instance="a", Local="a", Remote="a"}', values: 1x30}
      - {series: 'etcd_network_known_peers{job="etcd", instance="a", Local="a", Remote="b"}', values: 1x30}
      - {series: 'etcd_network_known_peers{job="etcd", instance="a", Local="a", Remote="c"}', values: 1x19 0x10}
      - {series: 'etcd_network_known_peers{job="etcd", instance="a", Local="a", Remote="d"}', values: 1x30}
      - {series: 'etcd_network_known_peers{job="etcd", instance="b", Local="b", Remote="c"}', values: 1x30}
      - {series: 'etcd_network_known_peers{job="learners", instance="d", Local="d", Remote="d"}', values: 1x30}
    alert_rule_test:
      - {eval_time: 12m, alertname: EtcdMemberMissing, exp_alerts: []}
      - eval_time: 14m
        alertname: EtcdMemberMissing
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd}
            exp_annotations: {summary: "The cluster has more members than Prometheus has targets."}
      - {eval_time: 21m, alertname: EtcdMemberMissing, exp_alerts: []}

  - name: a writer counts a gap and a failure before its first scrape
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="etcd-backup", instance="a"}', values: _x10 590x130}
      - {series: 'quorate_backup_gaps_total{job="etcd-backup", instance="a"}', values: _x10 1x130}
      - {series: 'quorate_backup_failures_total{job="etcd-backup", instance="a", activity="retention"}', values: _x10 1x130}
      - {series: 'quorate_backup_failures_total{job="etcd-backup", instance="a", activity="verification"}', values: _x10 0x130}
    alert_rule_test:
      - eval_time: 11m
        alertname: EtcdBackupGap
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd-backup, instance: a}
            exp_annotations: {summary: "The backup agent on a has found a gap in the backup. You cannot restore to a moment inside the gap."}
      - eval_time: 11m
        alertname: EtcdBackupFails
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd-backup, instance: a, activity: retention}
            exp_annotations: {summary: "The backup's retention has failed on a."}
      - {eval_time: 71m, alertname: EtcdBackupGap, exp_alerts: []}
      - {eval_time: 131m, alertname: EtcdBackupFails, exp_alerts: []}

  - name: a writer restarts five times, and another once
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="etcd-backup", instance="a"}', values: 0x9 590+60x4 830x70}
      - {series: 'process_start_time_seconds{job="etcd-backup", instance="b"}', values: 0x9 590x75}
    alert_rule_test:
      - {eval_time: 13m, alertname: EtcdBackupRestarts, exp_alerts: []}
      - eval_time: 15m
        alertname: EtcdBackupRestarts
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd-backup, instance: a}
            exp_annotations: {summary: "The backup agent on a keeps restarting."}
      - {eval_time: 80m, alertname: EtcdBackupRestarts, exp_alerts: []}

  - name: the database grows slowly, then quickly, and then stops growing
    interval: 1m
    input_series:
      - {series: 'quorate_db_full_in_seconds{job="etcd", instance="a"}', values: 90000x9 3600-60x9 -1x9}
    alert_rule_test:
      - {eval_time: 14m, alertname: EtcdDatabaseFillingUp, exp_alerts: []}
      - eval_time: 15m
        alertname: EtcdDatabaseFillingUp
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, instance: a}
            exp_annotations: {summary: "At its current rate of growth, the database of a reaches its quota in 55m 0s."}
      - {eval_time: 29m, alertname: EtcdDatabaseFillingUp, exp_alerts: []}

  - name: one prefix fills up slowly, and another between two scrapes
    interval: 1m
    input_series:
      - {series: 'quorate_limit_bytes{job="etcd", instance="a", prefix="/slow/"}', values: 100x40}
      - {series: 'quorate_limit_used_bytes{job="etcd", instance="a", prefix="/slow/"}', values: 79x9 85x9 90x9 10x10}
      - {series: 'quorate_limit_refused_age_seconds{job="etcd", instance="a", prefix="/slow/"}', values: _x20 10+60x20}
      - {series: 'quorate_limit_refused_age_seconds{job="etcd", instance="a", prefix="/sudden/"}', values: _x30 10+60x10}
      # This prefix was refused long ago, and one scrape fails.
      - {series: 'quorate_limit_refused_age_seconds{job="etcd", instance="b", prefix="/old/"}', values: 900+60x13 stale 1800+60x25}
    alert_rule_test:
      - {eval_time: 10m, alertname: EtcdPrefixNearLimit, exp_alerts: []}
      - eval_time: 11m
        alertname: EtcdPrefixNearLimit
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, prefix: /slow/}
            exp_annotations: {summary: "The prefix /slow/ is at 85% of its limit. From 90 %, new keys are refused."}
      - {eval_time: 30m, alertname: EtcdPrefixNearLimit, exp_alerts: []}
      - {eval_time: 19m, alertname: EtcdPrefixRefusesWrites, exp_alerts: []}
      - eval_time: 20m
        alertname: EtcdPrefixRefusesWrites
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, prefix: /slow/}
            exp_annotations: {summary: "Writes to the prefix /slow/ are refused because of its limit."}
      - eval_time: 31m
        alertname: EtcdPrefixRefusesWrites
        exp_alerts:
          - exp_labels: {severity: warning, job: etcd, prefix: /sudden/}
            exp_annotations: {summary: "Writes to the prefix /sudden/ are refused because of its limit."}
      - {eval_time: 40m, alertname: EtcdPrefixRefusesWrites, exp_alerts: []}
