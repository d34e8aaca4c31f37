//! Settings for batching, backpressure and log size.

use super::{Settings, SimDisk, TURNS_MAX, World};
use backend::{Batch, Bucket, meta};
use member::{Notice, Outputs, proposal::Payload};
use proto::{Message, etcdserverpb as pb, membershippb::DowngradeInfoSetRequest};
use std::sync::Arc;
use units::{Index, Time};

const HOUR_MS: u64 = 3_600_000;

fn started(change: impl FnOnce(&mut Settings)) -> World {
    let mut world =
        World::open_with(Arc::new(SimDisk::new()), Time::ZERO, bolt::Options::default(), change).unwrap();
    world.until(|w| w.notices.contains(&Notice::Published));
    world
}

/// The index up to which everything is in the backend's file.
fn committed(world: &World) -> Index {
    let row = world.committer.reader().get(Bucket::Meta.name(), meta::CONSISTENT_INDEX).unwrap();
    row.map_or(Index::ZERO, |row| Index(u64::from_be_bytes(row[..].try_into().unwrap())))
}

#[test]
fn changes_are_committed_after_as_long_or_as_many_as_the_settings_say() {
    let mut many = started(|settings| {
        settings.batch_interval_ms = HOUR_MS;
        settings.batch_changes_max = 1;
    });
    many.put("k", 0);
    assert_eq!(committed(&many), many.member.applied_index());

    let mut long = started(|settings| settings.batch_interval_ms = HOUR_MS);
    let before = committed(&long);
    (0..20).for_each(|n| long.put(&format!("k{n}"), 0));
    assert_eq!(committed(&long), before);
    long.now += HOUR_MS;
    long.turn();
    assert_eq!(committed(&long), long.member.applied_index());
}

#[test]
fn a_single_small_write_is_committed_within_the_interval() {
    let mut world = started(|_| {});
    world.idle(3000);
    for key in ["after a pause", "after a commit"] {
        let since = world.now;
        world.put(key, 0);
        world.until(|world| committed(world) == world.member.applied_index());
        assert!(world.now - since <= 300, "{key}: {} ms", world.now - since);
    }
}

#[test]
fn the_backlog_may_be_as_large_as_what_was_applied_lately() {
    let mut world = started(|_| {});
    let put = pb::PutRequest { key: "k".into(), ..Default::default() }.encode_to_vec();
    (0..7000).for_each(|_| _ = world.member.propose(Payload::Put(&put)).unwrap());
    (0..60).for_each(|_| world.quiet_turn().unwrap());

    (0..6000).for_each(|_| _ = world.member.propose(Payload::Put(&put)).unwrap());
    let mut out = Outputs::default();
    world.member.turn(world.now, &mut out).unwrap();
    for done in world.writer.handle(std::mem::take(&mut out.log)).unwrap() {
        world.member.log_done(done, &mut out);
    }
    assert_eq!(world.member.consensus().status().commit, world.member.applied_index() + 6000);

    (0..29).for_each(|_| world.member.tick());
    assert!(world.member.propose(Payload::Put(&put)).is_ok());

    world.member.tick();
    assert!(world.member.propose(Payload::Put(&put)).is_err());
}

/// Without backend commits, applying pauses and the backlog grows.
#[test]
fn revokes_are_taken_longer_than_other_requests_if_they_go_first() {
    for (revokes_go_first, taken) in [(false, false), (true, true)] {
        let mut world = started(|settings| {
            settings.revokes_go_first = revokes_go_first;
            settings.batch_changes_max = 1;
        });
        let put = pb::PutRequest { key: "k".into(), ..Default::default() }.encode_to_vec();
        let mut out = Outputs::default();
        let refused = (0..TURNS_MAX).any(|n| {
            let refused = world.member.propose(Payload::Put(&put)).is_err();
            if refused || n % 100 == 0 {
                world.member.turn(world.now, &mut out).unwrap();
                for done in world.writer.handle(std::mem::take(&mut out.log)).unwrap() {
                    world.member.log_done(done, &mut out);
                }
            }
            refused
        });
        assert!(refused);
        let revoke = pb::LeaseRevokeRequest { id: 7 };
        assert_eq!(world.member.propose(Payload::LeaseRevoke(&revoke)).is_ok(), taken);
        assert!(world.member.propose(Payload::Put(&put)).is_err());
    }
}

