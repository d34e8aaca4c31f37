//! The checks, on surveys that are built by hand.

mod backups;
mod evidence;
mod sides;

use messages::members::MemberNote;
use terminal::Palette;
use units::MemberId;

use super::*;
use crate::{
    collect::add_notes,
    examples::*,
    report::Severity::{self, Critical, Warning},
    survey::{Handshake, Member, PortState, Presented, Silence},
};

const LACKS_3: &str = "etcd_network_active_peers{Remote=\"1\"} 1\n\
                      etcd_network_active_peers{Remote=\"4\"} 1\netcd_network_active_peers{Remote=\"5\"} 1\n\
                      etcd_network_active_peers{Remote=\"2\"} 1\netcd_network_active_peers{Remote=\"3\"} 0";
const NOSPACE: &str = "memberID:2  alarm:NOSPACE";

/// Compares the findings, and returns the report's text.
#[track_caller]
fn expect(survey: &Survey, findings: &[(&str, Severity)]) -> String {
    let report = diagnose(survey, &Shell::default());
    let text = crate::print::text(&report, Palette::default());
    let found: Vec<_> = report.findings.iter().map(|finding| (finding.id, finding.severity)).collect();
    assert_eq!(found, findings, "{text}");
    text
}

#[track_caller]
fn has(text: &str, part: &str) {
    assert!(text.contains(part), "{part}\n{text}");
}

/// A histogram with `fast` samples up to 1 ms, and `slow` ones between `floor` and twice that.
fn histogram(name: &str, labels: &str, floor: f64, [fast, slow]: [u32; 2]) -> String {
    let buckets = [(0.001, fast), (floor, fast), (floor * 2.0, fast + slow), (f64::INFINITY, fast + slow)];
    buckets.map(|(bound, count)| format!("{name}_bucket{{{labels}le=\"{bound}\"}} {count}\n")).concat()
}

#[test]
fn a_prefix_is_judged_by_its_recent_refusals_too() {
    let with_age = |seconds: u32| {
        let mut survey = cluster(3);
        let values =
            [("bytes", 4000), ("used_bytes", 3000), ("refusals_total", 7), ("refused_age_seconds", seconds)];
        let lines = values.map(|(name, value)| format!("quorate_limit_{name}{{prefix=\"/a/\"}} {value}"));
        set_metrics(&mut survey, &[2], &lines.join("\n"));
        survey
    };
    has(&expect(&with_age(20), &[("limit-reached", Warning)]), "75 % of its limit");
    expect(&with_age(300), &[]);
}

#[test]
fn only_an_even_size_is_a_finding() {
    [1, 3, 5].into_iter().for_each(|size| _ = expect(&cluster(size), &[]));
    expect(&cluster(2), &[("even-voters", Warning)]);
    expect(&Survey::default(), &[("no-answer", Critical)]);
}

#[test]
fn a_learner_does_not_hide_an_even_size() {
    let mut survey = cluster(3);
    survey.members[2].is_learner = true;
    silence(&mut survey, 3);
    set_metrics(&mut survey, &[1, 2], LACKS_3);

    let text = expect(&survey, &[("learner-down", Warning), ("even-voters", Warning)]);
    has(&text, "until the learner m3 is promoted");
    assert!(!text.contains("add a member"), "{text}");

    survey.members[2].note = Some("replaces m4".into());
    expect(&survey, &[("even-voters", Warning)]);
}

#[test]
fn no_restore_is_offered_beside_a_port_that_rejects_the_doctor() {
    for (port, is_offered) in
        [(PortState::Unreached, true), (PortState::Hanging, true), (PortState::Rejecting, false)]
    {
        let endpoint =
            |port| Member { silence: Some(Silence { port, ..Silence::default() }), ..Member::default() };
        let survey =
            Survey { silent: [PortState::Unreached, port].map(endpoint).into(), ..Survey::default() };

        let text = expect(&survey, &[("no-answer", Critical)]);
        assert_eq!(text.contains("other members may be healthy"), is_offered, "{text}");
        assert_eq!(text.contains("quorate restore"), is_offered, "{text}");
    }
}

