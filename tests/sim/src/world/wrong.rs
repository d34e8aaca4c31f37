//! Members whose keys are wrong, although their files pass every check.
//!
//! No member can know that at once, so the simulation keeps clients away from such a member, and the run goes on. In the
//! end an alert must have been raised. The operator answers it, and has the wrong members fetch a database.

use super::World;
use crate::{
    boot,
    exemption::Exemption,
    lie,
    report::Count,
    schedule::{MS, Micros, SECOND},
    simulation::Simulation,
};
use disk::sim::Crash;
use mvcc::{HashJob, HashKv};
use std::collections::BTreeMap;
use units::Index;

/// The time in which a difference must have raised an alert, and that in which the operator's remedy must have worked.
const REPAIRED_WITHIN: Micros = 60 * SECOND;

#[derive(Debug, Default)]
pub struct Wrongness {
    /// True while the member's keys, or a snapshot that it may still install, may be wrong.
    pub is_wrong: bool,
    /// True if an earlier state of the disk may be wrong.
    pub was_wrong: bool,
    pub has_installed_wrong: bool,
    /// Whether each received snapshot is wrong, by its index.
    received: BTreeMap<Index, bool>,
    /// True if the member has reported a difference.
    has_alerted: bool,
}

impl World {
    pub(super) fn is_wrong(&self, slot: usize) -> bool {
        self.hosts[slot].wrongness.is_wrong
    }

    pub(super) fn make_wrong(&mut self, slot: usize) {
        self.env.count(Count::WrongData);
        let host = &mut self.hosts[slot];
        host.wrongness.is_wrong = true;
        host.wrongness.was_wrong = true;
        host.was_damaged = true;
        self.break_calls(slot);
        self.has_lost_majority |=
            self.hosts.iter().filter(|host| host.is_suspect()).count() > self.suspects_max();
    }

    /// A member that is behind cannot tell that a snapshot is wrong, so it spreads.
    pub(super) fn snapshot_arrived(&mut self, slot: usize, index: Index, is_wrong: bool) {
        self.hosts[slot].wrongness.received.insert(index, is_wrong);
        if is_wrong {
            self.make_wrong(slot);
        }
    }

    pub(super) fn snapshot_installed(&mut self, slot: usize, index: Index) {
        let wrongness = &mut self.hosts[slot].wrongness;
        wrongness.received = wrongness.received.split_off(&index);
        wrongness.has_installed_wrong |= wrongness.received.get(&index) == Some(&true);
        wrongness.is_wrong = wrongness.received.values().any(|is_wrong| *is_wrong);
    }

    pub(super) fn was_any_wrong(&self) -> bool {
        self.hosts.iter().any(|host| host.wrongness.was_wrong)
    }

    pub(super) fn hash_mismatch(&mut self, slot: usize) {
        self.hosts[slot].wrongness.has_alerted = true;
        if !self.was_any_wrong() {
            self.env.fail(format!("m{slot} reports a hash mismatch"));
        }
    }

    /// Waits for the alert, and answers it.
    pub(super) fn settle_wrong_members(&mut self) {
        if !self.was_any_wrong() {
            return;
        }
        self.hosts.iter_mut().for_each(|host| host.wrongness.has_alerted = false);
        let noticed = self.until(REPAIRED_WITHIN, |world| {
            let alerts = |slot: usize| world.hosts[slot].wrongness.has_alerted || world.is_outvoted(slot);
            let has_alert = (0..world.hosts.len()).any(alerts);
            world
                .clear_wrong_members()
                .or_else(|wrong| if has_alert { Ok(()) } else { Err(wrong + " in silence") })
        });
        let Err(missing) = noticed.and_then(|()| self.keep_right_members()) else { return };
        let is_repairing =
            |slot: &usize| self.env.process(*slot).is_none_or(|process| process.repair_step().is_some());
        let members = self.members();
        if self.has_lost_majority
            && (members.iter().all(|slot| self.is_wrong(*slot)) || members.iter().any(is_repairing))
        {
            return self.env.exempt(Exemption::NoIntactMajority);
        }
        self.env.fail(format!("not right {missing}"));
    }

    fn keep_right_members(&mut self) -> Result<(), String> {
        // Snapshots that are on their way may spread the wrong keys further.
        self.run_for(5 * SECOND);
        let wrong = self.wrong_members();
        self.env.tell(format_args!("The operator makes the members {wrong:?} fetch a database."));
        for slot in 0..self.hosts.len() {
            let is_outvoted = self.is_outvoted(slot);
            self.env.report.add(Count::Outvoted, is_outvoted.into());
            if is_outvoted || wrong.contains(&slot) {
                self.stop_if_up(slot, Crash::Killed, MS);
            }
            let disk = &self.env.machines[slot].disk;
            let done = match wrong.contains(&slot) {
                true => lie::overwrite_meta_pages(disk),
                false => disk::small_file::remove(disk, &boot::layout().marker(data_dir::Marker::Differs)),
            };
            done.or_else(|error| {
                if error.kind() == std::io::ErrorKind::NotFound { Ok(()) } else { Err(error.to_string()) }
            })?;
        }
        self.until(REPAIRED_WITHIN, World::clear_wrong_members)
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
                self.hosts[slot].wrongness.is_wrong = false;
                self.hosts[slot].noted = 0;
            }
        }
        let wrong = self.wrong_members();
        if wrong.is_empty() { Ok(()) } else { Err(format!("the members {wrong:?} are wrong")) }
    }

    /// The applied index and the hash of a member that is at rest.
    fn durable_keys(&mut self, slot: usize) -> Option<(Index, HashKv)> {
        let process = self.env.machines[slot].process.as_mut().filter(|process| process.is_serving())?;
        let member = process.server.member_mut();
        let is_at_rest =
            member.state().buffer_pending() == 0 && member.state().mvcc().compactions_queued() == 0;
        match member.state_mut().hash_kv(0).ok()? {
            HashJob::Work(work) if is_at_rest => Some((member.applied_index(), work.run().ok()?)),
            HashJob::Work(_) | HashJob::Done(_) => None,
        }
    }
}
