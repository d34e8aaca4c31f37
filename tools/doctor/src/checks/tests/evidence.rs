//! No report is green without proof, and a cause that was seen replaces the general advice.

use client::{Error, EtcdError, metrics::Metrics};

use super::*;
use crate::survey::{CallError, Position};

fn fail(survey: &mut Survey, ids: &[usize], error: &Error) {
    ids.iter().for_each(|id| answer(survey, *id).passage = Some(Err(CallError(error.clone()))));
}

#[test]
fn a_green_report_shows_its_evidence() {
    let text = expect(&cluster(3), &[]);
    [
        "m1      leader  go 3.7.5  localhost:1",
        "through the raft log on m1, m2, m3",
        "the same keys",
        "are consistent with their applied",
    ]
    .iter()
    .for_each(|part| has(&text, part));
}

#[test]
fn a_request_must_go_through_the_log() {
    let mut survey = cluster(3);
    fail(&mut survey, &[3], &Error::of(EtcdError::InvalidToken));
    has(&expect(&survey, &[("token-refused", Warning)]), "m3 refuses");
    fail(&mut survey, &[3], &Error::of(EtcdError::OldAuthRevision));
    expect(&survey, &[("writes-unknown", Warning)]);
    fail(&mut survey, &[3], &Error::DeadlineExceeded);
    has(&expect(&survey, &[("member-stalled", Critical)]), "m3 answers, but");
    fail(&mut survey, &[1, 2], &Error::DeadlineExceeded);
    expect(&survey, &[("writes-fail", Critical)]);
    fail(&mut survey, &[1, 2, 3], &Error::of(EtcdError::InvalidToken));
    expect(&survey, &[("writes-unknown", Warning)]);
}

#[test]
fn a_disk_hangs_only_if_its_member_hears_its_peers() {
    let counters = |bytes| {
        format!(
            "etcd_disk_wal_fsync_duration_seconds_count 7\netcd_network_peer_received_bytes_total{{From=\"1\"}} {bytes}"
        )
    };
    let mut survey = cluster(3);
    fail(&mut survey, &[3], &Error::DeadlineExceeded);
    set_metrics(&mut survey, &[3], &counters(9));
    expect(&survey, &[("member-stalled", Critical)]);
    answer(&mut survey, 3).first.metrics = Ok(Metrics::parse(&counters(1)));
    has(&expect(&survey, &[("disk-hung", Critical), ("member-stalled", Critical)]), "Fix disk-hung first");

    let refusing = format!("{}\nquorate_refusing_clients{{reason=\"data-differs\"}} 1", counters(9));
    answer(&mut survey, 3).last.metrics = Ok(Metrics::parse(&refusing));
    has(&expect(&survey, &[("member-refusing", Critical)]), "m3 refuses clients, because its data differs");
}

#[test]
fn a_silent_member_needs_a_witness() {
    let mut survey = cluster(3);
    silence(&mut survey, 3);
    set_metrics(&mut survey, &[1], "etcd_network_peer_received_bytes_total{From=\"3\"} 9");
    expect(&survey, &[("member-down", Critical)]);
    change(&mut survey, &[1, 2], |reading| reading.metrics = Err("only gRPC".into()));
    survey.members.iter_mut().for_each(|member| member.accepts_peers = Some(false));
    expect(&survey, &[("member-unknown", Warning)]);
    survey.members[..2].iter_mut().for_each(|member| member.accepts_peers = Some(true));
    expect(&survey, &[("member-down", Critical)]);
}