#[test]
fn a_returning_member_is_not_taken_for_a_hanging_one() {
    let mut survey = cluster(3);
    silence(&mut survey, 3);
    survey.members[2].silence.as_mut().unwrap().port = PortState::Hanging;
    let metrics = |count| {
        format!(
            "quorate_member_returning_entries{{member_id=\"3\",step=\"receives_snapshot\"}} 7000\n\
         quorate_member_snapshots_in_a_row{{member_id=\"3\"}} {count}"
        )
    };

    set_metrics(&mut survey, &[1], &metrics(2));
    has(&expect(&survey, &[("member-returning", Warning)]), "m3 receives a snapshot; it lacks 7,000 entries");

    set_metrics(&mut survey, &[1], &metrics(3));
    let text = expect(&survey, &[("snapshots-repeat", Warning), ("member-returning", Warning)]);
    has(&text, "m1 has begun 3 snapshots for m3");
}

#[test]
fn a_go_leaders_failed_snapshots_count_only_between_the_readings() {
    let mut survey = cluster(3);
    let failures = |count| format!("etcd_network_snapshot_send_failures{{To=\"3\"}} {count}");
    set_metrics(&mut survey, &[1], &failures(10));
    expect(&survey, &[]);

    let first = answer(&mut survey, 1).first.clone();
    set_metrics(&mut survey, &[1], &failures(14));
    answer(&mut survey, 1).first = first;
    has(&expect(&survey, &[("snapshots-repeat", Warning)]), "m1 has begun 4 snapshots for m3");
}

#[test]
fn a_member_with_all_entries_is_returning_until_it_answers() {
    let mut survey = cluster(3);
    set_metrics(
        &mut survey,
        &[1],
        r#"quorate_member_returning_entries{member_id="3",step="after_snapshot"} 0"#,
    );
    expect(&survey, &[]);

    silence(&mut survey, 3);
    survey.members[2].silence.as_mut().unwrap().port = PortState::Hanging;
    has(&expect(&survey, &[("member-returning", Warning)]), "m3 installs a snapshot");
}

#[test]
fn a_silent_member_is_down_only_if_its_peers_agree() {
    let mut survey = cluster(3);
    silence(&mut survey, 3);
    has(&expect(&survey, &[]), "not checked: member (m3): refused; its peers are connected to it");
    survey.members[2].silence.as_mut().unwrap().port = PortState::Hanging;
    expect(&survey, &[("member-hangs", Warning)]);
    set_metrics(&mut survey, &[1, 2], LACKS_3);
    has(&expect(&survey, &[("member-down", Critical)]), "Restart m3.");
    set_metrics(
        &mut survey,
        &[1, 2],
        &format!("{LACKS_3}\nquorate_member_repairing{{member_id=\"3\",step=\"x\"}} 1"),
    );
    expect(&survey, &[("member-repairing", Warning)]);

    let mut survey = cluster(5);
    silence(&mut survey, 3);
    set_metrics(&mut survey, &[1, 2, 4, 5], LACKS_3);
    has(&expect(&survey, &[("member-down", Warning)]), "1 more may fail");
}

#[test]
fn an_empty_start_is_advised_if_the_cluster_replaces_the_member() {
    for (note, is_replaceable, advice) in [
        ("leaving, reserved until it is removed; unreachable for 9s", true, "start an empty host"),
        ("unreachable for 9s", false, "replace it"),
    ] {
        let mut survey = cluster(3);
        silence(&mut survey, 3);
        set_metrics(&mut survey, &[1, 2], LACKS_3);
        let note =
            MemberNote { id: Some(MemberId(3)), note: note.into(), is_replaceable, ..MemberNote::default() };
        add_notes(&mut survey, vec![note]);
        has(&expect(&survey, &[("member-down", Critical)]), advice);
    }
}

