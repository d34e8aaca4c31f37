//! Knows which members hold each acknowledged write, and checks that none gives up the last copy by itself. Also checks
//! that no member founds an empty cluster after a peer has told it of the earlier one.

use super::World;
use crate::{
    backup, boot,
    evidence::Changes,
    report::Count,
    rpc::{CallId, CallResult, Frame, Request, call_id},
    schedule::{MS, Micros, SECOND},
    simulation::Simulation,
    world::Event,
};
use disk::{sim::Crash, small_file};
use member::Fault;
use proto::{etcdserverpb as pb, raftpb};
use start::Refusal;
use std::{collections::BTreeSet, mem::take};

/// Each write has a number, which is also its key, or the last level of that.
pub type Writes = BTreeSet<u64>;

/// A member with the shared bug stores the second value in place of the first.
const TRICKY: &[u8] = b"right";
const WRONG: &[u8] = b"wrong";

#[derive(Debug, Default)]
pub struct Copy {
    /// The writes that the member has applied rightly.
    pub writes: Writes,
    pub has_bug: bool,
    pub is_held: bool,
    pub has_alerted: bool,
    /// True once a peer has refused the start of this empty disk.
    pub was_refused: bool,
    /// True if the member has started without data and with the flags of a founder, beside its former peers.
    pub may_be_stray: bool,
}

#[derive(Debug)]
pub struct Ledger {
    pub(super) copies: Vec<Copy>,
    pub(super) acknowledged: Writes,
    failed: Writes,
    /// True once the shared bug is gone. Logs keep what it has written.
    pub is_bug_mended: bool,
    /// True once the quota has refused a write.
    pub has_lacked_space: bool,
    /// The writes that the limit of a prefix has refused.
    pub refused_by_limit: Writes,
}

pub fn right_writes(changes: Changes) -> Writes {
    let right = changes.into_iter().filter(|(_, change)| change.value.as_deref() != Some(WRONG));
    let number = |key: &[u8]| String::from_utf8_lossy(key).rsplit('/').next()?.parse::<u64>().ok();
    right.filter_map(|(_, change)| number(&change.key)).collect()
}

impl Ledger {
    pub(super) fn new(members: usize) -> Ledger {
        Ledger {
            copies: (0..members).map(|_| Copy::default()).collect(),
            acknowledged: Writes::new(),
            failed: Writes::new(),
            is_bug_mended: false,
            has_lacked_space: false,
            refused_by_limit: Writes::new(),
        }
    }

    pub fn add_member(&mut self) {
        self.copies.push(Copy::default());
    }

    pub fn on_frame(&mut self, call: CallId, frame: &Frame) {
        self.acknowledged.extend(matches!(frame, Frame::Reply(_)).then_some(call.connection));
        if let Frame::Fail(status) = frame {
            self.failed.insert(call.connection);
            self.refused_by_limit.extend(status.message.contains("prefix limit").then_some(call.connection));
            self.has_lacked_space |= matches!(CallResult::of_status(status.clone()), CallResult::Full);
        }
    }

    pub fn may_be_stray(&self, slot: usize) -> bool {
        self.copies[slot].may_be_stray
    }

    pub fn is_acknowledged(&self, write: u64) -> bool {
        self.acknowledged.contains(&write)
    }

    pub fn has_answered(&self, write: u64) -> bool {
        self.acknowledged.contains(&write) || self.failed.contains(&write)
    }

    pub fn on_applied(&mut self, slot: usize, changes: Changes) {
        self.copies[slot].writes.extend(right_writes(changes));
    }

    pub fn on_alert(&mut self, slot: usize) {
        self.copies[slot].has_alerted = true;
    }

    /// Imitates the shared bug in the entries that arrive at a member.
    pub fn distort(&self, to: usize, message: &mut raftpb::Message) {
        if self.is_bug_mended {
            return;
        }
        let (old, new) = if self.copies[to].has_bug { (TRICKY, WRONG) } else { (WRONG, TRICKY) };
        for entry in &mut message.entries {
            if let Some(at) = entry.data().windows(old.len()).position(|window| window == old) {
                entry.data =
                    Some([&entry.data()[..at], new, &entry.data()[at + old.len()..]].concat().into());
            }
        }
    }
}

impl World {
    pub(in crate::world) fn ledger(&mut self) -> &mut Ledger {
        self.ledger.as_mut().expect("a run with mistakes")
    }

    pub(super) fn writes_of(&mut self, slot: usize) -> Writes {
        self.ledger().copies[slot].writes.clone()
    }