#[test]
fn revisions_differ_only_if_no_entries_explain_it() {
    for (revision, indexes, differs) in [
        (99, 9000..=9000, true),
        (105, 9000..=9005, false),
        (106, 9000..=9005, true),
        (99, 9001..=9009, true),
        (99, 8999..=9009, false),
    ] {
        let mut survey = cluster(3);
        answer(&mut survey, 3).position = Some(Position { revision, indexes });
        let text = expect(&survey, &[("revision-mismatch", Critical)][..differs.into()]);
        assert_eq!(text.contains("Stop m3"), differs, "{text}");
        assert!(!text.contains("$ "), "{text}");
    }
    let mut survey = cluster(3);
    answer(&mut survey, 3).position = Some(Position { revision: 1, indexes: 5..=5 });
    has(
        &expect(&survey, &[("other-cluster", Critical)]),
        "m3 has this cluster's ID, but its log has diverged",
    );
}

#[test]
fn a_peer_tells_why_it_cannot_connect() {
    for (cause, id) in [("tls", "peer-certificate"), ("other-cluster", "other-cluster")] {
        let mut survey = cluster(3);
        silence(&mut survey, 3);
        set_metrics(
            &mut survey,
            &[1, 2],
            &format!(
                "{LACKS_3}\nquorate_peer_dial_fault{{cause=\"{cause}\",detail=\"abc\",member_id=\"3\"}} 1"
            ),
        );
        let text = expect(&survey, &[(id, Critical), ("member-down", Critical)]);
        assert!(text.contains("abc") && !text.contains("Start m3"), "{text}");
    }
}

#[test]
fn the_old_side_of_a_split_brain_does_not_advise_stopping_the_restored_member() {
    let fault = "quorate_peer_dial_fault{cause=\"other-cluster\",detail=\"abc\",member_id=\"3\"} 1";
    let mut survey = cluster(3);
    silence(&mut survey, 3);
    set_metrics(&mut survey, &[1, 2], &format!("{LACKS_3}\n{fault}\nquorate_rival_clusters 1"));
    let text = expect(
        &survey,
        &[("rival-cluster", Critical), ("other-cluster", Critical), ("member-down", Critical)],
    );
    assert!(text.contains("Leave it running") && !text.contains("Stop it"), "{text}");
}

#[test]
fn a_members_own_check_of_its_files_is_reported_while_all_links_work() {
    let refused = "quorate_peer_certificate_refused{detail=\"as a client: abc\"} 1";
    let mut survey = cluster(3);
    set_metrics(&mut survey, &[2], refused);
    has(&expect(&survey, &[("peer-certificate-unfit", Warning)]), "peer certificate of m2 as a client: abc");

    set_metrics(&mut survey, &[2], "quorate_certificate_file_unusable 1");
    expect(&survey, &[("certificate-file", Warning)]);

    let mut alone = cluster(1);
    set_metrics(&mut alone, &[1], refused);
    expect(&alone, &[]);
}

#[test]
fn an_old_flag_is_no_stale_url_while_the_listed_one_works() {
    let mut survey = cluster(3);
    set_flags(&mut survey, &[3], "--initial-advertise-peer-urls http://localhost:99");
    survey.members.iter_mut().for_each(|member| member.accepts_peers = Some(true));
    expect(&survey, &[]);
    survey.members[2].accepts_peers = Some(false);
    has(&expect(&survey, &[("stale-peer-url", Critical)]), "member update 3 --peer-urls http://localhost:99");
}

#[test]
fn two_followers_need_their_link() {
    let mut survey = cluster(3);
    set_metrics(&mut survey, &[2], LACKS_3);
    expect(&survey, &[]);
    set_metrics(&mut survey, &[3], "etcd_network_active_peers{Remote=\"1\"} 1");
    has(&expect(&survey, &[("link-down", Warning)]), "m2 and m3");
}

#[test]
fn a_past_repair_is_a_note_and_few_descriptors_are_a_finding() {
    let mut survey = cluster(1);
    set_metrics(&mut survey, &[1], &format!("quorate_last_repair_timestamp_seconds {}", NOW - 3 * 86_400));
    has(&expect(&survey, &[]), "note repaired: m1 repaired corrupted data 3 days ago");
    set_metrics(&mut survey, &[1], "process_open_fds 860\nprocess_max_fds 1024");
    expect(&survey, &[("descriptors", Critical)]);
}