#[test]
fn a_missing_leader_is_explained() {
    let mut survey = cluster(3);
    set_status(&mut survey, &[3], |status| status.leader = 0);
    expect(&survey, &[("member-cut-off", Critical)]);
    set_status(&mut survey, &[1, 2], |status| status.leader = 0);
    expect(&survey, &[("no-leader", Critical)]);
    [2, 3].into_iter().for_each(|id| silence(&mut survey, id));
    set_metrics(&mut survey, &[1], "etcd_network_active_peers{Remote=\"2\"} 0");
    let text = expect(&survey, &[("quorum-lost", Critical)]);
    has(&text, "quorate restore --data-dir DIR --from SOURCE\n");
    has(&text, "quorate restore --data-dir DIR\n");
}

#[test]
fn a_leader_without_a_majority_has_lost_the_quorum() {
    let mut survey = cluster(3);
    [2, 3].into_iter().for_each(|id| silence(&mut survey, id));
    set_metrics(&mut survey, &[1], "etcd_network_active_peers{Remote=\"2\"} 0");
    expect(&survey, &[("quorum-lost", Critical)]);
}

#[test]
fn an_election_that_ends_between_the_readings_is_no_finding() {
    let mut survey = cluster(3);
    (1..=3).for_each(|id| answer(&mut survey, id).first.status.as_mut().unwrap().leader = 0);
    expect(&survey, &[]);
}

#[test]
fn the_odd_hash_comes_before_its_alarm() {
    let mut survey = cluster(3);
    set_status(&mut survey, &[1, 2, 3], |status| status.errors = vec!["memberID:1 alarm:CORRUPT ".into()]);
    has(&expect(&survey, &[("alarm-corrupt", Critical)]), "same hash now\n    $ etcdctl alarm disarm");
    answer(&mut survey, 3).hash.as_mut().unwrap().value = 6;
    let both = [("hash-mismatch", Critical), ("alarm-corrupt", Critical)];
    has(
        &expect(&survey, &both),
        "member replace 3 --peer-urls http://localhost:23 --endpoints localhost:1,localhost:2\n",
    );
    answer(&mut survey, 2).hash.as_mut().unwrap().value = 7;
    has(&expect(&survey, &both), "No majority agrees");
}

#[test]
fn hashes_of_other_revisions_are_not_compared() {
    let mut survey = cluster(3);
    let hash = answer(&mut survey, 1).hash.as_mut().unwrap();
    hash.value = 6;
    hash.compact_revision = 50;
    has(&expect(&survey, &[]), "not checked: hashes (m1)");
    (1..=3).for_each(|id| answer(&mut survey, id).hash = Err("too large".into()));
    set_metrics(&mut survey, &[2], "quorate_hash_mismatch_peers 2");
    expect(&survey, &[("hash-mismatch", Critical)]);
}

#[test]
fn a_learner_is_defragmented_in_its_real_directory() {
    let mut survey = Survey { local_data_dir: Some("/var/lib/etcd".into()), ..cluster(2) };
    survey.members[1].is_learner = true;
    set_status(&mut survey, &[2], |status| status.db_size = 999_000);
    let text = expect(&survey, &[("quota-near", Critical), ("learner-waiting", Warning)]);
    has(&text, "etcdutl defrag --data-dir /var/lib/etcd`");
}

#[test]
fn the_remedy_for_a_full_database_depends_on_its_content() {
    let mut survey = cluster(1);
    set_status(&mut survey, &[1], |status| {
        status.db_size = 999_000;
        status.errors = vec![NOSPACE.into()];
    });
    let alarm = [("alarm-nospace", Critical)];
    has(&expect(&survey, &alarm), "1.0 MB\n    $ etcdctl defrag");
    set_status(&mut survey, &[1], |status| status.db_size_in_use = 990_000);
    has(
        &expect(&survey, &alarm),
        "Restart m1 with --quota-backend-bytes=2000000\n    Then: etcdctl alarm disarm",
    );
    set_metrics(&mut survey, &[1], "etcd_debugging_mvcc_keys_total 1");
    has(&expect(&survey, &[alarm[0], ("no-compaction", Warning)]), "use: etcdctl compaction --physical 100 ");
}

