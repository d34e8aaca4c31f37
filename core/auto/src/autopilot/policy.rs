//! The leader's decisions, as functions of one inspection of the cluster.
//!
//! A replacement admits a learner, waits until it has caught up, removes the dead voter, and only then promotes the
//! learner. In the other order, a cluster of three would briefly need three of four votes, and would stop for good if the
//! successor died. In this order no quorum ever depends on the successor, except when a single voter gets its second.
//! `tests/models/replacement.pml` checks these rules.
//!
//! The price is that a cluster of three has two voters for about a second. If the successor dies just then, that lasts
//! until the next newcomer arrives.

mod surplus;

pub(super) use surplus::Surplus;

use super::{
    obstacle::Obstacle,
    step::{Step, StepKind, placeholder_urls},
};
use crate::{Auto, protocol::Host};
use state::member::Member;
use units::{MemberId, quorum};

/// A voter counts as unreachable, and a successor may start to catch up, after this many election timeouts.
pub(super) const UNREACHABLE_TIMEOUTS: u64 = 2;

/// The result of an inspection for one member.
#[derive(Debug)]
pub(super) struct Finding<'a> {
    pub member: &'a Member,
    /// True if the member has responded during the inspection, has stored all entries that were committed before it, and
    /// has applied the last change of membership.
    pub is_current: bool,
    /// True if the member has yet to publish its attributes, which would erase a reservation.
    pub is_starting: bool,
    /// True if the member has been told to stop, and waits until that is safe.
    pub is_stopping: bool,
    /// True if the member runs, but makes no reports: it is Go etcd or an older Quorate.
    pub is_legacy: bool,
    /// The member's `--quorate-cluster-size`, if it has answered and runs under `auto`.
    pub size: Option<usize>,
    /// How long a majority of the voters, including the leader, has had no contact with the member.
    pub unreachable_ms: u64,
    /// How long the member has had a hung disk or has been in a crash loop.
    pub failing_ms: u64,
}

#[derive(Debug)]
pub(super) struct Findings<'a> {
    pub members: Vec<Finding<'a>>,
    /// The applicants that have answered at their advertised URLs, in the order of their arrival.
    pub applicants: Vec<&'a Host>,
    /// True if an applicant was asked, and has not answered.
    pub has_silent_applicant: bool,
    pub leader_id: MemberId,
    pub learners_max: usize,
    /// True while the CORRUPT alarm is active. The damaged data may be the leader's, which a successor would copy.
    pub is_corrupt: bool,
}

impl Finding<'_> {
    /// True if the member is current and not about to restart. A leaving member counts while it runs: it does not come
    /// back, so a repair that waited for the end of its reservation would wait for ever.
    fn is_dependable(&self) -> bool {
        self.is_current && (!self.member.is_reserved() || self.member.is_leaving())
    }

    /// True if the member was allowed to leave and has stopped, so that its return is not worth waiting for.
    fn has_left(&self, auto: &Auto) -> bool {
        self.member.is_leaving()
            && auto.replace_after_ms.is_some()
            && self.unreachable_ms >= UNREACHABLE_TIMEOUTS * auto.election_ms
    }
}

