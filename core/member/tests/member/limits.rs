//! A member's limits and counters.

use super::{SimDisk, World, layout};
use member::{
    Notice,
    proposal::{Payload, Refused},
    retention::Retention,
};
use proto::{Message, etcdserverpb as pb};
use state::{Reject, lease::Renewal};
use std::{path::Path, sync::Arc};
use units::{Index, MemberId, Time};

#[test]
fn a_full_backend_raises_one_alarm_and_takes_no_more() {
    let quota = |settings: &mut super::Settings| settings.quota_bytes = Some(100_000);
    let mut world =
        World::open_with(Arc::new(SimDisk::new()), Time::ZERO, bolt::Options::default(), quota).unwrap();
    world.until(|w| w.notices.contains(&Notice::Published));
    assert!(world.member.has_room(1000) && !world.member.has_room(1 << 20));
    let put = pb::PutRequest { key: "k".into(), value: vec![0; 10_000].into(), ..Default::default() };
    let put = put.encode_to_vec();
    // Skip the quota check before proposing, as for proposals from another member.
    let refused = (0..100).find_map(|_| world.call(Payload::Put(&put)).err());
    assert!(matches!(refused, Some(Reject::NoSpace)), "{refused:?}");
    world.until(|w| !w.member.state().alarms().is_empty());
    let raised = world.notices.iter().filter(|notice| **notice == Notice::QuotaExceeded).count();
    assert_eq!(raised, 1);
    assert!(!world.member.has_room(10_000));
}

#[test]
fn the_quota_counts_rows_that_the_file_does_not_have_yet() {
    let settings = |settings: &mut super::Settings| {
        settings.quota_bytes = Some(100_000);
        settings.batch_interval_ms = 60_000;
    };
    let mut world =
        World::open_with(Arc::new(SimDisk::new()), Time::ZERO, bolt::Options::default(), settings).unwrap();
    world.until(|w| w.notices.contains(&Notice::Published));

    let put = pb::PutRequest { key: "k".into(), value: vec![0; 10_000].into(), ..Default::default() };
    let put = put.encode_to_vec();
    let refused = (0..10).find_map(|_| world.call(Payload::Put(&put)).err());
    assert!(matches!(refused, Some(Reject::NoSpace)), "{refused:?}");
    assert!(world.member.is_nearly_full());
}

#[test]
fn a_request_may_be_as_large_as_the_settings_say() {
    let mut world = World::start(Arc::new(SimDisk::new()), Time::ZERO);
    let put =
        |bytes: usize| pb::PutRequest { key: vec![0; bytes].into(), ..Default::default() }.encode_to_vec();
    assert!(matches!(world.member.propose(Payload::Put(&put(1 << 20))), Err(Refused::TooLarge)));
    let mut bytes = (1 << 20) - 100;
    while world.member.propose(Payload::Put(&put(bytes))).is_ok() {
        bytes += 1;
    }
    let fits = world.member.settings().request_bytes_max;
    assert!((bytes..bytes + 100).contains(&fits), "{bytes} of {fits}");
}

#[test]
fn leases_are_renewed_where_they_are_kept() {
    let mut world = World::start(Arc::new(SimDisk::new()), Time::ZERO);
    world.call(Payload::LeaseGrant(&pb::LeaseGrantRequest { id: 9, ttl: 60 })).unwrap();
    assert_eq!(world.member.remaining(9), Some(60));
    world.idle(20_000);
    world.turn();
    assert_eq!(world.member.remaining(9), Some(39));
    assert!(!world.member.awaits_confirmation(world.member.next_confirmation()), "it is the only voter");
    assert_eq!(world.member.renew(9), Renewal::Renewed { ttl: 60 });
    assert_eq!(world.member.remaining(9), Some(60));
    assert_eq!(world.member.remaining(10), None);
    let id = world.member.clear_checkpoint(9).unwrap();
    world.until(|w| w.replies.iter().any(|(done, _)| *done == id));
    assert_eq!(world.member.totals().leases_granted, 1);
}

