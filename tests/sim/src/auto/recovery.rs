//! Destroys a majority, and plays the operator who runs `quorate restore`. All other hosts keep running.

use super::{
    AutoWorld, Count, Event,
    hosts::{Identity, Presence},
};
use crate::{boot, exemption::Exemption, schedule::SECOND, simulation::Simulation};
use disk::Disk;
use member::restart::recover::{self, Recovered};
use messages::log::Survivor;
use std::{error::Error, sync::Arc};

/// Exceeds the number of writes in a run.
pub(super) const REVISION_BUMP: i64 = 1_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Recovery {
    NotNeeded,
    Pending,
    Done,
}

/// The two clusters of a recovery, and the operator's decision between them.
#[derive(Clone, Debug)]
pub(super) struct Split {
    pub survivor: Survivor,
    pub recovered: Recovered,
    pub winner: Option<u64>,
}

impl AutoWorld {
    pub(super) fn may_lose_majority(&self) -> bool {
        let voters = self.voters();
        self.recovery == Recovery::NotNeeded
            && voters.len() == self.plan.size
            && !self.is_shrinking()
            && self.leader().is_some_and(|leader| self.survives_loss(leader))
    }

    pub(super) fn lose_majority(&mut self) {
        let mut voters = self.voters();
        for _ in 0..super::quorum(voters.len()) {
            let slot = voters.swap_remove(self.env.draw.below(voters.len() as u64) as usize);
            self.replace(slot, Presence::Destroyed);
        }
        self.recovery = Recovery::Pending;
        self.env.after(3 * SECOND, 8 * SECOND, Event::Recover);
    }

    pub(super) fn recover(&mut self) {
        let result = self.try_recover().map_err(|error| format!("the recovery failed: {error}"));
        self.check(result);
    }

    fn try_recover(&mut self) -> Result<(), Box<dyn Error>> {
        let Split { survivor, .. } = self.recover_from(self.best_survivor()?)?;
        let uncertain =
            self.clients.acknowledged.extract_if(.., |(_, revision)| *revision > survivor.revision).count();
        (0..uncertain).for_each(|_| self.env.exempt(Exemption::WriteOfLostMajority));
        Ok(())
    }

    /// The host of the voter with the most up-to-date log.
    pub(super) fn best_survivor(&self) -> Result<usize, Box<dyn Error>> {
        let mut logs = Vec::new();
        for slot in self.voters() {
            let copy: Arc<dyn Disk> = Arc::new(self.env.machines[slot].disk.fork());
            logs.push((recover::inspect(&copy, &boot::layout())?.last, slot));
        }
        Ok(logs.into_iter().max().ok_or("no voter has survived")?.1)
    }

    /// Stops the member on `slot`, recovers the cluster from it, and starts it again.
    pub(super) fn recover_from(&mut self, slot: usize) -> Result<Split, Box<dyn Error>> {
        self.crash(slot);
        let disk = self.data_dir(slot).disk;
        let layout = boot::layout();
        let survivor = recover::inspect(&disk, &layout)?;
        let recovered =
            recover::prepare(&disk, &layout, self.env.draw.number(), REVISION_BUMP)?.commit(&*disk)?;
        self.env.tell(format_args!("The operator recovers the cluster from m{slot}."));
        self.env.count(Count::Recovery);
        self.clusters.entry(survivor.cluster_id).or_default().is_superseded = true;
        self.clusters.insert(recovered.cluster_id, self.new_cluster());
        self.current = Some(recovered.cluster_id);
        self.recovery = Recovery::Done;
        self.hosts[slot].identity = Identity { cluster: recovered.cluster_id, member: recovered.member_id };
        self.start(slot);
        Ok(self.split.insert(Split { survivor, recovered, winner: None }).clone())
    }
}