/// Puts a value of size `bytes` 50 times, 100 ms apart. Returns the sealed batches without committing them.
fn batches_of_a_slow_disk(world: &mut World, bytes: usize) -> Vec<Batch> {
    let put = pb::PutRequest { key: "k".into(), value: vec![0; bytes].into(), ..Default::default() };
    let put = put.encode_to_vec();
    let mut out = Outputs::default();
    for _ in 0..50 {
        world.now += 100;
        world.member.set_time(world.now);
        world.member.propose(Payload::Put(&put)).unwrap();
        logged_turns(world, &mut out);
    }
    std::mem::take(&mut out.commit)
}

/// Runs enough turns to log, raft-commit and apply a proposal. Backend batches stay uncommitted in `out`.
fn logged_turns(world: &mut World, out: &mut Outputs) {
    for _ in 0..4 {
        world.member.turn(world.now, out).unwrap();
        for done in world.writer.handle(std::mem::take(&mut out.log)).unwrap() {
            world.member.log_done(done, out);
        }
    }
}

/// Batches grow first. Then proposals wait, so that committed entries are still applied and reads are served.
#[test]
fn a_slow_disk_gets_fewer_batches_and_then_fewer_writes() {
    let mut world = started(|settings| settings.snapshot_entries = u64::MAX);
    let batches = batches_of_a_slow_disk(&mut world, 1);
    assert_eq!(batches.len(), 2, "what comes later goes into one batch");
    assert_eq!(world.member.applied_index(), world.member.consensus().status().commit);

    let mut full = started(|settings| settings.batch_changes_max = 1);
    let batches = batches_of_a_slow_disk(&mut full, 1);
    assert!((8..10).contains(&batches.len()), "{}", batches.len());
    let applied = full.member.applied_index();
    assert_eq!(applied, full.member.consensus().status().commit, "what waits is not proposed yet");
    full.member.read(7);
    let mut out = Outputs::default();
    logged_turns(&mut full, &mut out);
    assert_eq!(out.readable, [7]);
    for batch in batches {
        let read_tx = full.committer.commit(&batch).unwrap();
        full.member.committed(read_tx, &mut out);
    }
    logged_turns(&mut full, &mut out);
    assert!(full.member.applied_index() > applied);
}

#[test]
fn a_batch_is_full_with_16_mb_too() {
    let mut world = started(|settings| {
        settings.batch_interval_ms = HOUR_MS;
        settings.snapshot_entries = u64::MAX;
        settings.log_bytes_max = 1 << 30;
    });
    assert_eq!(batches_of_a_slow_disk(&mut world, 1 << 19).len(), 1);
}

/// The byte limit bounds both the replay at a restart and the in-memory log.
#[test]
fn the_log_is_short_in_bytes_too() {
    let mut world = started(|settings| {
        settings.log_bytes_max = 20_000;
        settings.queued_bytes_max = 20_000;
        settings.snapshot_entries = u64::MAX;
        settings.catchup_entries = u64::MAX;
    });
    let put = pb::PutRequest { key: "k".into(), value: vec![0; 1000].into(), ..Default::default() };
    let put = put.encode_to_vec();
    for _ in 0..100 {
        world.call(Payload::Put(&put)).unwrap();
        let node = world.member.consensus().node();
        let last = world.member.applied_index();
        let kept: usize =
            Index::ZERO.through(last).filter_map(|index| node.entry(index)).map(|e| e.data().len()).sum();
        assert!(kept <= 20_000, "{kept} bytes");
    }
    let snapshots = world.notices.iter().filter(|notice| matches!(notice, Notice::SnapshotSaved { .. }));
    assert!((4..=6).contains(&snapshots.count()));
}

#[test]
fn a_downgrade_ends_only_if_checks_are_enabled() {
    for (downgrade_check_ms, ends) in [(Some(300), true), (None, false)] {
        let mut world = started(|settings| {
            settings.downgrade_check_ms = downgrade_check_ms;
            settings.release = state::Version::new(3, 6);
        });
        world.until(|w| w.member.state().members().version().is_some());
        let downgrade = DowngradeInfoSetRequest { enabled: true, ver: "3.6.0".into() };
        world.call(Payload::Downgrade(&downgrade)).unwrap();
        (0..100).for_each(|_| world.turn());
        assert_eq!(world.member.state().members().downgrade().enabled, !ends);
    }
}