/// The newest files are kept. A log segment is deleted only once a snapshot covers it.
#[test]
fn files_beyond_a_number_are_deleted() {
    let mut world = World::start(Arc::new(SimDisk::new()), Time::ZERO);
    (0..400).for_each(|n| world.put(&format!("{n:0100}"), 0));
    let count = |world: &World, dir: &str, suffix: &str| {
        let names = world.disk.list(Path::new(dir)).unwrap();
        names.iter().filter(|name| name.ends_with(suffix)).count()
    };
    let before = (count(&world, "d/member/wal", ".wal"), count(&world, "d/member/snap", ".snap"));
    assert!(before.0 > 2 && before.1 > 3, "{before:?}");
    let names = Retention::default().purge(&*world.disk, &layout(), 2, 3).unwrap();
    let gone = (before.0 - 2) + (before.1 - 3);
    assert_eq!(names.len(), gone);
    assert_eq!(count(&world, "d/member/wal", ".wal"), 2);
    assert_eq!(count(&world, "d/member/snap", ".snap"), 3);
}

#[test]
fn a_database_that_is_being_installed_is_not_deleted() {
    let world = World::start(Arc::new(SimDisk::new()), Time::ZERO);
    let name = |index: Index| format!("{index:016x}.snap.db");
    for index in 1..=4 {
        world.disk.open(&layout().snap_dir.join(name(Index(index))), disk::OpenMode::Truncate).unwrap();
    }
    assert_eq!(
        Retention { installing: Some(Index(1)), ..Retention::default() }
            .purge(&*world.disk, &layout(), 2, 2)
            .unwrap(),
        [name(Index(2))]
    );
    assert_eq!(Retention::default().purge(&*world.disk, &layout(), 2, 2).unwrap(), [name(Index(1))]);

    let overtaken = Retention { obsolete_below: Index(4), ..Retention::default() };
    assert_eq!(overtaken.purge(&*world.disk, &layout(), 2, 2).unwrap(), [name(Index(3))]);
}

/// Slow-request logs look up a request's entry and latency breakdown in this way.
#[test]
fn a_request_is_known_by_its_entry_for_a_while() {
    let mut world = World::start(Arc::new(SimDisk::new()), Time::ZERO);
    let put = pb::PutRequest { key: "known".into(), ..Default::default() }.encode_to_vec();
    let id = world.member.propose(Payload::Put(&put)).unwrap();
    let since = world.now;
    world.until(|w| w.replies.iter().any(|(done, _)| *done == id));
    let (entry, steps) = world.member.trace_request(id, since).unwrap();
    assert!(entry.data().windows(5).any(|part| part == b"known"));
    assert_eq!(world.member.heaviest_entry(), Some(entry));
    let steps = steps.unwrap();
    let together = steps.queue_ms + steps.sync_ms + steps.commit_ms + steps.apply_ms;
    assert_eq!(together, world.now - since);
    assert!(world.member.trace_request(id + 1, since).is_none());
    assert_eq!(world.member.operations().puts, 1);
}

#[test]
fn a_corrupt_member_is_named_in_an_alarm() {
    let mut world = World::start(Arc::new(SimDisk::new()), Time::ZERO);
    world.member.raise_corrupt(MemberId(77));
    world.until(|w| !w.member.state().alarms().is_empty());
    let put = pb::PutRequest { key: "k".into(), ..Default::default() }.encode_to_vec();
    assert!(matches!(world.call(Payload::Put(&put)), Err(Reject::Corrupt)));
}

#[test]
fn the_end_of_an_alarm_is_committed_at_once_and_that_of_a_lease_is_not() {
    let an_hour = |settings: &mut super::Settings| settings.batch_interval_ms = 3_600_000;
    let mut world =
        World::open_with(Arc::new(SimDisk::new()), Time::ZERO, bolt::Options::default(), an_hour).unwrap();
    world.until(|w| w.notices.contains(&Notice::Published));
    world.call(Payload::LeaseGrant(&pb::LeaseGrantRequest { id: 9, ttl: 60 })).unwrap();
    world.call(Payload::LeaseRevoke(&pb::LeaseRevokeRequest { id: 9 })).unwrap();
    for action in [pb::alarm_request::AlarmAction::Activate, pb::alarm_request::AlarmAction::Deactivate] {
        assert!(world.member.state().buffer_pending() > 0);
        let alarm =
            pb::AlarmRequest { action: action as i32, member_id: 1, alarm: pb::AlarmType::Nospace as i32 };
        world.call(Payload::Alarm(&alarm)).unwrap();
    }
    assert_eq!(world.member.state().buffer_pending(), 0);
}
