//! Stepwise compaction, and the timing of its response.

use super::{Fault, SimDisk, World};
use member::{Notice, Outputs, proposal::Payload, reader};
use proto::{Message, etcdserverpb as pb};
use std::sync::Arc;
use units::Time;

/// Number of puts in each test. They create more rows than one compaction step removes.
const PUTS: usize = 1500;

fn written() -> World {
    written_with_pause(false)
}

/// `is_given` is true for an explicit `--compaction-sleep-interval`.
fn written_with_pause(is_given: bool) -> World {
    let give = |settings: &mut member::Settings| settings.is_compaction_pause_given = is_given;
    let mut world =
        World::open_with(Arc::new(SimDisk::new()), Time::ZERO, bolt::Options::default(), give).unwrap();
    world.until(|w| w.notices.contains(&Notice::Published));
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

/// Compaction finishes even if turns run only at `wake_at`.
#[test]
fn an_idle_member_makes_only_the_pauses_that_a_flag_asks_for() -> Result<(), Fault> {
    for is_given in [false, true] {
        let mut world = written_with_pause(is_given);
        let request = pb::CompactionRequest { revision: world.member.state().revision(), physical: false };
        world.member.propose(Payload::Compaction(&request))?;
        world.quiet_turn()?;
        let begun_at = world.now;
        while finished(&world).is_none() {
            let wake_at = world.member.wake_at().expect("there is more to do");
            world.now = world.now.max(wake_at);
            assert!(world.now < begun_at + 1000, "it sleeps for long");
            world.quiet_turn()?;
        }
        assert_eq!(world.now > begun_at, is_given);
    }
    Ok(())
}

/// Compacts, lets the first read of rows take 20 ms, applies `meanwhile` during it, and returns the pause after it.
fn pause_after_read(physical: bool, meanwhile: Option<Payload<'_>>) -> Result<u64, Fault> {
    let mut world = written();
    let request = pb::CompactionRequest { revision: world.member.state().revision() - 1, physical };
    world.member.propose(Payload::Compaction(&request))?;
    world.held_reads = Some(Vec::new());
    world.until(|w| w.held_reads.as_ref().is_some_and(|reads| !reads.is_empty()));
    meanwhile.map(|payload| world.member.propose(payload)).transpose()?;
    world.now += 20;
    world.quiet_turn()?;
    let read = world.held_reads.replace(Vec::new()).unwrap().remove(0);
    world.member.read_done(reader::run(read)?, &mut Outputs::default())?;
    for pause_ms in 0..1000 {
        world.quiet_turn()?;
        if world.held_reads.as_ref().is_some_and(|reads| !reads.is_empty()) {
            return Ok(pause_ms);
        }
        world.now += 1;
    }
    panic!("the compaction does not go on");
}

#[test]
fn it_rests_while_clients_write_unless_it_is_awaited() -> Result<(), Fault> {
    let put = pb::PutRequest { key: "k".into(), ..Default::default() }.encode_to_vec();
    let next = pb::CompactionRequest { revision: PUTS as i64 + 1, physical: false };
    let pause_ms = written().member.settings().compaction_pause_ms;
    assert_eq!(pause_after_read(false, None)?, 0);
    assert_eq!(pause_after_read(false, Some(Payload::Put(&put)))?, 60);
    assert_eq!(pause_after_read(true, Some(Payload::Put(&put)))?, pause_ms);
    assert_eq!(pause_after_read(false, Some(Payload::Compaction(&next)))?, pause_ms);
    Ok(())
}

#[test]
fn it_neither_rests_nor_pauses_while_the_writes_outrun_it() -> Result<(), Fault> {
    let put = |n: usize| pb::PutRequest { key: n.to_string().into(), ..Default::default() };
    let op = |n| pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put(n))) };
    for (rows, pause_ms) in [(600, 60), (700, 0)] {
        let txn =
            pb::TxnRequest { success: (0..rows).map(op).collect(), ..Default::default() }.encode_to_vec();
        assert_eq!(pause_after_read(false, Some(Payload::Txn(&txn)))?, pause_ms);
    }
    Ok(())
}

#[test]
fn it_waits_for_a_slow_committer() -> Result<(), Fault> {
    let mut world = written();
    let put = pb::PutRequest { key: "k".into(), ..Default::default() }.encode_to_vec();
    for _ in 0..3 * PUTS {
        world.member.propose(Payload::Put(&put))?;
    }
    let revision = 4 * PUTS as i64 + 1;
    world.until(|w| w.member.state().revision() == revision);
    world.member.propose(Payload::Compaction(&pb::CompactionRequest { revision, physical: true }))?;
    world.held_reads = Some(Vec::new());
    world.until(|w| w.held_reads.as_ref().is_some_and(|reads| !reads.is_empty()));
    let mut out = Outputs { reads: world.held_reads.take().unwrap(), ..Outputs::default() };
    let mut reads = 0;
    for _ in 0..20 {
        if let Some(read) = out.reads.pop() {
            world.member.read_done(reader::run(read)?, &mut out)?;
            reads += 1;
        }
        world.idle(100);
        world.member_turn(&mut out)?;
    }
    assert_eq!(reads, 4);
    for batch in std::mem::take(&mut out.commit) {
        world.member.committed(world.committer.commit(&batch)?, &mut out);
    }
    world.until(|w| finished(w) == Some(4 * PUTS as u64 - 1));
    Ok(())
}

/// A turn handles a bounded part of the backlog and requests another turn for the rest.
#[test]
fn leftover_work_wakes_the_member_at_once() -> Result<(), Fault> {
    let mut world = World::start(Arc::new(SimDisk::new()), Time::ZERO);
    let put = pb::PutRequest { key: "k".into(), ..Default::default() }.encode_to_vec();
    for token in 0..PUTS as u64 {
        world.member.propose(Payload::Put(&put))?;
        world.member.read(token);
    }
    let mut turns = 0;
    while turns == 0 || world.member.wake_at().is_some_and(|at| at <= world.now) {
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
        let mut world = written_with_pause(true);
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
        world.until(|w| w.member.wake_at().is_none_or(|at| at > w.now));
    }
    Ok(())
}

#[test]
fn a_physical_compaction_does_not_wait_for_a_later_one() -> Result<(), Fault> {
    let mut world = written();
    let first =
        world.member.propose(Payload::Compaction(&pb::CompactionRequest { revision: 10, physical: true }))?;
    let request = pb::CompactionRequest { revision: PUTS as i64, physical: true };
    let second = world.member.propose(Payload::Compaction(&request))?;
    let has_reply = |world: &World, id| world.replies.iter().any(|(done, _)| *done == id);

    world.until(|w| has_reply(w, first));
    assert_eq!((finished(&world), has_reply(&world, second)), (Some(8), false));

    world.until(|w| has_reply(w, second));
    assert_eq!(world.member.state().mvcc().compactions_queued(), 0);
    Ok(())
}
