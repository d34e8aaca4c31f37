//! Scripts in which a repair or a copy could do harm.

use super::World;
use crate::{
    lie,
    machine::power_loss,
    schedule::{MS, SECOND},
    simulation::Simulation,
};
use disk::sim::Crash;
use proto::raftpb::MessageType;
use upkeep::repair::Step;

impl World {
    pub(super) fn repair_under_wrong_leader(&mut self, wrong: usize, damaged: usize) -> Result<(), String> {
        self.run_for(SECOND);
        self.stop(damaged, Crash::Killed, None);
        self.stop(wrong, Crash::Killed, None);
        if !lie::change_value(&self.env.machines[wrong].disk, &mut self.env.draw)
            .map_err(|error| error.to_string())?
        {
            return Err("the leader's database has no value".into());
        }
        self.make_wrong(wrong);
        lie::overwrite_meta_pages(&self.env.machines[damaged].disk).map_err(|error| error.to_string())?;
        self.hosts[damaged].was_damaged = true;
        self.start(wrong);
        self.until(super::CUE_WITHIN, |world| {
            let leader = world.leader().ok_or("there is no leader")?;
            let id = world.hosts[wrong].member_id;
            if leader == wrong && world.serves(wrong) {
                return Ok(());
            }
            world.with_process(leader, |process, _| process.server.member_mut().transfer_leader(id));
            Err("the wrong member does not lead".into())
        })?;
        if !self.is_wrong(wrong) {
            // It has needed a snapshot.
            return self.repair_under_wrong_leader(wrong, damaged);
        }
        self.start(damaged);
        self.cue("the repair", |world| world.serves(damaged))?;
        if self.hosts.len() > 3 && self.hosts[damaged].wrongness.has_installed_wrong {
            return Err("the member has copied a source that the others contradict".into());
        }
        Ok(())
    }

    pub(super) fn refill_beside_one_voter(
        &mut self,
        leader: usize,
        [damaged, gone]: [usize; 2],
    ) -> Result<(), String> {
        self.stop(damaged, Crash::Killed, None);
        lie::delete_log(&self.env.machines[damaged].disk).map_err(|error| error.to_string())?;
        self.hosts[damaged].was_damaged = true;
        // The repair ends with a proposal of the member.
        self.lost_messages = vec![MessageType::MsgProp];
        self.start(damaged);
        let refills = |world: &World| {
            world.env.process(damaged).is_some_and(|it| it.repair_step() == Some(Step::RefillsLog))
        };
        self.cue("the refill", refills)?;
        let pause = self.env.draw.below(500 * MS);
        self.run_for(pause);
        self.stop(gone, Crash::Killed, None);
        self.stop(leader, Crash::Killed, Some(SECOND));
        self.lost_messages.clear();
        self.cue("a leader of the two voters", |world| world.serves(damaged) && world.serves(leader))
    }

    pub(super) fn clone_member(&mut self, leader: usize) -> Result<(), String> {
        let original = self.any_machine();
        let clone = self.hosts.len();
        let disk = self.env.machines[original].disk.fork();
        disk.crash(power_loss(&mut self.env.draw));
        let age = *self.env.draw.pick(&[0, SECOND, 5 * SECOND]);
        self.run_for(age);
        let same_url = self.env.draw.percent(50).then(|| self.hosts[original].peer_url.clone());
        self.make_machine(
            format!("m{clone}"),
            same_url.unwrap_or(format!("http://m{clone}:2380")),
            self.hosts[original].boot.state,
        );
        self.env.tell(format_args!("m{clone} has a copy of the disk of m{original}."));
        self.env.machines[clone].disk = disk;
        self.hosts[clone].is_clone = true;
        self.start(clone);
        // An election tempts the clone to vote.
        if leader != original && self.env.draw.percent(50) {
            self.stop(leader, Crash::Killed, Some(SECOND));
        }
        self.cue("the clone to exit", |world| world.hosts[clone].removed)
    }
}
