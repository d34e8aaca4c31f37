//! The leader's membership decisions, as pure functions of one *inspection*: a poll of all members and of the empty
//! hosts that ask to join.
//!
//! To replace a dead voter, the leader admits a learner (the *successor*), waits until it has caught up, removes the
//! dead voter, and only then promotes the learner. If it promoted first, a cluster of three would briefly need three of
//! four votes, and would stop for good if the successor died. In this order no quorum ever depends on the successor,
//! except when a cluster grows from one voter to two.
//! `tests/models/replacement.pml` checks these rules.
//!
//! The removal waits for `--quorate-replace-after`, because the voter may return. It does not wait for a voter that is
//! known to be gone: one that was permitted to leave, or at whose own address an empty host has answered.
//!
//! The price of this order is that a cluster of three has two voters for about a second. If the successor dies just
//! then, the cluster stays at two until the next empty host arrives.

mod surplus;

pub(super) use surplus::Surplus;

use super::{
    obstacle::Obstacle,
    step::{Step, StepKind, placeholder_urls},
};
use crate::{Auto, protocol::Host};
use state::member::Member;
use units::{MemberId, quorum};

/// Election timeouts without contact after which a voter counts as unreachable. A replacement may then join as a learner.
pub(super) const UNREACHABLE_TIMEOUTS: u64 = 2;

/// What the leader's poll of the cluster has found out about one member.
#[derive(Debug)]
pub(super) struct Finding<'a> {
    pub member: &'a Member,
    /// True if the member is up to date: it has responded during the poll, has stored all entries that were committed
    /// before the poll, and has applied the last membership change.
    pub is_current: bool,
    /// True if the member has yet to publish its attributes after a start. It cannot get permission to stop until then,
    /// because that permission is stored as an attribute, and publishing would erase it.
    pub is_starting: bool,
    /// True if the member has been told to stop, and waits until that is safe.
    pub is_stopping: bool,
    /// True if the member is Go etcd, which runs but does not answer the leader's status query.
    pub is_go: bool,
    /// The member's `--quorate-cluster-size`, if it has answered the leader's poll and runs with `--initial-cluster-state=auto`.
    pub size: Option<usize>,
    /// How long a majority of the voters, including the leader, has had no contact with the member.
    pub unreachable_ms: u64,
    /// How long the member has had a hung disk or has been in a crash loop.
    pub failing_ms: u64,
}

#[derive(Debug)]
pub(super) struct Findings<'a> {
    pub members: Vec<Finding<'a>>,
    /// The empty hosts that ask to join and have answered at their advertised URLs, in the order of their first requests.
    pub applicants: Vec<&'a Host>,
    /// True if a host that asks to join has not answered the leader at its advertised URLs.
    pub has_silent_applicant: bool,
    pub leader_id: MemberId,
    pub learners_max: usize,
    /// True while the CORRUPT alarm is active. The corrupt data may be the leader's, which a new member would copy.
    pub is_corrupt: bool,
}

