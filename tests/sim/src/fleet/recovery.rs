//! Destroys a majority, and plays the operator who runs `etcdctl cluster recover`. All other hosts keep running.

use super::{Count, Event, Exemption, Fleet, hosts::Presence, quorum};
use crate::{boot, schedule::SECOND};
use disk::Disk;
use member::restart::recover;
use std::sync::Arc;

/// Exceeds the number of writes in a run.
const REVISION_BUMP: i64 = 1_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Recovery {
    NotNeeded,
    Pending,
    Done { survivor_id: u64 },
}

impl Fleet {
    pub(super) fn may_lose_majority(&self) -> bool {
        let voters = self.voters();
        self.recovery == Recovery::NotNeeded
            && voters.len() == self.plan.size
            && self.leader().is_some_and(|leader| self.survives_loss(leader))
    }

    pub(super) fn lose_majority(&mut self) {
        let mut voters = self.voters();
        for _ in 0..quorum(voters.len()) {
            let slot = voters.swap_remove(self.draw.below(voters.len() as u64) as usize);
            self.replace(slot, Presence::Destroyed);
        }
        self.recovery = Recovery::Pending;
        self.after(3 * SECOND, 8 * SECOND, Event::Recover);
    }

    pub(super) fn recover(&mut self) {
        let result = self.try_recover().map_err(|error| format!("the recovery failed: {error}"));
        self.check(result);
    }

    fn try_recover(&mut self) -> Result<(), Box<dyn std::error::Error>> {
        let layout = boot::layout();
        let mut logs = Vec::new();
        for slot in self.voters() {
            let copy: Arc<dyn Disk> = Arc::new(self.hosts[slot].disk.fork());
            let last = recover::inspect(&copy, &layout)?.last;
            logs.push((last.term, last.index, slot));
        }
        let (_, _, slot) = logs.into_iter().max().ok_or("no voter has survived")?;
        self.stop(slot);
        let disk = self.hosts[slot].data_dir().disk;
        let survivor = recover::inspect(&disk, &layout)?;
        let recovered =
            recover::prepare(&disk, &layout, self.draw.number(), REVISION_BUMP)?.commit(&*disk)?;
        self.tell(format_args!("The operator recovers the cluster from h{slot}."));
        self.count(Count::Recovery);
        let uncertain =
            self.clients.acknowledged.extract_if(.., |(_, revision)| *revision > survivor.revision).count();
        (0..uncertain).for_each(|_| self.exempt(Exemption::WriteOfLostMajority));
        self.clusters.entry(survivor.cluster_id).or_default().is_superseded = true;
        self.clusters.insert(recovered.cluster_id, self.new_cluster());
        (self.current, self.recovery) =
            (Some(recovered.cluster_id), Recovery::Done { survivor_id: recovered.member_id });
        self.start(slot);
        Ok(())
    }

    /// Applies [`Exemption::OutlivedSurvivor`].
    pub(super) fn wipe_stranded(&mut self) {
        if !matches!(self.recovery, Recovery::Done { survivor_id } if self.host_of(survivor_id).is_none()) {
            return;
        }
        let is_stranded = |slot: &usize| {
            self.clusters.get(&self.hosts[*slot].identity.cluster).is_some_and(|old| old.is_superseded)
        };
        for slot in self.present().filter(is_stranded).collect::<Vec<_>>() {
            self.exempt(Exemption::OutlivedSurvivor);
            self.replace(slot, Presence::Destroyed);
        }
    }
}
