//! Scripts in which raft wants a snapshot from an outvoted member, or for one.

use super::World;
use crate::{lie, schedule::SECOND, simulation::Simulation};
use disk::sim::Crash;
use member::{Member, raft::ReturnStage};
use messages::refusal::ClientRefusal;

impl World {
    pub(super) fn outvoted_leader(&mut self, old: usize, [wrong, behind]: [usize; 2]) -> Result<(), String> {
        self.outvote(wrong)?;
        self.leave_behind(behind, wrong)?;
        self.stop(old, Crash::Killed, None);
        self.start(behind);

        let owes_snapshot = |member: &Member| {
            member.consensus().node().returns().any(|it| it.stage == ReturnStage::AwaitsSnapshot)
        };
        self.cue("the need for a snapshot", |world| world.member_is(wrong, owes_snapshot))?;
        self.cue("the leader to step down", |world| {
            world.member_is(wrong, |it| !it.consensus().is_leader())
        })?;

        self.start(old);
        self.cue("the right data", |world| world.serves(behind) && !world.is_wrong(behind))
    }

    pub(super) fn outvoted_follower(&mut self, leader: usize, wrong: usize) -> Result<(), String> {
        self.outvote(wrong)?;
        self.leave_behind(wrong, leader)?;
        self.start(wrong);

        self.cue("the member to answer the operator", |world| world.serves(wrong))?;
        match self.env.process(wrong).and_then(|process| process.server.api().refusal()) {
            Some(ClientRefusal::Outvoted) => Ok(()),
            _ => Err("the member serves stale reads".into()),
        }
    }

    /// Changes a value in the member's database, and waits for the verdict.
    fn outvote(&mut self, slot: usize) -> Result<(), String> {
        self.run_for(2 * SECOND);
        self.stop(slot, Crash::Killed, None);

        let has_changed = lie::change_value(&self.env.machines[slot].disk, &mut self.env.draw);
        if !has_changed.map_err(|error| error.to_string())? {
            return Err("the database has no value".into());
        }
        self.make_wrong(slot);

        self.start(slot);
        self.cue("the verdict", |world| world.is_outvoted(slot))
    }

    /// Stops a member, and waits until `sender` lacks the entries that would bring it up to date.
    fn leave_behind(&mut self, slot: usize, sender: usize) -> Result<(), String> {
        let next = self.last_index(slot) + 1;
        self.stop(slot, Crash::Killed, None);

        let has_trimmed =
            |it: &Member| it.applied_index() >= next && it.consensus().node().entry(next).is_none();
        self.cue("a trimmed log", |world| world.member_is(sender, has_trimmed))
    }
}
