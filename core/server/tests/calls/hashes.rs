//! The regular comparison of hashes.

use crate::hosts::{Hosts, like_go, url};
use call::{CallId, Event, Metadata};
use proto::{etcdserverpb as pb, method::Rpc};
use server::Config;
use units::Index;

const INTERVAL_S: u64 = 20;
const ODD: usize = 2;

fn checking(config: &mut Config) {
    config.upkeep.hash_check_ms = Some(INTERVAL_S * 1000);
}

/// Founds a cluster in which each host of `odd` has applied a value of its own.
fn diverged(names: &str, odd: &[usize], configure: impl Fn(&mut Config)) -> Hosts {
    let mut hosts = Hosts::found(names, configure);
    odd.iter().for_each(|host| hosts.all[*host].garbles_entries = true);
    hosts.put(0, "value?");
    hosts
}

fn differing(hosts: &Hosts) -> Vec<usize> {
    hosts.all.iter().map(|host| host.comparisons.last().expect("a round has ended").1).collect()
}

fn outvoted(hosts: &Hosts) -> Vec<usize> {
    (0..hosts.all.len()).filter(|host| hosts.all[*host].server.upkeep().is_outvoted()).collect()
}

/// Asserts that every member reports this many differing peers, keeps its data, and takes writes.
fn expect_only_alert(hosts: &mut Hosts, expected: &[usize]) {
    hosts.pass_seconds(3 * INTERVAL_S);
    assert_eq!(differing(hosts), expected);
    assert!(hosts.all.iter().all(|host| host.end.is_none() && host.member().state().alarms().is_empty()));
    hosts.put(0, "more");
}

#[test]
fn equal_members_compare_once_per_interval() {
    let mut hosts = Hosts::found("abc", checking);
    hosts.put(0, "value");
    hosts.pass_seconds(INTERVAL_S + 1);
    assert!(hosts.all.iter().all(|host| host.comparisons == [(2, 0)]));
}

/// A hash of 100 ms works for half of that time, and a member makes three for each of its rounds: 2 % of 7.5 s.
#[test]
fn slow_hashes_make_the_rounds_rarer() {
    let rounds = [false, true].map(|hashes_slowly| {
        let mut hosts = Hosts::found("abc", |config| config.upkeep.hash_check_ms = Some(1000));
        hosts.put(0, &"v".repeat(600_000));
        hosts.pass_seconds(1);
        hosts.all[0].hashes_slowly = hashes_slowly;
        hosts.pass_seconds(3);
        hosts.all[0].comparisons.clear();
        hosts.pass_seconds(16);
        hosts.all[0].comparisons.len()
    });
    assert!(rounds[0] >= 10, "{rounds:?}");
    assert_eq!(rounds[1], 2, "{rounds:?}");
}

#[test]
fn without_an_interval_nothing_is_compared() {
    let mut hosts = diverged("abc", &[ODD], |_| {});
    hosts.pass_seconds(3 * INTERVAL_S);
    assert!(hosts.all.iter().all(|host| host.comparisons.is_empty() && host.end.is_none()));
}

#[test]
fn the_odd_member_is_outvoted_after_the_second_mismatch() {
    for is_compacted in [false, true] {
        let mut hosts = diverged("abc", &[ODD], checking);
        if is_compacted {
            hosts.call(0, "Compact", &pb::CompactionRequest { revision: 2, physical: true });
        }
        hosts.until(|all| !all[ODD].comparisons.is_empty());
        assert!(outvoted(&hosts).is_empty());
        hosts.pass_seconds(3);
        assert_eq!(outvoted(&hosts), [ODD]);
        expect_only_alert(&mut hosts, &[1, 1, 2]);
    }
}