#[test]
fn growth_is_a_finding_only_in_the_upper_half() {
    let mut survey = cluster(1);
    let grow = |survey: &mut Survey, bytes| {
        set_status(survey, &[1], |status| status.db_size = bytes);
        answer(survey, 1).first.status.as_mut().unwrap().db_size -= 1000;
    };
    grow(&mut survey, 400_000);
    expect(&survey, &[]);
    grow(&mut survey, 700_000);
    has(&expect(&survey, &[("quota-soon", Warning)]), "full in 5 minutes");
    set_metrics(&mut survey, &[1], "quorate_db_full_in_seconds 36000");
    expect(&survey, &[]);
    grow(&mut survey, 850_000);
    has(&expect(&survey, &[("quota-near", Warning)]), "full in 10 hours");
}

#[test]
fn a_low_quota_comes_before_its_alarm() {
    let mut survey = cluster(3);
    set_status(&mut survey, &[2], |status| status.db_size_quota = 2000);
    set_status(&mut survey, &[1, 2, 3], |status| status.db_size_in_use = 0);
    has(&expect(&survey, &[("unequal-quotas", Warning)]), "Restart m2 with --quota-backend-bytes=1000000\n");
    set_status(&mut survey, &[1, 2, 3], |status| status.errors = vec![NOSPACE.into()]);
    expect(&survey, &[("unequal-quotas", Critical), ("alarm-nospace", Critical)]);
}

#[test]
fn history_may_grow_for_a_day() {
    let mut survey = cluster(1);
    set_status(&mut survey, &[1], |status| status.header.as_mut().unwrap().revision = 50_000);
    expect(&survey, &[]);
    let compacted =
        |last: i64| format!("process_start_time_seconds 1\netcd_debugging_mvcc_db_compaction_last {last}");
    set_metrics(&mut survey, &[1], &compacted(NOW - 80_000));
    expect(&survey, &[]);
    set_metrics(&mut survey, &[1], &compacted(0));
    expect(&survey, &[("no-compaction", Warning)]);
    set_flags(&mut survey, &[1], "--auto-compaction-retention=720h");
    expect(&survey, &[]);
}

#[test]
fn a_disk_is_full_by_its_share_and_its_bytes() {
    for (free, size, findings) in
        [(4e6, 1e8, &[("disk-full", Critical)][..]), (9e6, 1e8, &[("disk-full", Warning)]), (4e10, 1e12, &[])]
    {
        let mut survey = cluster(1);
        let lines = format!(
            "quorate_disk_free_bytes{{disk=\"wal\"}} {free}\nquorate_disk_size_bytes{{disk=\"wal\"}} {size}"
        );
        set_metrics(&mut survey, &[1], &lines);
        assert!(!expect(&survey, findings).contains("not checked: disk"));
    }
}

#[test]
fn a_few_slow_samples_are_no_finding() {
    let mut survey = cluster(3);
    let syncs = |counts| histogram("etcd_disk_wal_fsync_duration_seconds", "", 0.512, counts);
    for counts in [[0, 9], [5000, 20]] {
        set_metrics(&mut survey, &[1], &syncs(counts));
        expect(&survey, &[]);
    }
    // The samples between the readings count by themselves.
    answer(&mut survey, 1).first.metrics = Ok(client::metrics::Metrics::parse(&syncs([4990, 5])));
    has(&expect(&survey, &[("slow-sync", Warning)]), "$ etcdctl move-leader 2 --endpoints localhost:1\n");

    let trips = |to: u64, counts| {
        histogram("etcd_network_peer_round_trip_time_seconds", &format!("To=\"{to}\","), 0.1024, counts)
    };
    set_metrics(&mut survey, &[2], &trips(1, [0, 9]));
    set_metrics(&mut survey, &[1], &trips(2, [0, 2]));
    expect(&survey, &[]);
    set_metrics(&mut survey, &[1], &trips(2, [1, 5]));
    has(
        &expect(&survey, &[("slow-peer", Warning)]),
        "m2, m3, m1 one at a time with --heartbeat-interval=250 --election-timeout=2500",
    );
    set_flags(&mut survey, &[1, 2], "--heartbeat-interval 250");
    expect(&survey, &[]);
}