#[test]
fn waits_for_memory_are_a_finding_once_they_reach_other_clients_than_the_slow() {
    let waiting = |work: &str, seconds: u32| {
        let mut survey = cluster(1);
        set_metrics(
            &mut survey,
            &[1],
            &format!("quorate_client_memory_waiting_seconds{{work=\"{work}\"}} {seconds}"),
        );
        survey
    };
    has(&expect(&waiting("slow-clients", 60), &[]), "note memory-waits: slow clients have been waiting");
    expect(&waiting("lists", 4), &[]);
    has(
        &expect(&waiting("lists", 5), &[("memory-waits", Warning)]),
        "lists have been waiting for memory on m1",
    );
    let mut survey = cluster(1);
    set_metrics(&mut survey, &[1], "quorate_client_memory_evictions_total 3");
    has(&expect(&survey, &[]), "note memory-evictions: m1 has closed connections");
}

#[test]
fn refused_watchers_link_to_their_share() {
    let mut survey = cluster(1);
    set_metrics(&mut survey, &[1], "quorate_client_memory_refused_watchers_total 3");
    let report = expect(&survey, &[]);
    has(&report, "note watchers-refused: m1 has refused watchers");
    has(&report, "docs/tuning.md#what-a-client-can-hold");
}

#[test]
fn each_kind_of_refusal_has_its_own_finding() {
    for (verb, things) in
        [("refused", "connections"), ("refused", "streams"), ("refused", "leases"), ("ended", "tokens")]
    {
        let mut survey = cluster(1);
        set_metrics(&mut survey, &[1], &format!("quorate_client_memory_{verb}_{things}_total 3"));
        has(&expect(&survey, &[]), &format!("note {things}-{verb}: m1 has {verb} {things}"));
    }
}

#[test]
fn refused_leases_name_their_heaviest_holder() {
    use messages::top::{ClientName, Held, Holder};

    let mut survey = cluster(1);
    set_metrics(&mut survey, &[1], "quorate_client_memory_refused_leases_total 3");
    let holders = [("blog", 9000, 2), ("shop", 0, 19_000)].map(|(user, watchers, leases)| Holder {
        client: ClientName::new(Some(user), None),
        held: Held { watchers, leases, ..Held::default() },
    });
    survey.members[0].clients = Some(messages::top::Report { holders: holders.into(), ..Default::default() });
    has(
        &expect(&survey, &[]),
        "without keys for lack of memory (3 since its start); the user shop has the most now, 19,000",
    );
}

#[test]
fn a_port_in_a_variable_is_found_or_named_as_unchecked() {
    let mut survey = cluster(1);
    has(&expect(&survey, &[]), "not checked: ports (m1)");

    let flags = [("listen-client-urls", "http://10.0.0.1:1"), ("listen-peer-urls", "http://localhost:2")];
    let flags = flags.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    survey.members[0].settings = Some(messages::settings::Settings { flags, ..Default::default() });
    assert!(!expect(&survey, &[("open-client-port", Warning)]).contains("not checked: ports"));
}

#[test]
fn a_certificate_that_keeps_the_doctor_out_is_a_finding() {
    let mut survey = cluster(3);
    survey.members.iter_mut().for_each(|member| member.handshakes = handshake(200, true));
    silence(&mut survey, 2);
    expect(&survey, &[]);

    survey.members[1].silence.as_mut().unwrap().port = PortState::Rejecting;
    has(&expect(&survey, &[("server-certificate", Warning)]), "m2 refuses the TLS handshake");

    survey.members[1].handshakes[0].outcome.as_mut().unwrap().chain.host_error = Some("abc".into());
    has(&expect(&survey, &[("server-certificate", Warning)]), "m2 is for another host: abc");

    survey.members[1].handshakes[0].outcome = Err(crate::survey::HandshakeError::Unsupported("abc".into()));
    has(&expect(&survey, &[("server-certificate", Warning)]), "m2 refuses the TLS handshake");
}