#[test]
fn a_member_that_has_missed_the_last_write_does_not_pass_for_lagging() {
    let mut hosts = Hosts::found("abc", checking);
    hosts.put(0, "value?");
    hosts.pass_seconds(1);
    hosts.all[ODD].garbles_entries = true;
    let compare = pb::Compare {
        key: "k".into(),
        target: pb::compare::CompareTarget::Value as i32,
        target_union: Some(pb::compare::TargetUnion::Value("value?".into())),
        ..Default::default()
    };
    let put = pb::request_op::Request::RequestPut(pb::PutRequest { key: "k".into(), ..Default::default() });
    let success = vec![pb::RequestOp { request: Some(put) }];
    hosts.call(0, "Txn", &pb::TxnRequest { compare: vec![compare], success, failure: Vec::new() });
    hosts.pass_seconds(INTERVAL_S + 5);
    assert_eq!([0, ODD].map(|host| hosts.all[host].member().state().revision()), [3, 2]);
    assert_eq!(outvoted(&hosts), [ODD]);
}

#[test]
fn without_a_majority_there_is_only_an_alert() {
    let mut hosts = diverged("abc", &[1, 2], checking);
    expect_only_alert(&mut hosts, &[2, 2, 2]);
    assert!(outvoted(&hosts).is_empty() && hosts.all.iter().all(|host| host.is_undecided));
}

#[test]
fn a_go_member_counts_towards_the_majority() {
    let mut hosts = diverged("abc", &[ODD], checking);
    hosts.all[1].interceptor = like_go;
    expect_only_alert(&mut hosts, &[1, 1, 2]);
    assert_eq!([0, ODD].map(|host| hosts.all[host].server.upkeep().is_outvoted()), [false, true]);
}

/// The garbled row stands for the rows that a slow compaction has yet to delete: it changes the hash, and no key has it.
#[test]
fn while_no_key_exists_only_members_that_have_compacted_can_outvote() {
    for are_go in [false, true] {
        let mut hosts = Hosts::found("abc", checking);
        hosts.put(0, "value");
        hosts.call(0, "Compact", &pb::CompactionRequest { revision: 2, physical: true });
        hosts.pass_seconds(1);
        if are_go {
            (0..ODD).for_each(|host| hosts.all[host].interceptor = like_go);
        }
        hosts.all[ODD].garbles_entries = true;
        hosts.put(0, "value?");
        hosts.call(0, "DeleteRange", &pb::DeleteRangeRequest { key: "k".into(), ..Default::default() });
        hosts.pass_seconds(INTERVAL_S + 5);
        assert_eq!(outvoted(&hosts).is_empty(), are_go);

        hosts.put(0, "value");
        hosts.pass_seconds(INTERVAL_S + 5);
        assert_eq!(outvoted(&hosts), [ODD]);
    }
}

#[test]
fn etcds_periodic_check_raises_an_alarm() {
    let mut hosts =
        diverged("abc", &[ODD], |config| config.upkeep.corruption_checks.periodic_ms = Some(5000));
    hosts.until(|all| !all[0].member().state().alarms().is_empty());
}

#[test]
fn an_outvoted_leader_hands_over_and_stays_outvoted_while_its_peers_are_silent() {
    let mut hosts = diverged("abc", &[ODD], checking);
    let id = hosts.all[ODD].member().settings().member_id;
    hosts.all[0].server.member_mut().transfer_leader(id);
    hosts.until(|all| all[ODD].member().consensus().is_leader());
    hosts.until(|all| !all[ODD].member().consensus().is_leader());
    assert_eq!(hosts.all[ODD].server.upkeep().handover().reason(), Some(upkeep::Reason::Outvoted));
    (0..ODD).for_each(|host| hosts.kill(host));
    hosts.pass_seconds(INTERVAL_S);
    assert_eq!(outvoted(&hosts), [ODD]);
}

#[test]
fn an_outvoted_leader_hands_over_even_if_that_is_switched_off() {
    let mut hosts = diverged("abc", &[ODD], |config| {
        checking(config);
        config.upkeep.keeps_leading = true;
    });
    let id = hosts.all[ODD].member().settings().member_id;
    hosts.all[0].server.member_mut().transfer_leader(id);
    hosts.until(|all| all[ODD].member().consensus().is_leader());
    hosts.until(|all| !all[ODD].member().consensus().is_leader());
}