impl Finding<'_> {
    /// True if the member is up to date, and has no permission to stop for a restart. A member that has permission to
    /// leave for good still counts while it runs. That permission ends only when the member is removed, so the member
    /// could never be replaced if its replacement had to wait for the permission to end.
    fn is_dependable(&self) -> bool {
        self.is_current && (!self.member.is_reserved() || self.member.is_leaving())
    }

    /// True if the leader has permitted the member to leave the cluster for good, and the member has since become
    /// unreachable. The leader then need not wait for it to come back.
    fn has_left(&self, auto: &Auto) -> bool {
        self.member.is_leaving() && self.is_unreachable(auto)
    }

    /// True if the member has been unreachable for long enough to get a successor. Always false if replacement is off.
    fn is_unreachable(&self, auto: &Auto) -> bool {
        auto.replace_after_ms.is_some() && self.unreachable_ms >= UNREACHABLE_TIMEOUTS * auto.election_ms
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

    /// True if the cluster has room for another voter: it has fewer than the desired number, not counting dead or failing ones.
    fn has_place(&self, auto: &Auto) -> bool {
        self.voters().count() - self.replaceable(auto, 0).count() < self.size(auto)
    }

    /// True if the cluster may gain a voter: it has too few, and the voters that are up to date and not about to restart
    /// would be a quorum even of the enlarged cluster. A cluster with one voter is exempt from the second condition,
    /// since a quorum of two must include the new voter.
    fn may_grow(&self, auto: &Auto) -> bool {
        let voters = self.voters().count();
        voters < self.size(auto) && (voters == 1 || self.dependable() >= quorum(voters + 1))
    }

    /// True if the member is unreachable, and an empty host has answered at its peer URL, in this inspection or before the
    /// member got its placeholder URL. The member has then lost its disk or its host.
    fn is_displaced(&self, found: &Finding<'_>, auto: &Auto) -> bool {
        let member = found.member;
        found.is_unreachable(auto)
            && (member.peer_urls == placeholder_urls(member.id)
                || self.applicants.iter().any(|host| has_address(member, host)))
    }

    /// The voters that were started with `auto`, and are known to be gone, or have been unreachable or failing for at least
    /// `for_ms`. A failing voter (hung disk, crash loop) may still help the quorum, so it is included only while the healthy
    /// voters are a quorum.
    fn replaceable(&self, auto: &Auto, for_ms: u64) -> impl Iterator<Item = &Finding<'_>> {
        let for_ms =
            auto.replace_after_ms.map_or(u64::MAX, |_| for_ms.max(UNREACHABLE_TIMEOUTS * auto.election_ms));
        let staying = self.voters().filter(|found| !found.member.is_reserved());
        let sound = staying.filter(|found| found.is_current && found.failing_ms == 0).count();
        let can_spare = sound >= quorum(self.voters().count());

        self.voters().filter(move |found| {
            let is_dead =
                found.unreachable_ms >= for_ms || found.has_left(auto) || self.is_displaced(found, auto);
            let is_failing = can_spare && found.failing_ms >= for_ms;
            found.member.attributes.is_auto && (is_dead || is_failing)
        })
    }

    /// Returns the next change of membership, or the reason why there is none. `overdue` is a learner that must be
    /// removed, because it has been silent or has made no progress for too long.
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

    /// Returns the removal of a member that an operator has added but never started, if that member keeps an empty host
    /// from joining. An unstarted learner is kept if an empty host has its address, because the host can take over its
    /// ID. An unstarted voter's ID cannot be taken over, because it may have voted.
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

    /// True if the learner should be removed so that a waiting empty host can join instead: the learner has had a hung
    /// disk, or has been in a crash loop, for `--quorate-replace-after`.
    fn should_yield(&self, learner: &Finding<'_>, auto: &Auto) -> bool {
        !self.applicants.is_empty() && auto.replace_after_ms.is_some_and(|ms| learner.failing_ms >= ms.max(1))
    }

    fn advance_learner(&self, learner: &Finding<'_>, auto: &Auto) -> Option<Step> {
        let successor = learner.member;
        if !learner.is_current || !successor.is_started() || successor.is_reserved() {
            return None;
        }

        // If the cluster has too few voters, promote the learner before removing any dead voter. If the removal came
        // first, each learner that died between that removal and its own promotion would shrink the cluster further.
        if self.may_grow(auto) {
            return Some(Step::new(StepKind::Promote, successor));
        }

        // Choose the dead voter that the learner replaces. Prefer one with the learner's name, then one whose peer URL
        // was freed for a new member to use, and then the one that has been unreachable for longest.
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

        // Among the empty hosts that ask to join, prefer one with the name or the address of a dead voter. The sort is
        // stable, so the other hosts stay in the order of their arrival.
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

    /// Explains why the leader does not replace `member`, which keeps an empty host from joining. The reasons that need
    /// an operator are checked first.
    fn why_kept(&self, member: &Member, auto: &Auto) -> Obstacle {
        let name = member.name_or_id();
        let id = member.id;

        let witnesses = self.voters().filter(|found| !found.is_go && found.member.id != id).count();
        if !member.is_started() && !member.attributes.is_auto {
            Obstacle::Unstarted(name)
        } else if !member.attributes.is_auto {
            Obstacle::NotAuto { name, id }
        } else if auto.replace_after_ms.is_none() {
            Obstacle::ReplacementOff { name, id }
        } else if witnesses < quorum(self.voters().count()) && self.voters().any(|found| found.is_go) {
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