#[test]
fn lag_is_measured_against_the_earlier_reading() {
    let mut survey = cluster(3);
    answer(&mut survey, 1).last.status.as_mut().unwrap().raft_index += 50_000;
    expect(&survey, &[]);
    set_status(&mut survey, &[2], |status| status.raft_applied_index -= 2000);
    has(&expect(&survey, &[("lag", Warning)]), "m2 is 2,000 entries behind, and applies none");
    silence(&mut survey, 2);
    change(&mut survey, &[1], |reading| reading.variables.as_mut().unwrap().backlogs = vec![(2, 6000)]);
    has(&expect(&survey, &[("lag", Warning)]), "m2 is 6,000 entries behind\n");
}

#[test]
fn changes_of_leader_are_weighed_against_the_uptime() {
    let mut survey = cluster(3);
    for (lines, findings) in
        [("4", &[][..]), ("5", &[("leader-changes", Warning)]), ("50\nprocess_start_time_seconds 1", &[])]
    {
        set_metrics(&mut survey, &[2], &format!("etcd_server_leader_changes_seen_total {lines}"));
        assert_eq!(expect(&survey, &[]).contains("note leader-changes"), !findings.is_empty());
        answer(&mut survey, 2).first = answer(&mut survey, 1).first.clone();
        expect(&survey, findings);
    }
}

#[test]
fn a_learner_is_left_alone_while_it_catches_up_or_is_managed() {
    let mut survey = cluster(4);
    survey.members[2].is_learner = true;
    has(
        &expect(&survey, &[("learner-waiting", Warning)]),
        "member promote 3 --endpoints localhost:1,localhost:2,localhost:4\n",
    );
    set_status(&mut survey, &[3], |status| status.raft_applied_index -= 10);
    expect(&survey, &[]);
    silence(&mut survey, 3);
    set_metrics(&mut survey, &[1, 2, 4], LACKS_3);
    expect(&survey, &[("learner-down", Warning)]);
    survey.members[2].note = Some("replaces m4".into());
    expect(&survey, &[]);
}

fn handshake(days: i64, demands_certificate: bool) -> Vec<Handshake> {
    let outcome = Ok(Presented {
        at: NOW,
        chain: tls::Summary {
            validity: 0..=NOW + days * 86_400,
            issuer: tls::Issuer::default(),
            host_error: None,
        },
        demands_certificate,
    });
    vec![Handshake { url: "https://h:1".into(), is_peer: false, outcome }]
}

#[test]
fn an_expired_certificate_comes_before_the_silence_that_it_causes() {
    let mut survey = cluster(1);
    survey.members[0].handshakes = handshake(20, true);
    expect(&survey, &[("certificate-expiry", Warning)]);
    survey.members[0].handshakes = handshake(-1, true);
    silence(&mut survey, 1);
    expect(&survey, &[("certificate-expiry", Critical), ("no-answer", Critical)]);
}

#[test]
fn a_lost_quorum_comes_before_a_certificate_that_cannot_have_caused_it() {
    for (file, days) in [("client:app", -1), ("tls.crt", 2)] {
        let mut survey = cluster(3);
        let label = format!("{{file=\"{file}\"}}");
        let text =
            format!("quorate_certificate_days_left{label} {days}\nquorate_certificate_percent_left{label} 0");
        [2, 3].into_iter().for_each(|id| silence(&mut survey, id));
        set_metrics(&mut survey, &[1], &format!("{text}\netcd_network_active_peers{{Remote=\"2\"}} 0"));
        let report = diagnose(&survey, &Shell::default());
        let ids: Vec<&str> = report.findings.iter().map(|finding| finding.id).collect();
        assert!(ids[0] == "quorum-lost" && ids.contains(&"certificate-expiry"), "{ids:?}");
    }
}