impl Findings<'_> {
    pub fn voters(&self) -> impl Iterator<Item = &Finding<'_>> {
        self.members.iter().filter(|found| !found.member.is_learner)
    }

    fn dependable(&self) -> usize {
        self.voters().filter(|found| found.is_dependable()).count()
    }

    pub fn has_quorum(&self) -> bool {
        self.dependable() >= quorum(self.voters().count())
    }

    fn learner(&self) -> Option<&Finding<'_>> {
        self.members.iter().find(|found| found.member.is_learner && found.member.attributes.is_auto)
    }

    /// True if the voters that seem to stay are fewer than the size.
    fn has_place(&self, auto: &Auto) -> bool {
        self.voters().count() - self.replaceable(auto, 0).count() < self.size(auto)
    }

    /// True if a voter is missing, and the larger quorum would not depend on the new one. A sole voter has no such
    /// choice.
    fn may_grow(&self, auto: &Auto) -> bool {
        let voters = self.voters().count();
        voters < self.size(auto) && (voters == 1 || self.dependable() >= quorum(voters + 1))
    }

    /// The voters that were started with `auto` and have been unreachable or failing for at least `for_ms`. A failing
    /// voter may still help the quorum, so it counts only while a quorum of the others is sound.
    fn replaceable(&self, auto: &Auto, for_ms: u64) -> impl Iterator<Item = &Finding<'_>> {
        let for_ms =
            auto.replace_after_ms.map_or(u64::MAX, |_| for_ms.max(UNREACHABLE_TIMEOUTS * auto.election_ms));
        let staying = self.voters().filter(|found| !found.member.is_reserved());
        let sound = staying.filter(|found| found.is_current && found.failing_ms == 0).count();
        let can_spare = sound >= quorum(self.voters().count());

        self.voters().filter(move |found| {
            let is_dead = found.unreachable_ms >= for_ms || found.has_left(auto);
            let is_failing = can_spare && found.failing_ms >= for_ms;
            found.member.attributes.is_auto && (is_dead || is_failing)
        })
    }

    /// Returns the next change of membership, or the reason why there is none. `overdue` is a learner that has been silent
    /// or stuck for too long.
    pub fn next_repair(&self, auto: &Auto, overdue: Option<&Member>) -> Result<Step, Obstacle> {
        if !self.has_quorum() {
            return Err(Obstacle::NoQuorum);
        }
        if let Some(learner) = overdue {
            return Ok(Step::new(StepKind::Clear, learner));
        }
        if self.is_corrupt {
            return Err(Obstacle::Corrupt);
        }

        if let Some(step) = self.remove_dead_surplus(auto).or_else(|| self.withdraw_unstarted(auto)) {
            return Ok(step);
        }
        match self.learner() {
            Some(learner) if self.should_yield(learner, auto) || learner.has_left(auto) => {
                Ok(Step::new(StepKind::Clear, learner.member))
            }
            Some(learner) => self
                .advance_learner(learner, auto)
                .ok_or_else(|| Obstacle::OtherJoining(learner.member.name_or_id())),
            None => self.admit(auto),
        }
    }

    /// Removes a member that an operator has added, and whose absence keeps a newcomer out. A newcomer takes the ID of such a
    /// learner at its address, but not that of a voter, which may have voted.
    fn withdraw_unstarted(&self, auto: &Auto) -> Option<Step> {
        let is_in_the_way = |found: &&Finding<'_>| match found.member.is_learner {
            false => {
                found.unreachable_ms > 0 && self.applicants.iter().any(|host| has_address(found.member, host))
            }
            true => {
                auto.replace_after_ms.is_some_and(|ms| found.unreachable_ms >= ms.max(1))
                    && self.has_place(auto)
                    && !self.applicants.is_empty()
                    && !self.applicants.iter().any(|host| found.member.peer_urls == host.peer_urls)
            }
        };

        let mut added = self
            .members
            .iter()
            .filter(|found| !found.member.is_started() && !found.member.attributes.is_auto);
        added.find(is_in_the_way).map(|found| Step::new(StepKind::Withdraw, found.member))
    }

    /// True if a learner has been failing for as long as a voter may, and another newcomer waits.
    fn should_yield(&self, learner: &Finding<'_>, auto: &Auto) -> bool {
        !self.applicants.is_empty() && auto.replace_after_ms.is_some_and(|ms| learner.failing_ms >= ms.max(1))
    }

    fn advance_learner(&self, learner: &Finding<'_>, auto: &Auto) -> Option<Step> {
        let successor = learner.member;
        if !learner.is_current || !successor.is_started() || successor.is_reserved() {
            return None;
        }

        // Growing comes first. Otherwise successors that die before their promotion would shrink the cluster step by step.
        if self.may_grow(auto) {
            return Some(Step::new(StepKind::Promote, successor));
        }

        // The successor replaces the voter that has its name, or else one that has released its address, or else the
        // one that has been gone for longest.
        let dead = self.replaceable(auto, auto.replace_after_ms?).max_by_key(
            |Finding { member, unreachable_ms, failing_ms, .. }| {
                let is_namesake = member.attributes.name == successor.attributes.name;
                (is_namesake, member.peer_urls == placeholder_urls(member.id), *unreachable_ms, *failing_ms)
            },
        )?;
        Some(Step { successor: Some(successor.id), ..Step::new(StepKind::Remove, dead.member) })
    }

    fn admit(&self, auto: &Auto) -> Result<Step, Obstacle> {
        let dead = || self.replaceable(auto, 0).map(|found| found.member);
        let is_needed = self.may_grow(auto) || dead().next().is_some();
        if !self.has_place(auto) || !is_needed {
            return Err(self.why_no_place(auto));
        }
        if self.members.len() - self.voters().count() >= self.learners_max {
            return Err(Obstacle::TooManyLearners);
        }

        // A host with the name or the address of a dead voter goes first. The stable sort keeps the others in the
        // order of their arrival.
        let mut applicants = self.applicants.clone();
        applicants.sort_by_key(|host| {
            !dead().any(|dead| dead.attributes.name == host.name || has_address(dead, host))
        });

        let mut obstacle = match self.has_silent_applicant {
            true => Obstacle::Unreachable,
            false => Obstacle::Admitting,
        };
        for host in applicants {
            match self.members.iter().map(|found| found.member).find(|member| has_address(member, host)) {
                None => {
                    let member_id = host.learner_id();
                    let name = host.name.clone();
                    let peer_urls = host.peer_urls.clone();
                    return Ok(Step { kind: StepKind::Admit, member_id, name, peer_urls, successor: None });
                }
                Some(owner) if dead().any(|dead| dead.id == owner.id) => {
                    return Ok(Step::new(StepKind::Vacate, owner));
                }
                Some(owner) => obstacle = self.why_kept(owner, auto),
            }
        }
        Err(obstacle)
    }

    fn why_no_place(&self, auto: &Auto) -> Obstacle {
        match self.voters().find(|found| !found.is_current) {
            Some(found) if self.voters().count() <= self.size(auto) => self.why_kept(found.member, auto),
            None if self.voters().count() < self.size(auto) => Obstacle::MemberStopping,
            _ => Obstacle::Full { voters: self.voters().count() },
        }
    }

    /// Explains why a member that is in a newcomer's way is not replaced. Only an obstacle that will last needs an operator.
    fn why_kept(&self, member: &Member, auto: &Auto) -> Obstacle {
        let name = member.name_or_id();
        let id = member.id;

        let witnesses = self.voters().filter(|found| !found.is_legacy && found.member.id != id).count();
        if !member.is_started() && !member.attributes.is_auto {
            Obstacle::Unstarted(name)
        } else if !member.attributes.is_auto {
            Obstacle::NotAuto { name, id }
        } else if auto.replace_after_ms.is_none() {
            Obstacle::ReplacementOff { name, id }
        } else if witnesses < quorum(self.voters().count()) && self.voters().any(|found| found.is_legacy) {
            Obstacle::NoWitnesses { name, id }
        } else {
            Obstacle::NotYetUnreachable(name)
        }
    }
}

fn has_address(member: &Member, host: &Host) -> bool {
    member.peer_urls.iter().any(|url| host.peer_urls.contains(url))
}

#[cfg(test)]
pub(super) mod tests;