    pub(super) fn write_for(&mut self, duration: Micros) {
        let end = self.env.now + duration;
        while self.env.now < end && !self.env.is_over() {
            let serving: Vec<usize> = self.slots().filter(|slot| self.serves(*slot)).collect();
            if let Some(slot) = self.env.draw.try_pick(&serving).copied() {
                self.write(slot);
            }
            // Time must pass even if all members are down.
            let pause = self.env.draw.between(MS, 400 * MS);
            self.env.at(self.env.now + pause, Event::Nothing);
            self.run_for(pause);
        }
    }

    fn write(&mut self, slot: usize) {
        let tricky = if self.ledger().copies[slot].has_bug { WRONG } else { TRICKY };
        let value = if self.env.draw.percent(20) { tricky } else { b"plain" };
        self.write_numbered(slot, |key| {
            Request::Put(pb::PutRequest { key, value: value.into(), ..Default::default() })
        });
    }

    /// Sends the request that `build` makes of the next write's key.
    pub(in crate::world) fn write_numbered(
        &mut self,
        slot: usize,
        build: impl FnOnce(bytes::Bytes) -> Request,
    ) {
        self.calls_made += 1;
        let request = build(self.calls_made.to_string().into());
        let method = self.methods.iter().position(|method| method.path == request.path()).expect("a method");
        let id = call_id(self.calls_made);
        let event = call::Event::Call { id, method, metadata: Default::default(), body: request.body() };
        self.with_process(slot, |process, cx| process.on_client_event(event, cx));
    }

    /// A member may exit for a person to decide, or repair itself. Its service manager starts it again.
    pub(in crate::world) fn faulted_after_mistake(&mut self, slot: usize, fault: &Fault) {
        let process = self.env.process(slot).expect("its fault");
        match fault {
            Fault::OtherHistory(_) => self.env.count(Count::OtherHistory),
            Fault::RestoredBesideOthers { .. } => self.env.count(Count::RestoreRefused),
            Fault::Damage { .. } if process.member().is_as_restored() => {
                return self.env.fail(format!("m{slot} takes restored data for damage: {fault}"));
            }
            Fault::Damage { .. } if process.record_damage(fault).is_ok() => {}
            _ => return self.failed(slot, fault),
        }
        self.env.tell(format_args!("m{slot} exits ({fault})."));
        self.stop(slot, Crash::Killed, Some(2 * SECOND));
    }

    /// Its service manager starts the member again.
    pub(in crate::world) fn refused_to_bootstrap(&mut self, slot: usize, refusal: &Refusal) {
        self.ledger().copies[slot].was_refused = true;
        let is_remembered = matches!(refusal, Refusal::EarlierCluster { .. });
        self.env.report.add(Count::RememberedRefusal, is_remembered.into());

        self.env.tell(format_args!("m{slot} does not start ({refusal})."));
        let crash = *self.env.draw.pick(&[Crash::Killed, Crash::DropUnsynced]);
        self.stop(slot, crash, Some(2 * SECOND));
    }

    /// Call this after a start.
    pub(in crate::world) fn check_bootstrap(&mut self, slot: usize) {
        // A member that joins or resyncs begins with an empty log.
        let has_log =
            self.env.member(slot).is_some_and(|it| it.consensus().node().last_index() > units::Index::ZERO);
        if take(&mut self.ledger().copies[slot].was_refused) && has_log {
            self.env.fail(format!("m{slot} bootstraps an empty cluster, although a peer has refused it"));
        }
    }

    /// The writes in the old databases that the member has kept.
    fn kept_writes(&self, slot: usize) -> Writes {
        let disk = &self.env.machines[slot].disk;
        let paths = data_dir::kept::list(disk, &boot::layout().snap_dir).unwrap_or_default();
        let databases =
            paths.iter().filter_map(|path| backup::read_database(&small_file::read(disk, path).ok()??).ok());
        databases.flat_map(|(_, changes)| right_writes(changes)).collect()
    }

    /// Call this when a snapshot or an empty database has taken the place of the member's.
    pub(in crate::world) fn check_replacement(&mut self, slot: usize) {
        let mut lost = take(&mut self.ledger().copies[slot].writes);
        self.hosts[slot].noted = 0;
        self.observe(slot);
        let Ledger { copies, acknowledged, .. } = self.ledger();
        lost.retain(|write| {
            acknowledged.contains(write) && copies.iter().all(|copy| !copy.writes.contains(write))
        });
        if lost.is_empty() {
            return;
        }

        match lost.difference(&self.kept_writes(slot)).next() {
            Some(write) => self.env.fail(format!("m{slot} discards the last copy of the write {write}")),
            None => self.env.count(Count::KeptDatabase),
        }
    }
}