#[test]
fn a_short_certificate_is_critical_only_late_in_its_life() {
    for (percent, severity) in [(49, Warning), (24, Critical)] {
        let mut survey = cluster(1);
        let label = "{file=\"client:app\"}";
        let text = format!(
            "quorate_certificate_days_left{label} 0\nquorate_certificate_percent_left{label} {percent}"
        );
        set_metrics(&mut survey, &[1], &text);
        has(&expect(&survey, &[("certificate-expiry", severity)]), "the user app at m1 expires within 1 day");
    }
}

#[test]
fn a_certificate_is_accepted_only_until_its_renewal_is_overdue() {
    for (days, percent, worst) in
        [(0, 25, None), (0, 24, Some(Critical)), (20, 1, Some(Warning)), (-1, -1, Some(Critical))]
    {
        let mut survey = cluster(1);
        let label = "{file=\"tls.crt\"}";
        let text = format!(
            "quorate_certificate_days_left{label} {days}\nquorate_certificate_percent_left{label} {percent}"
        );
        set_metrics(&mut survey, &[1], &text);
        let mut report = diagnose(&survey, &Shell::default());
        report.accept(&["certificate-expiry".into()]);
        assert_eq!(report.worst(), worst, "{text}");
    }
}

#[test]
fn a_port_is_open_if_nothing_guards_it() {
    for (urls, demands_certificate, needs_user, is_open) in [
        ("http://127.0.0.2:1,http://[::1]:1,unix://a:1,http://localhost:1", false, false, false),
        ("http://0.0.0.0:1", false, true, false),
        ("https://10.0.0.1:1", true, false, false),
        ("https://10.0.0.1:1", false, false, true),
        ("https://10.0.0.1:1,http://[::]:2", true, false, true),
    ] {
        let mut survey = Survey { needs_user: Some(needs_user), ..cluster(1) };
        survey.members[0].handshakes = handshake(99, demands_certificate);
        set_flags(&mut survey, &[1], &format!("--listen-client-urls {urls}"));
        expect(&survey, &[("open-client-port", Warning)][..is_open.into()]);
    }
    let mut survey = Survey { needs_user: Some(true), ..cluster(1) };
    survey.members[0].peer_urls = vec!["http://host:2380".into()];
    expect(&survey, &[("open-peer-port", Warning)]);
}

#[test]
fn a_server_cannot_steer_the_terminal_or_the_shell() {
    let mut survey = cluster(3);
    silence(&mut survey, 3);
    set_metrics(&mut survey, &[1, 2], LACKS_3);
    let member = &mut survey.members[2];
    member.name = format!("\x1b[2J\n{}", "x".repeat(1 << 20));
    member.note = Some("\x1b]0;\n    $ reboot".into());
    member.peer_urls = vec!["http://a;reboot".into()];
    let text = expect(&survey, &[("member-down", Critical)]);
    assert!(text.len() < 4000 && !text.contains('\x1b') && !text.contains("\n    $"), "{text}");
    has(&text, "--peer-urls 'http://a;reboot'");
}

#[test]
fn a_learner_that_is_cut_off_is_not_promoted() {
    let mut survey = cluster(2);
    survey.members[1].is_learner = true;
    set_status(&mut survey, &[2], |status| status.leader = 0);
    expect(&survey, &[("member-cut-off", Warning)]);
}

#[test]
fn no_voter_is_restarted_while_another_is_down() {
    let mut survey = cluster(3);
    silence(&mut survey, 3);
    set_metrics(&mut survey, &[1, 2], LACKS_3);
    set_status(&mut survey, &[1], |status| status.db_size_quota /= 2);
    let text = expect(&survey, &[("member-down", Critical), ("unequal-quotas", Warning)]);
    assert!(text.contains("Fix member-down first") && !text.contains("--quota-backend-bytes"), "{text}");
}

