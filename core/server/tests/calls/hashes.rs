//! The regular comparison of hashes.

use crate::hosts::{Host, Hosts, like_go};
use member::{Cause, Part};
use proto::etcdserverpb as pb;
use server::Config;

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
    assert!(rounds[0] >= 10 && rounds[1] == 2, "{rounds:?}");
}

#[test]
fn without_an_interval_nothing_is_compared() {
    let mut hosts = diverged("abc", &[ODD], |_| {});
    hosts.pass_seconds(3 * INTERVAL_S);
    assert!(hosts.all.iter().all(|host| host.comparisons.is_empty() && host.end.is_none()));
}

#[test]
fn the_odd_member_asks_for_a_repair_after_the_second_mismatch() {
    for is_compacted in [false, true] {
        let mut hosts = diverged("abc", &[ODD], checking);
        if is_compacted {
            hosts.call(0, "Compact", &pb::CompactionRequest { revision: 2, physical: true });
        }
        hosts.until(|all| !all[ODD].comparisons.is_empty());
        assert!(hosts.all[ODD].end.is_none());
        hosts.pass_seconds(3);
        assert_eq!(hosts.all[ODD].damage(), Some(Cause::Damage(Part::Database)));
        hosts.pass_seconds(INTERVAL_S);
        hosts.put(0, "more");
        assert!(hosts.all[..ODD].iter().all(|host| host.end.is_none()));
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
    assert_eq!(hosts.all[ODD].damage(), Some(Cause::Damage(Part::Database)));
    assert!(hosts.all[..ODD].iter().all(|host| host.end.is_none()));
}

#[test]
fn without_a_majority_there_is_only_an_alert() {
    expect_only_alert(&mut diverged("abc", &[1, 2], checking), &[2, 2, 2]);
}

#[test]
fn beside_a_go_member_there_is_only_an_alert() {
    let mut hosts = diverged("abc", &[ODD], checking);
    hosts.all[1].interceptor = like_go;
    expect_only_alert(&mut hosts, &[1, 1, 2]);
    assert_eq!([0, ODD].map(|host| hosts.all[host].server.upkeep().is_outvoted()), [false, true]);
}

#[test]
fn with_different_builds_there_is_only_an_alert() {
    let mut hosts = diverged("abc", &[ODD], |config| {
        checking(config);
        config.upkeep.process.build = (config.upkeep.process.number == 0).to_string();
    });
    expect_only_alert(&mut hosts, &[1, 1, 2]);
}

#[test]
fn etcds_checks_on_any_member_decide_first() {
    let mut hosts = diverged("abc", &[ODD], |config| {
        checking(config);
        config.upkeep.process.has_corruption_checks = config.upkeep.process.number == 1;
    });
    expect_only_alert(&mut hosts, &[1, 1, 2]);
}

#[test]
fn etcds_periodic_check_raises_an_alarm() {
    let mut hosts =
        diverged("abc", &[ODD], |config| config.upkeep.corruption_checks.periodic_ms = Some(5000));
    hosts.until(|all| !all[0].member().state().alarms().is_empty());
}

#[test]
fn one_member_is_repaired_at_a_time() {
    let mut hosts = diverged("abcde", &[3, 4], checking);
    hosts.pass_seconds(3 * INTERVAL_S);
    let id = |host: &Host| host.member().settings().member_id;
    let repaired: Vec<u64> = hosts.all.iter().filter(|host| host.end.is_some()).map(id).collect();
    assert_eq!(repaired, [id(&hosts.all[3]).min(id(&hosts.all[4]))]);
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

/// Host 1 is a copy of host 0, and both are wrong in the same way.
#[test]
fn a_member_and_its_copy_do_not_outvote_the_third() {
    let mut hosts = diverged("abc", &[ODD], checking);
    let source = hosts.all[0].member().settings().member_id;
    hosts.all[1].server.member_mut().set_copy_source(Some(source));
    expect_only_alert(&mut hosts, &[1, 1, 2]);
    assert!(hosts.all.iter().all(|host| host.is_undecided && !host.server.upkeep().is_outvoted()));
    assert_eq!(hosts.all[1].member().copy_source(), Some(source));
}

/// Hosts 0 and 1 are wrong in the same way. If host 1 gives its hash and no status, it may be a copy.
#[test]
fn a_peer_whose_status_is_lost_is_no_witness() {
    let mut hosts = diverged("abc", &[ODD], checking);
    hosts.all[1].interceptor =
        |request, _| (request.path == messages::process::PATH).then(|| call::http::text_error(503, ""));
    expect_only_alert(&mut hosts, &[1, 1, 2]);
    assert!(hosts.all[ODD].is_undecided && !hosts.all[ODD].server.upkeep().is_outvoted());
}

#[test]
fn a_copy_is_confirmed_by_a_third_member() {
    let mut hosts = Hosts::found("abc", checking);
    let source = hosts.all[0].member().settings().member_id;
    hosts.all[1].server.member_mut().set_copy_source(Some(source));
    hosts.until(|all| all[1].member().copy_source().is_none());
    assert_eq!(hosts.all[1].comparisons, [(2, 0)]);
}

#[test]
fn the_alert_ends_when_a_compaction_removes_the_difference() {
    let mut hosts = diverged("abc", &[1, 2], checking);
    expect_only_alert(&mut hosts, &[2, 2, 2]);
    hosts.call(0, "Compact", &pb::CompactionRequest { revision: 3, physical: true });
    expect_only_alert(&mut hosts, &[0, 0, 0]);
}
