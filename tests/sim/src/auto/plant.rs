//! Bugs planted under `auto`. As in [`crate::plant`], the code under test is unchanged, and each bug is imitated at its
//! boundary.

use super::{AutoWorld, Input, hosts::Program};
use auto::{Auto, Newcomer, Rejoin, Verdict};
use proto::raftpb::{ConfChange, ConfChangeType};
use server::Exit;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// A newcomer takes the length of a partial list for the size of the cluster.
    PartialList,
    /// The leader removes a dead voter as soon as a successor is admitted.
    EarlyRemoval,
    /// A learner counts towards the quorum that must remain when a member stops.
    CountedLearner,
    /// A member gives up its data as soon as it meets a cluster that was recovered from its own.
    HastySurrender,
}

impl Bug {
    pub const ALL: [Bug; 4] = [Bug::PartialList, Bug::EarlyRemoval, Bug::CountedLearner, Bug::HastySurrender];
}

impl AutoWorld {
    /// Called before a newcomer receives a list of `len` hosts.
    pub(super) fn plant_list(&mut self, slot: usize, len: usize) {
        if self.bug == Some(Bug::PartialList) && len != self.hosts[slot].list.len() {
            let auto = Auto { size: len.min(self.plan.size), ..self.auto(slot) };
            if let Ok(newcomer) = Newcomer::open(self.hosts[slot].data_dir(), auto, self.draw.number()) {
                self.hosts[slot].program = Program::Newcomer(Box::new(newcomer));
            }
        }
    }

    /// Called before a member's turn.
    pub(super) fn plant_removal(&mut self, slot: usize) {
        let Some(member) = self.hosts[slot].member().filter(|_| self.bug == Some(Bug::EarlyRemoval)) else {
            return;
        };
        let (members, settings) = (member.state().members(), member.settings());
        let is_idle = member.applied_index() == member.consensus().node().last_index();
        let is_dead = |id: &u64| {
            self.clusters[&settings.cluster_id].was_silent(settings.member_id, *id, self.now, self.now)
        };
        let node_id = members.voters().map(|voter| voter.id).find(is_dead);
        if is_idle && node_id.is_some() && members.len() > self.plan.size {
            let r#type = Some(ConfChangeType::ConfChangeRemoveNode as i32);
            let change = ConfChange { r#type, node_id, ..ConfChange::default() };
            self.with_process(slot, |process, _| process.server.member_mut().append_change(change));
        }
    }

    /// Called before a member's input.
    pub(super) fn plant_surrender(&mut self, slot: usize, input: &Input) {
        if self.bug == Some(Bug::HastySurrender) && self.shows_recovery(slot, input) {
            self.exited(slot, Exit::Rejoin(Rejoin::Recovered));
        }
    }

    pub(super) fn plant_verdict(&self, verdict: Verdict) -> Verdict {
        match (self.bug, verdict) {
            (Some(Bug::CountedLearner), Verdict::No(reason))
                if reason.contains("a quorum needs") && self.learner().is_some() =>
            {
                Verdict::Yes(reason)
            }
            (_, verdict) => verdict,
        }
    }
}