#[test]
fn no_alarm_is_disarmed_before_all_odd_members_are_stopped() {
    let mut survey = cluster(5);
    set_status(&mut survey, &[1], |status| {
        status.errors = vec![NOSPACE.into(), "memberID:4  alarm:CORRUPT".into()]
    });
    [4, 5].into_iter().for_each(|id| answer(&mut survey, id).hash.as_mut().unwrap().value = id as u32 * 9);
    let text = expect(
        &survey,
        &[("hash-mismatch", Critical), ("alarm-corrupt", Critical), ("alarm-nospace", Critical)],
    );
    assert_eq!(text.matches("alarm disarm").count(), 1, "a restore prints its own: {text}");
    assert!(
        !text.contains("$ etcdctl alarm disarm") && text.find("alarm disarm") > text.rfind("Stop m"),
        "{text}"
    );
    assert_eq!(text.matches("--endpoints localhost:1,localhost:2,localhost:3\n").count(), 3, "{text}");
}

#[test]
fn no_command_falls_back_on_the_default_endpoint() {
    let mut survey = cluster(2);
    survey.members[1].is_learner = true;
    silence(&mut survey, 1);
    set_status(&mut survey, &[2], |status| status.errors = vec![NOSPACE.into()]);
    let text = expect(&survey, &[("alarm-nospace", Critical)]);
    assert!(
        text.contains("With a voter of this cluster in --endpoints: etcdctl alarm disarm")
            && !text.contains("$ "),
        "{text}"
    );
}

#[test]
fn a_history_that_frees_little_is_kept() {
    let mut survey = cluster(1);
    set_status(&mut survey, &[1], |status| {
        status.db_size = 850_000;
        status.db_size_in_use = 850_000;
    });
    for (history, advice) in [(33, "A compaction would free little"), (400_000, "etcdctl compaction")] {
        let parts = format!(
            "quorate_db_part_bytes{{part=\"data\"}} 400000\nquorate_db_part_bytes{{part=\"history\"}} {history}"
        );
        set_metrics(&mut survey, &[1], &parts);
        has(&expect(&survey, &[("quota-near", Warning)]), advice);
    }
}

#[test]
fn dropped_audit_lines_are_a_warning() {
    let mut survey = cluster(3);
    set_metrics(&mut survey, &[2], "quorate_audit_lines_dropped_total 29");
    has(&expect(&survey, &[("audit-gaps", Warning)]), "m2 lacks 29 lines");
}

#[test]
fn each_stage_of_a_rotation_is_named() {
    let survey = |files: [&str; 3]| {
        let mut survey = cluster(3);
        for (id, file) in (1..).zip(files) {
            let line = |(at, name)| {
                format!("quorate_secret_signs{{fingerprint=\"{name}\"}} {}\n", u8::from(at == 0))
            };
            let clients = "quorate_secret_client_connections{fingerprint=\"a\"} 2";
            set_metrics(&mut survey, &[id], &(file.char_indices().map(line).collect::<String>() + clients));
        }
        survey
    };
    has(&expect(&survey(["a", "a", "a"]), &[]), "every member signs with a, and trusts no other");
    assert!(!expect(&survey(["a", "a", ""]), &[]).contains("every member signs"));
    for (files, part) in [
        (["ab", "a", "a"], "Finish adding"),
        (["ab", "ab", ""], "check the files of m3"),
        (["ab", "ba", "ab"], "m2 signs with b and also trusts a"),
        (["ba", "ba", "ba"], "client connections: 6 with a, 0 with b"),
    ] {
        has(&expect(&survey(files), &[("secret-rotation", Warning)]), part);
    }
    expect(&survey(["ba", "a", "ab"]), &[("secret-mismatch", Critical)]);
}
