//! The counts of the prefixes that have limits, without a member that would run the jobs.

use crate::world::World;
use messages::limits::{Invalid, RULES_MAX};
use proto::etcdserverpb::{self as pb, request_op::Request};
use state::{
    Options,
    limits::{GainStep, Write},
};
use units::Time;

fn request(key: &str, value: &[u8]) -> pb::PutRequest {
    pb::PutRequest { key: key.to_owned().into(), value: value.to_vec().into(), ..Default::default() }
}

/// Puts a revision that counts as `bytes`.
fn put(world: &mut World, key: &str, bytes: usize) {
    let put = Some(request(key, &vec![0; bytes - 256 - key.len()]));
    world.apply(pb::InternalRaftRequest { put, ..Default::default() }).unwrap();
}

fn delete(world: &mut World, key: &str) {
    let delete_range = Some(pb::DeleteRangeRequest { key: key.to_owned().into(), ..Default::default() });
    world.apply(pb::InternalRaftRequest { delete_range, ..Default::default() }).unwrap();
}

fn rule(prefix: &str, value: &str) -> pb::PutRequest {
    request(&format!("quorate/limits/{prefix}"), value.as_bytes())
}

fn set(world: &mut World, prefix: &str, value: &str) {
    world.apply(pb::InternalRaftRequest { put: Some(rule(prefix, value)), ..Default::default() }).unwrap();
}

#[track_caller]
fn expect(world: &World, expected: &[(&str, u64)]) {
    assert!(!world.state.limits().is_count_due());
    let (uses, _) = world.state.limits().fullest(b"", usize::MAX, Time::ZERO);
    let mut found: Vec<_> = uses.iter().map(|row| (row.prefix.trim_matches('"'), row.used_bytes)).collect();
    found.sort_unstable();
    assert_eq!(found, expected);
}

fn is_useful(world: &mut World, revision: i64) -> bool {
    let Some(mut gain) = world.state.begin_gain(revision) else { return false };
    loop {
        match world.state.advance_gain(gain) {
            GainStep::Read(read) => gain = read.run().unwrap(),
            GainStep::Done { is_useful } => return is_useful,
        }
    }
}

#[test]
fn the_counts_are_ready_with_the_state() {
    let mut world = World::new(Options::default());
    for n in 0..100 {
        put(&mut world, &format!("/a/{}", n % 7), 300 + n);
        put(&mut world, "/a/l/k", 1000);
    }
    put(&mut world, "/b/k", 70_000);
    delete(&mut world, "/b/k");
    for (prefix, value) in [("/*/", "1MB"), ("/*/l/", "1MB separate"), ("/", "1MB"), ("q", "1MB")] {
        set(&mut world, prefix, value);
    }
    world.commit();
    world.crash();
    expect(&world, &[("/", 104_950), ("/a/", 34_950), ("/a/l/", 100_000), ("/b/", 70_000), ("q", 0)]);
}

#[test]
fn a_rule_for_a_folder_starts_from_its_count() {
    let mut world = World::new(Options::default());
    set(&mut world, "/*/", "2kB");
    put(&mut world, "/a/k", 1900);
    set(&mut world, "/a/", "3kB");
    expect(&world, &[("/a/", 1900)]);
}

#[test]
fn a_compaction_is_useful_only_if_it_frees_enough_of_a_nearly_full_prefix() {
    let mut world = World::new(Options::default());
    set(&mut world, "/*/", "20MB");
    set(&mut world, "/*/l/", "20MB separate");
    (0..16).for_each(|n| put(&mut world, &format!("/a/{n}"), 999_999));
    for key in ["/a/l/k", "/b/k", "/a/l/k", "/b/k"] {
        put(&mut world, key, 1_500_000);
    }

    // 2,500 of these revisions make 5 % of the limit, and are more than one step of the walk.
    (0..2501).for_each(|_| put(&mut world, "/a/k", 400));
    let revision = world.state.revision();
    assert_eq!([revision - 1, revision].map(|at| is_useful(&mut world, at)), [false, true]);

    // A prefix above its limit must first lose the excess.
    set(&mut world, "/a/", "16MB");
    assert!(!is_useful(&mut world, revision));
    delete(&mut world, "/a/3");
    let revision = world.state.revision();
    assert!(is_useful(&mut world, revision));
}

#[test]
fn a_transaction_cannot_exceed_the_number_of_rules() {
    let mut world = World::new(Options::default());
    set(&mut world, "/0/", "1MB");
    let check = |rules: std::ops::Range<usize>| {
        let puts = rules
            .map(|n| pb::RequestOp { request: Some(Request::RequestPut(rule(&format!("/{n}/"), "1MB"))) });
        let txn = pb::TxnRequest { success: puts.collect(), ..Default::default() };
        world.state.limits().check_rules(Write::Txn(&txn))
    };
    assert_eq!([check(0..RULES_MAX), check(1..RULES_MAX + 1)], [Ok(()), Err(Invalid::TooMany)]);
}
