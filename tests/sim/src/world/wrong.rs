//! Members whose keys are wrong, although their files pass every check.
//!
//! No member can know that at once, so the simulation keeps clients away from such a member, and the run goes on. A right
//! member must never give up its keys. In the end the wrong ones must have repaired themselves, or have raised the alert
//! that nobody can tell who is right. The operator then has them fetch a database.

use super::World;
use crate::{
    exemption::Exemption,
    lie,
    report::Count,
    schedule::{MS, Micros, SECOND},
    simulation::Simulation,
};
use disk::sim::Crash;
use member::{Fault, Part};
use mvcc::{HashJob, HashKv};
use std::collections::BTreeMap;

/// The time in which two wrong members must have repaired themselves, one after the other.
const REPAIRED_WITHIN: Micros = 60 * SECOND;

#[derive(Debug, Default)]
pub struct Wrongness {
    /// True while the member's keys, or a snapshot that it may still install, may be wrong.
    pub is_wrong: bool,
    /// True if an earlier state of the disk may be wrong.
    pub was_wrong: bool,
    /// Whether each received snapshot is wrong, by its index.
    received: BTreeMap<u64, bool>,
    /// True if the member has reported that nobody can tell who is right.
    has_alerted: bool,
}

impl World {
    pub(super) fn is_wrong(&self, slot: usize) -> bool {
        self.hosts[slot].wrongness.is_wrong
    }

    pub(super) fn make_wrong(&mut self, slot: usize) {
        self.env.count(Count::WrongData);
        let host = &mut self.hosts[slot];
        (host.wrongness.is_wrong, host.wrongness.was_wrong, host.was_damaged) = (true, true, true);
        self.break_calls(slot);
        self.has_lost_majority |=
            self.hosts.iter().filter(|host| host.is_suspect()).count() > self.suspects_max();
    }

    /// Raft takes any snapshot from its leader, so a wrong one spreads.
    pub(super) fn snapshot_arrived(&mut self, slot: usize, index: u64, is_wrong: bool) {
        self.hosts[slot].wrongness.received.insert(index, is_wrong);
        if is_wrong {
            self.make_wrong(slot);
        }
    }

    pub(super) fn snapshot_installed(&mut self, slot: usize, index: u64) {
        let wrongness = &mut self.hosts[slot].wrongness;
        wrongness.received = wrongness.received.split_off(&index);
        wrongness.is_wrong = wrongness.received.values().any(|is_wrong| *is_wrong);
    }

    pub(super) fn hash_mismatch(&mut self, slot: usize, is_undecided: bool) {
        self.hosts[slot].wrongness.has_alerted |= is_undecided;
        if !self.hosts.iter().any(|host| host.wrongness.was_wrong) {
            self.env.fail(format!("m{slot} reports a hash mismatch"));
        }
    }

    /// Checks a fault that ends a run of the member on `slot`.
    pub(super) fn check_surrender(&mut self, slot: usize, fault: &Fault) {
        if !matches!(fault, Fault::Damage { part: Part::Database, .. }) {
            return;
        }
        self.env.count(Count::Outvoted);
        if !self.hosts[slot].is_suspect() {
            self.env.fail(format!("m{slot} gives up its right keys: {fault}"));
        }
    }

    /// Waits until no member is wrong any more.
    pub(super) fn settle_wrong_members(&mut self) {
        if self.wrong_members().is_empty() || self.until(REPAIRED_WITHIN, World::clear_wrong_members).is_ok()
        {
            return;
        }
        let is_repairing =
            |slot: &usize| self.env.process(*slot).is_none_or(|process| process.repair_step().is_some());
        let (wrong, members) = (self.wrong_members(), self.members());
        let right: Vec<usize> = members.iter().copied().filter(|slot| !wrong.contains(slot)).collect();
        if self.has_lost_majority && (right.is_empty() || members.iter().any(is_repairing)) {
            return self.env.exempt(Exemption::NoIntactMajority);
        }
        let is_witness = |slot: &&usize| {
            let is_voter = |member: &member::Member| {
                member.state().members().voters().any(|voter| voter.id == member.settings().member_id)
            };
            self.env.member(**slot).is_some_and(|member| is_voter(member) && member.copy_source().is_none())
        };
        if right.iter().filter(is_witness).count() > members.len() / 2 {
            return self.env.fail(format!("the members {wrong:?} stay wrong, though a majority is right"));
        }
        if !right.iter().any(|slot| self.hosts[*slot].wrongness.has_alerted) {
            return self.env.fail(format!("the members {wrong:?} differ in silence"));
        }
        self.env.count(Count::Undecided);
        self.env.tell(format_args!("The operator makes the members {wrong:?} fetch a database."));
        for slot in wrong {
            self.stop_if_up(slot, Crash::Killed, MS);
            lie::overwrite_meta_pages(&self.env.machines[slot].disk).expect("all faults have ended");
        }
        if let Err(missing) = self.until(REPAIRED_WITHIN, World::clear_wrong_members) {
            self.env.fail(format!("not right {missing}"));
        }
    }

    fn wrong_members(&self) -> Vec<usize> {
        let members = self.members();
        let is_member =
            |slot: &usize| !self.hosts[*slot].removed && (members.is_empty() || members.contains(slot));
        (0..self.hosts.len()).filter(|slot| self.is_wrong(*slot)).filter(is_member).collect()
    }

    /// Clears each wrong member that has the keys of a right one, as after a compaction has removed the difference.
    fn clear_wrong_members(&mut self) -> Result<(), String> {
        self.run_for(SECOND);
        let right = (0..self.hosts.len()).filter(|slot| !self.is_wrong(*slot)).collect::<Vec<_>>();
        let right: Vec<_> = right.into_iter().filter_map(|slot| self.durable_keys(slot)).collect();
        for slot in self.wrong_members() {
            if self.durable_keys(slot).is_some_and(|keys| right.contains(&keys)) {
                (self.hosts[slot].wrongness.is_wrong, self.hosts[slot].noted) = (false, 0);
            }
        }
        let wrong = self.wrong_members();
        if wrong.is_empty() { Ok(()) } else { Err(format!("the members {wrong:?} are wrong")) }
    }

    /// The applied index and the hash of a member that is at rest.
    fn durable_keys(&mut self, slot: usize) -> Option<(u64, HashKv)> {
        let process = self.env.machines[slot].process.as_mut().filter(|process| process.is_serving())?;
        let member = process.server.member_mut();
        let is_at_rest =
            member.state().buffer_pending() == 0 && member.state().mvcc().compactions_queued() == 0;
        match member.state_mut().hash_kv(0).ok().filter(|_| is_at_rest)? {
            HashJob::Work(work) => Some((member.applied_index(), work.run().ok()?)),
            HashJob::Done(_) => None,
        }
    }
}
