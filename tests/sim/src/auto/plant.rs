//! Bugs planted under `auto`. As in [`crate::plant`], the code under test is unchanged, and each bug is imitated at its
//! boundary.

use super::AutoWorld;
use crate::{plant::Bug, process::Due, simulation::Simulation};
use auto::{Auto, Newcomer, Rejoin, Verdict};
use proto::raftpb::{ConfChange, ConfChangeType};
use server::Exit;
use units::MemberId;

impl AutoWorld {
    /// Called before a newcomer receives a list of `len` hosts.
    pub(super) fn plant_list(&mut self, slot: usize, len: usize) {
        if self.env.bug == Some(Bug::PartialList) && len != self.hosts[slot].list.len() {
            let auto = Auto { size: len.min(self.plan.size), ..self.auto(slot) };
            if let Ok(newcomer) = Newcomer::open(self.data_dir(slot), auto, self.env.draw.number()) {
                self.hosts[slot].newcomer = Some(newcomer);
            }
        }
    }

    /// Called before a member's input.
    pub(super) fn plant_removal(&mut self, slot: usize, due: &Due) {
        let strikes = self.env.bug == Some(Bug::EarlyRemoval) && matches!(due, Due::Turn(_));
        if !strikes {
            return;
        }

        let Some(member) = self.env.member(slot) else { return };
        let members = member.state().members();
        let settings = member.settings();
        let is_idle = member.applied_index() == member.consensus().node().last_index();
        let is_dead = |id: &MemberId| {
            self.clusters[&settings.cluster_id].was_silent(
                settings.member_id,
                *id,
                self.env.now,
                self.env.now,
            )
        };
        let node_id = members.voters().map(|voter| voter.id).find(is_dead).map(|id| id.0);
        if is_idle && node_id.is_some() && members.len() > self.plan.size {
            let r#type = Some(ConfChangeType::ConfChangeRemoveNode as i32);
            let change = ConfChange { r#type, node_id, ..ConfChange::default() };
            self.with_process(slot, |process, _| process.server.member_mut().append_change(change));
        }
    }

    /// Called before a member's input.
    pub(super) fn plant_surrender(&mut self, slot: usize, due: &Due) {
        if self.env.bug == Some(Bug::HastySurrender) && self.shows_recovery(slot, due) {
            self.exited(slot, Exit::Rejoin(Rejoin::Recovered));
        }
    }

    pub(super) fn plant_verdict(&self, verdict: Verdict) -> Verdict {
        match (self.env.bug, verdict) {
            (Some(Bug::CountedLearner), Verdict::No(reason))
                if reason.contains("a quorum needs") && self.learner().is_some() =>
            {
                Verdict::Yes(reason)
            }
            (_, verdict) => verdict,
        }
    }
}