/// Counts the calls that the odd member refuses or ends within a second.
fn refusals(hosts: &mut Hosts) -> usize {
    hosts.pass_seconds(1);
    let errors = std::mem::take(&mut hosts.all[ODD].errors);
    assert!(errors.iter().all(|error| error.contains("refuses clients")), "{errors:?}");
    errors.len()
}

#[test]
fn an_outvoted_member_refuses_clients_at_once() {
    let mut hosts = diverged("abc", &[ODD], checking);

    let read = pb::RangeRequest { key: "k".into(), serializable: true, ..Default::default() };
    hosts.call(ODD, "Range", &read);
    for (stream, rpc) in [(1, Rpc::Watch), (3, Rpc::LeaseKeepAlive)] {
        let id = CallId { connection: 2, stream };
        let open = Event::Open { id, method: rpc as usize, metadata: Metadata::default() };
        hosts.all[ODD].driver.client_events.push(open);
    }
    hosts.step();
    assert!(hosts.all[ODD].errors.is_empty());

    hosts.until(|all| all[ODD].server.upkeep().is_outvoted());
    assert_eq!(refusals(&mut hosts), 2, "the streams end");

    hosts.call(ODD, "Range", &read);
    hosts.call(ODD, "Put", &pb::PutRequest { key: "k".into(), ..Default::default() });
    assert_eq!(refusals(&mut hosts), 2);

    for name in ["Status", "HashKV", "Snapshot", "MemberList"] {
        hosts.call(ODD, name, &());
    }
    hosts.call(ODD, "Range", &pb::RangeRequest { revision: 2, ..read });
    assert_eq!(refusals(&mut hosts), 0, "the operator is served");

    hosts.put(0, "the same value for all");
    let revision = hosts.all[0].member().state().revision();
    hosts.call(0, "Compact", &pb::CompactionRequest { revision, physical: true });
    hosts.until(|all| all[ODD].server.api().refusal().is_none());
}

#[test]
fn a_compaction_at_revision_0_does_not_upset_the_comparison() {
    let mut hosts = Hosts::found("abc", checking);
    hosts.put(0, "value");
    for revision in [0, 2] {
        hosts.call(0, "Compact", &pb::CompactionRequest { revision, physical: true });
        hosts.pass_seconds(1);
    }
    hosts.pass_seconds(2 * INTERVAL_S);
    hosts.put(0, "later");
    expect_only_alert(&mut hosts, &[0, 0, 0]);
}

#[test]
fn the_verdict_of_an_earlier_run_holds_until_a_majority_agrees() {
    for names in ["a", "abc"] {
        let mut hosts = Hosts::found(names, |config| {
            checking(config);
            config.upkeep.findings.is_outvoted = config.upkeep.process.number == 0;
        });
        assert_eq!(outvoted(&hosts), [0]);
        hosts.pass_seconds(1);
        assert!(outvoted(&hosts).is_empty());
    }
}

#[test]
fn the_alert_ends_when_a_compaction_removes_the_difference() {
    let mut hosts = diverged("abc", &[1, 2], checking);
    expect_only_alert(&mut hosts, &[2, 2, 2]);
    hosts.call(0, "Compact", &pb::CompactionRequest { revision: 3, physical: true });
    expect_only_alert(&mut hosts, &[0, 0, 0]);
}

/// A replay could meet other permission checks than the entries did at first.
#[test]
fn a_new_member_replays_no_log_that_has_roles() {
    for has_role in [false, true] {
        let mut hosts = Hosts::found("a", |_| {});
        if has_role {
            hosts.call(0, "RoleAdd", &pb::AuthRoleAddRequest { name: "r".into() });
        }
        hosts.call(0, "MemberAdd", &pb::MemberAddRequest { peer_ur_ls: vec![url("b")], is_learner: true });
        hosts.pass_seconds(1);
        let id = hosts.all[0].member().state().members().iter().find(|member| member.is_learner).unwrap().id;
        let new = hosts.join("b", id, |_| {});
        hosts.pass_seconds(2);
        assert_eq!(hosts.all[0].snapshots_sent, usize::from(has_role));
        assert_eq!(hosts.all[new].member().applied_index() == Index::ZERO, has_role);
    }
}
