//! Removes the members that a cluster does not need: voters beyond its size, and a learner without a place.
//!
//! The size is the largest that a running voter has. So a cluster shrinks only once all of them have the smaller size,
//! and neither a mistake on one host nor a change of leader removes a voter. A voter that waits to stop does not count:
//! a deleted pod gets no new settings.
//! `tests/models/replacement.pml` checks these rules.
//!
//! A leader never removes itself. If it waits to stop while the cluster shrinks, it transfers the leadership.

use super::{Finding, Findings};
use crate::{
    Auto,
    autopilot::step::{Step, StepKind},
};
use units::{MemberId, Time, quorum};

/// A learner is dismissed after this many election timeouts without a place. `quorate member replace` makes one sooner.
const IDLE_LEARNER_TIMEOUTS: u64 = 10;

/// The times since which every inspection has found too many members.
#[derive(Debug, Default)]
pub struct Surplus {
    voters_since: Option<Time>,
    learner_since: Option<Time>,
}

impl Surplus {
    /// Returns the removal of a running member, if one is due. Call this for every inspection.
    pub fn next_step(&mut self, findings: &Findings<'_>, auto: &Auto, now: Time) -> Option<Step> {
        let lasted_ms = |since: &mut Option<Time>, holds: bool| {
            *since = holds.then(|| since.unwrap_or(now));
            since.map(|since| now - since)
        };
        let idle = findings.idle_learner(auto);
        let idle_ms = lasted_ms(&mut self.learner_since, idle.is_some());
        let surplus_ms = lasted_ms(&mut self.voters_since, findings.has_surplus(auto));

        if !findings.has_quorum() {
            return None;
        }
        if idle_ms >= Some(IDLE_LEARNER_TIMEOUTS * auto.election_ms) {
            return Some(Step::new(StepKind::Dismiss, idle?.member));
        }

        // The wait lets the operator stop the hosts that are to go.
        let is_due = surplus_ms? >= auto.replace_after_ms? && !findings.is_corrupt;
        if !is_due {
            return None;
        }
        let voter = findings.last_running_voter()?;
        Some(Step::new(StepKind::Shrink, voter.member))
    }
}

impl Findings<'_> {
    pub fn size(&self, auto: &Auto) -> usize {
        self.staying_sizes().fold(auto.size, usize::max)
    }

    fn staying_sizes(&self) -> impl Iterator<Item = usize> {
        self.voters().filter(|found| !found.is_stopping).filter_map(|found| found.size)
    }

    /// The voter that should lead, if the leader waits to stop while the cluster shrinks. A leader never removes itself.
    pub fn transferee(&self) -> Option<MemberId> {
        let is_due = self.voters().any(|found| found.member.id == self.leader_id && found.is_stopping)
            && self.staying_sizes().max()? < self.voters().count();
        if !is_due {
            return None;
        }

        let is_fit =
            |found: &&Finding<'_>| found.is_dependable() && !found.is_stopping && found.size.is_some();
        self.voters().find(is_fit).map(|found| found.member.id)
    }

    fn has_surplus(&self, auto: &Auto) -> bool {
        self.voters().count() > self.size(auto)
    }

    /// Returns the removal of a dead or failing voter that needs no successor.
    pub(super) fn remove_dead_surplus(&self, auto: &Auto) -> Option<Step> {
        if !self.has_surplus(auto) {
            return None;
        }

        let dead = self.replaceable(auto, auto.replace_after_ms?);
        let dead = dead.max_by_key(|found| (found.unreachable_ms, found.failing_ms))?;
        Some(Step::new(StepKind::Shrink, dead.member))
    }

    /// The voter whose name is last, as `m10` is after `m9`, but never the leader. `None` unless all voters are sound.
    /// If a voter waits to stop, it is the one to go. It stops first, which spares its clients, unless the quorum needs it.
    fn last_running_voter(&self) -> Option<&Finding<'_>> {
        let is_sound = |found: &Finding<'_>| {
            found.is_current
                && !found.member.is_reserved()
                && found.failing_ms == 0
                && !found.is_starting
                && found.size.is_some()
        };
        if !self.voters().all(is_sound) {
            return None;
        }

        let voters = self.voters().count();
        let all_stay = !self.voters().any(|found| found.is_stopping);
        let may_go = |found: &Finding<'_>| all_stay || found.is_stopping && voters == quorum(voters);
        let others = self.voters().filter(|found| found.member.id != self.leader_id && may_go(found));
        others.max_by_key(|found| (found.member.attributes.name.len(), &found.member.attributes.name))
    }

    /// The learner under `auto`, if no place is free or about to be.
    fn idle_learner(&self, auto: &Auto) -> Option<&Finding<'_>> {
        let is_staying = |found: &Finding<'_>| !found.member.is_reserved();
        if self.has_place(auto) || !self.voters().all(is_staying) {
            return None;
        }
        self.learner()
    }
}
