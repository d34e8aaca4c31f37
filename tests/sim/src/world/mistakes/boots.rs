//! Power cuts after which the hosts boot in any order, under supervisors that keep starting them.
//!
//! A minority of the hosts comes back without data, because a disk is lost or a volume is not mounted. Some hosts have forgotten
//! flags: `--initial-cluster-state=new`, and `--force-new-cluster`. No acknowledged write may be lost. The intact majority must
//! serve before the operator does anything, and all members must serve afterwards.

use super::{World, ledger::Writes};
use crate::{
    report::Count,
    schedule::{Micros, SECOND},
    simulation::Simulation,
};
use disk::sim::{Crash, SimDisk};
use start::InitialState;

const SERVES_WITHIN: Micros = 60 * SECOND;

impl World {
    pub(in crate::world) fn run_boots(&mut self) {
        self.found_with_forgotten_flags();
        for _ in 0..self.env.draw.between(1, 3) {
            // Every member's database must know that the others have run.
            self.write_for(SECOND);
            self.cut_power_and_boot();
        }
    }

    fn cut_power_and_boot(&mut self) {
        let minority = self.hosts.len() / 2;
        for slot in self.some_hosts(minority) {
            self.hold(slot);
        }
        self.write_for_up_to(8 * SECOND);
        for slot in self.slots() {
            self.ledger().copies[slot].is_held = true;
            self.stop(slot, Crash::DropUnsynced, None);
        }
        let acknowledged = self.ledger().acknowledged.clone();

        let emptied = self.some_hosts(minority);
        let volumes: Vec<Option<SimDisk>> = emptied.iter().map(|slot| self.take_data(*slot)).collect();
        for slot in self.shuffled_hosts() {
            self.release(slot);
            let pause_max = *self.env.draw.pick(&[SECOND / 10, 4 * SECOND, 12 * SECOND]);
            self.write_for_up_to(pause_max);
            self.check_writes(&acknowledged);
        }

        let intact: Vec<usize> = self.slots().filter(|slot| !emptied.contains(slot)).collect();
        self.await_state(SERVES_WITHIN, "serving", |world| {
            match intact.iter().find(|slot| !world.serves(**slot)) {
                Some(slot) => Err(format!("m{slot} has its data, and waits")),
                None => Ok(()),
            }
        });
        self.check_writes(&acknowledged);

        for (slot, volume) in emptied.into_iter().zip(volumes) {
            self.mend(slot, volume);
        }
        // On the worst links a resync takes long, and must be safe meanwhile.
        if self.plan.common.link_quality.lost_permille > 100 {
            self.write_for(20 * SECOND);
            self.check_writes(&acknowledged);
        }
        let acknowledged = self.ledger().acknowledged.clone();
        self.await_agreement(&acknowledged);
    }

    fn shuffled_hosts(&mut self) -> Vec<usize> {
        let mut order: Vec<usize> = self.slots().collect();
        order.sort_by_cached_key(|_| self.env.draw.number());
        order
    }

    fn some_hosts(&mut self, count_max: usize) -> Vec<usize> {
        let count = self.env.draw.between(1, count_max as u64) as usize;
        self.shuffled_hosts()[..count].to_vec()
    }

    /// Returns the host's volume if it is only unmounted. Mounting it after a resync would roll the member back, so such a host
    /// never has the state `existing`.
    fn take_data(&mut self, slot: usize) -> Option<SimDisk> {
        let volume = self.env.draw.percent(40).then(|| self.env.machines[slot].disk.clone());
        let resyncs = volume.is_none() && self.env.draw.percent(30);
        self.env.tell(format_args!("m{slot} comes back without data."));
        self.env.report.add(Count::UnmountedVolume, volume.is_some().into());
        self.empty(slot, resyncs);
        volume
    }

    /// Follows the manual: mounts the volume, or sets the state `existing`.
    fn mend(&mut self, slot: usize, volume: Option<SimDisk>) {
        self.hold(slot);
        match volume {
            Some(volume) => {
                self.empty(slot, false);
                self.env.machines[slot].disk = volume;
            }
            None => self.hosts[slot].boot.state = InitialState::Existing,
        }
        self.release(slot);
    }

    /// A member serves only once it has caught up after its start, so it must have all writes from before the power cut.
    fn check_writes(&mut self, acknowledged: &Writes) {
        for slot in self.slots() {
            if self.serves(slot)
                && let Some(write) = acknowledged.difference(&self.writes_of(slot)).next()
            {
                self.env.fail(format!("m{slot} serves without the acknowledged write {write}"));
            }
        }
    }
}
