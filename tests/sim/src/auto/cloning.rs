//! A cloned disk: a new host starts from a volume snapshot of a running host, and must never act as that host's member.

use super::{AutoWorld, Count, ELECTION, hosts::Presence, safety::ensure};
use crate::{machine::power_loss, simulation::Simulation};
use units::MemberId;

impl AutoWorld {
    pub(super) fn cloned_disk(&mut self) -> Result<(), String> {
        let size = *self.env.draw.pick(&[1, 3, 3, 5]);
        let spares = self.env.draw.below(2) as usize;
        let voters = self.assemble(size, spares)?;
        let original = self.env.draw.below(self.hosts.len() as u64) as usize;
        let disk = self.env.machines[original].disk.fork();
        let identity = self.hosts[original].identity;
        disk.crash(power_loss(&mut self.env.draw));
        let age = *self.env.draw.pick(&[0, ELECTION, 15 * ELECTION]);
        self.run_for(age);

        let clone = self.add_host(None, None);
        self.env.tell(format_args!("m{clone} has a copy of the disk of m{original}."));
        self.env.machines[clone].disk = disk;
        self.hosts[clone].identity = identity;
        self.start(clone);
        // An election tempts the clone to vote.
        if let Some(leader) = self.leader().filter(|leader| *leader != original) {
            self.restart(leader, 3 * ELECTION);
        }
        self.cue("the clone to become a newcomer", |world| {
            world.hosts[clone].identity.member == MemberId::NONE
        })?;
        ensure(self.counted(Count::SetAside) == u64::from(voters.contains(&original)), || {
            "the original has given up its data".into()
        })?;
        self.await_whole()?;
        self.await_write()?;
        if let Some(lost) = voters.into_iter().find(|slot| self.survives_loss(*slot)) {
            self.withdraw(lost, Presence::Destroyed);
        }
        Ok(())
    }

    /// True if an earlier host runs the same member as the one on `slot`.
    pub(super) fn is_clone(&self, slot: usize) -> bool {
        self.host_of(self.hosts[slot].identity.member).is_some_and(|original| original < slot)
    }
}
