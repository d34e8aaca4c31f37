//! Removes the members that a cluster does not need: voters beyond `--quorate-cluster-size`, and a learner with no
//! voter to replace.
//!
//! The desired size is the largest `--quorate-cluster-size` among the running voters. So a cluster shrinks only once
//! all of them have the smaller size, and neither a mistake on one host nor a change of leader removes a voter. The
//! size of a voter that waits to stop is ignored, because a deleted pod gets no new settings.
//! `tests/models/replacement.pml` checks these rules.
//!
//! A leader never removes itself. If it waits to stop while the cluster shrinks, it transfers the leadership.

use super::{Finding, Findings};
use crate::{
    Auto,
    autopilot::step::{Step, StepKind},
};
use units::{MemberId, Time, quorum};

/// Election timeouts after which the leader removes a learner that is not needed, because the cluster has all its voters.
/// `quorate member replace` frees a voter's place for its learner within that time.
const IDLE_LEARNER_TIMEOUTS: u64 = 10;

/// Tracks how long the cluster has had members that it does not need: too many voters, or a learner with no voter to replace.
#[derive(Debug, Default)]
pub struct Surplus {
    voters_since: Option<Time>,
    learner_since: Option<Time>,
}

impl Surplus {
    /// Returns the removal of a running member that the cluster does not need, if one is due. Call this after every
    /// poll of the cluster, because it also measures how long the surplus has lasted.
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

        // Remove a surplus voter only after `--quorate-replace-after`. Until then, the operator can choose which voters
        // are removed, by stopping their hosts.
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

    /// Returns the voter to which the leader should transfer leadership, if the leader has received a stop signal and the
    /// cluster has more voters than it should. A leader never removes itself, so another member must lead to remove it.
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

    /// Returns the removal of a dead or failing voter, if the cluster has more voters than it should and needs no replacement.
    pub(super) fn remove_dead_surplus(&self, auto: &Auto) -> Option<Step> {
        if !self.has_surplus(auto) {
            return None;
        }

        let dead = self.replaceable(auto, auto.replace_after_ms?);
        let dead = dead.max_by_key(|found| (found.unreachable_ms, found.failing_ms))?;
        Some(Step::new(StepKind::Shrink, dead.member))
    }

    /// Chooses the running voter to remove when the cluster shrinks: the follower whose name sorts last, with `m10`
    /// after `m9`. Returns `None` unless all voters are healthy.
    ///
    /// If a voter has received a stop signal and waits until stopping is safe, no other voter is chosen. That voter is
    /// chosen only if the quorum could not survive its stop. Otherwise it stops first and is removed later, which is
    /// gentler on its clients.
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

    /// Returns the learner that runs in `auto` mode if it is not needed: the cluster has all its voters, and none is
    /// about to stop.
    fn idle_learner(&self, auto: &Auto) -> Option<&Finding<'_>> {
        let is_staying = |found: &Finding<'_>| !found.member.is_reserved();
        if self.has_place(auto) || !self.voters().all(is_staying) {
            return None;
        }
        self.learner()
    }
}
