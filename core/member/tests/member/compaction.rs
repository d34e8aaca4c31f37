//! Stepwise compaction, and the timing of its response.

use super::{Fault, SimDisk, World};
use member::{Notice, proposal::Payload};
use proto::{Message, etcdserverpb as pb};
use std::sync::Arc;

/// Number of puts in each test. They create more rows than one compaction step removes.
const PUTS: usize = 1500;

fn written() -> World {
    let mut world = World::start(Arc::new(SimDisk::new()), 0);
    let put = pb::PutRequest { key: "k".into(), ..Default::default() }.encode_to_vec();
    for _ in 0..PUTS {
        world.member.propose(Payload::Put(&put)).unwrap();
    }
    world.until(|w| w.member.state().revision() > PUTS as i64);
    world
}

fn finished(world: &World) -> Option<u64> {
    world.notices.iter().find_map(|notice| match notice {
        Notice::CompactionFinished { removed, .. } => Some(*removed),
        _ => None,
    })
}

/// Compaction finishes even if turns run only at `wake_ms`.
#[test]
fn it_says_when_the_next_slice_is_due() -> Result<(), Fault> {
    let mut world = written();
    let request = pb::CompactionRequest { revision: world.member.state().revision(), physical: false };
    world.member.propose(Payload::Compaction(&request))?;
    world.quiet_turn()?;
    let begun_ms = world.now_ms;
    while finished(&world).is_none() {
        let wake_ms = world.member.wake_ms().expect("there is more to do");
        world.now_ms = world.now_ms.max(wake_ms);
        assert!(world.now_ms < begun_ms + 1000, "it sleeps for long");
        world.quiet_turn()?;
    }
    assert!(world.now_ms > begun_ms, "others had their turn in between");
    Ok(())
}

/// A turn handles a bounded part of the backlog and requests another turn for the rest.
#[test]
fn leftover_work_wakes_the_member_at_once() -> Result<(), Fault> {
    let mut world = World::start(Arc::new(SimDisk::new()), 0);
    let put = pb::PutRequest { key: "k".into(), ..Default::default() }.encode_to_vec();
    for token in 0..PUTS as u64 {
        world.member.propose(Payload::Put(&put))?;
        world.member.read(token);
    }
    let mut turns = 0;
    while turns == 0 || world.member.wake_ms().is_some_and(|at| at <= world.now_ms) {
        world.quiet_turn()?;
        turns += 1;
        assert!(turns < PUTS, "it finds no rest");
    }
    assert!(turns > 4, "all at once");
    assert_eq!((world.replies.len(), world.readable.len()), (PUTS, PUTS));
    Ok(())
}

#[test]
fn a_physical_compaction_is_answered_when_its_rows_are_gone() -> Result<(), Fault> {
    for physical in [false, true] {
        let mut world = written();
        let revision = world.member.state().revision();
        let id = world.member.propose(Payload::Compaction(&pb::CompactionRequest { revision, physical }))?;
        while world.replies.iter().all(|(done, _)| *done != id) {
            assert!(finished(&world).is_none() || physical);
            world.turn();
        }
        assert_eq!(finished(&world).is_some(), physical);
        world.until(|w| finished(w) == Some(PUTS as u64 - 1));
        assert!(world.member.times_mut().take_compacted());
        assert!(!world.member.times_mut().take_compacted());
        // With no work left, the member stops requesting immediate turns.
        world.until(|w| w.member.wake_ms().is_none_or(|at| at > w.now_ms));
    }
    Ok(())
}
