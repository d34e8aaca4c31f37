//! Plays the operator who changes `--quorate-cluster-size`. Each host gets the new size at its next start, or from its file.

use super::{
    AutoWorld, Count, ELECTION, Event, Fault,
    hosts::{Presence, STOP_WAIT},
    recovery::Recovery,
    safety::ensure,
};
use crate::{process::Due, schedule::MS, simulation::Simulation};
use auto::StepKind;
use server::PeerEvent;

impl AutoWorld {
    /// True if the cluster is whole and has finished its last change of size.
    pub(super) fn may_resize(&self) -> bool {
        self.recovery != Recovery::Pending
            && self.leader().is_some()
            && self.members().count() == self.plan.size
            && self.voters().len() == self.plan.size
            && self.present().all(|slot| !self.has_old_size(slot))
    }

    pub(super) fn has_old_size(&self, slot: usize) -> bool {
        self.is_up(slot) && self.hosts[slot].size != self.plan.size
    }

    /// True while the leader may remove a voter that runs.
    pub(super) fn is_shrinking(&self) -> bool {
        self.members().filter(|member| !member.is_learner).count() > self.plan.size
    }

    /// Goes from three voters to five, or from another number to three. Some of the voters that are too many vanish.
    pub(super) fn resize_at_random(&mut self) {
        let size = if self.plan.size == 3 { 5 } else { 3 };
        for _ in size..self.plan.size {
            let slot = *self.env.draw.pick(&self.voters());
            if self.env.draw.percent(60) && self.is_replaceable(slot) {
                self.withdraw(slot, Presence::Destroyed);
            }
        }
        self.resize(size);
        for slot in self.present().collect::<Vec<_>>() {
            let fault = *self.env.draw.pick(&[Fault::Kill, Fault::PowerLoss]);
            self.env.after(MS, 8 * ELECTION, Event::Fault(fault, slot));
        }
    }

    fn resize(&mut self, size: usize) {
        self.env.tell(format_args!("The operator sets the size to {size}."));
        self.plan.size = size;
        self.clusters.values_mut().for_each(|cluster| _ = cluster.sizes.insert(size));
        for _ in self.present().count()..size {
            let slot = self.add_host(None, None);
            self.env.start_after(MS, 5 * ELECTION, slot);
        }
    }

    /// Sets the size, and restarts one host after the other.
    fn roll_out_size(&mut self, size: usize) -> Result<(), String> {
        self.resize(size);
        for slot in self.present().collect::<Vec<_>>() {
            if self.has_old_size(slot) {
                self.restart(slot, ELECTION);
                self.run_for(4 * ELECTION);
            }
        }
        self.await_whole()
    }

    /// Grows, shrinks after two hosts have vanished, shrinks while all hosts run, and grows again.
    pub(super) fn grow_and_shrink(&mut self) -> Result<(), String> {
        self.assemble(3, 0)?;
        self.roll_out_size(5)?;
        self.voters()[..2].iter().for_each(|slot| self.withdraw(*slot, Presence::Destroyed));
        [3, 1, 3].into_iter().try_for_each(|size| self.roll_out_size(size))
    }

    /// Lets a running host read the new size.
    fn update_size_file(&mut self, slot: usize) {
        self.hosts[slot].size = self.plan.size;
        self.env.due_at(self.env.now, slot, Due::Peer(PeerEvent::ClusterSize(self.plan.size)));
    }

    /// Grows and shrinks without a restart. The hosts that are too many are signalled together, and may include the leader.
    pub(super) fn scale_pods(&mut self) -> Result<(), String> {
        self.plan.replace_after = 4 * ELECTION;
        self.assemble(3, 0)?;
        for size in [5, 3, 1, 3] {
            let mut staying = self.voters();
            let first = self.env.draw.below(staying.len() as u64) as usize;
            staying.rotate_left(first);
            let deleted = staying.split_off(size.min(staying.len()));
            self.resize(size);
            let mut waiting = deleted.clone();
            for slot in &staying {
                waiting = self.signal(&waiting, ELECTION);
                self.update_size_file(*slot);
            }
            waiting = self.signal(&waiting, STOP_WAIT - 10 * ELECTION);
            // A removed member ends its process, so it does not agree to stop.
            ensure(!self.voters().iter().any(|slot| waiting.contains(slot)), || {
                format!("{waiting:?} still wait")
            })?;
            deleted.iter().for_each(|slot| self.withdraw(*slot, Presence::Destroyed));
            self.await_whole()?;
            let voters = self.voters();
            ensure(staying.iter().all(|slot| voters.contains(slot)), || {
                "a pod that stays was removed".into()
            })?;
        }
        Ok(())
    }

    /// Gives all hosts but one a size that is too small. Whichever of them leads, no voter is removed.
    pub(super) fn mistype_size(&mut self) -> Result<(), String> {
        let voters = self.assemble(3, 0)?;
        self.plan.size = 1;
        for slot in &voters[1..] {
            self.crash(*slot);
            self.start(*slot);
            self.run_for(4 * ELECTION);
        }
        self.plan.size = 3;
        for slot in voters {
            self.inject(Fault::MoveLeader, slot);
            self.run_for(15 * ELECTION + self.plan.replace_after);
        }
        ensure(self.counted(Count::Step(StepKind::Shrink)) == 0, || "the cluster has shrunk".into())
    }

    /// Restarts a voter so slowly that the spare is admitted. Afterwards it must be a spare again.
    pub(super) fn short_restart(&mut self) -> Result<(), String> {
        self.plan.replace_after = 60 * ELECTION;
        let voters = self.assemble(3, 1)?;
        let slot = *self.env.draw.pick(&voters);
        self.crash(slot);
        self.cue("the admission", |world| world.learner().is_some())?;
        self.start(slot);
        self.cue("the learner's dismissal", |world| world.members().count() == 3)?;
        ensure(self.voters() == voters, || "a voter was replaced".into())
    }
}
