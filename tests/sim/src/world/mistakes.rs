//! An operator who restores or empties any members in any order, and later answers the alerts.
//!
//! The cluster's history forks, so the checks of a single history do not apply. [`ledger`] checks what still holds. In the
//! end, members must not differ in silence, and the side that the operator keeps must become the whole cluster.

mod boots;
mod decision;
mod emptied;
mod ledger;

pub use ledger::Ledger;

use super::World;
use crate::{
    backup,
    mistake::Mistake,
    report::Count,
    schedule::{MS, Micros, SECOND},
    simulation::{Simulation, closing::Closing, fault::Timer},
};
use disk::sim::{Crash, SimDisk};
use ledger::Writes;
use start::InitialState;

#[derive(Clone, Debug)]
struct Backup {
    database: Vec<u8>,
    writes: Writes,
}

impl World {
    pub(super) fn run_mistakes(&mut self) {
        self.found_with_ledger();
        self.env.set_timer(SECOND, Timer::Next);
        let mut backups = Vec::new();
        for _ in 0..self.env.draw.between(1, 3) {
            let source = self.any_machine();
            backups.extend(self.back_up(source));
            self.write_for_up_to(4 * SECOND);
            self.make_mistakes(&backups);
            self.write_for_up_to(10 * SECOND);
        }
        self.env.closing = true;
        self.env.cancel_faults();
        self.heal();
        self.decide();
    }

    pub(super) fn found_with_ledger(&mut self) {
        self.make_initial_members();
        self.start_with_ledger();
    }

    /// Like [`World::found_with_ledger`], but some hosts keep `--force-new-cluster` in their settings for good.
    fn found_with_forgotten_flags(&mut self) {
        self.make_initial_members();
        for host in &mut self.hosts {
            host.boot.forces_new_cluster = self.env.draw.percent(40);
        }
        self.start_with_ledger();
    }

    fn start_with_ledger(&mut self) {
        self.ledger = Some(Ledger::new(self.hosts.len()));
        self.slots().for_each(|slot| self.start(slot));
        self.await_agreement(&Writes::new());
        self.write_for(SECOND);
    }

    /// Restores all members from one backup, as the manual says.
    pub(super) fn restore_all(&mut self) {
        let backup = self.back_up(0).expect("an intact database");
        self.slots().for_each(|slot| self.restore(slot, &backup));
        self.write_for(SECOND);
        self.slots().for_each(|slot| self.release(slot));
        self.await_agreement(&backup.writes);
    }

    fn slots(&self) -> std::ops::Range<usize> {
        0..self.hosts.len()
    }

    /// Treats a random subset of the members alike, or each in its own way. The others may be down meanwhile.
    fn make_mistakes(&mut self, backups: &[Backup]) {
        let mut order: Vec<usize> = self.slots().collect();
        order.sort_by_cached_key(|_| self.env.draw.number());
        let (struck, spared) = order.split_at(self.env.draw.between(1, order.len() as u64) as usize);
        if self.env.draw.percent(60) {
            struck.iter().for_each(|slot| self.hold(*slot));
            let percent = *self.env.draw.pick(&[0, 50, 100, 100]);
            for slot in spared {
                if self.env.draw.percent(percent) {
                    self.hold(*slot);
                }
            }
        }
        let mut choice = None;
        for slot in struck.iter().copied() {
            if choice.is_some() && !self.env.draw.percent(85) {
                choice = None;
            }
            let draw = &mut self.env.draw;
            let (mistake, backup) =
                *choice.get_or_insert_with(|| (*draw.pick(&Mistake::ALL), draw.try_pick(backups)));
            self.env.tell(format_args!("A mistake on m{slot}: {mistake:?}."));
            self.env.count(Count::Mistake(mistake));
            match (mistake, backup) {
                (Mistake::SharedBug, _) => self.ledger().copies[slot].has_bug = true,
                (Mistake::Restore, Some(backup)) => self.restore(slot, backup),
                _ => self.empty(slot, mistake == Mistake::Refill),
            }
            self.release(slot);
            self.write_for_up_to(3 * SECOND);
        }
        for slot in spared {
            self.write_for_up_to(6 * SECOND);
            self.release(*slot);
        }
    }

    /// Two volumes go back in time, and their members write. The third member has a higher term, and starts later. Each
    /// side must keep its writes.
    pub(super) fn run_different_moments(&mut self) {
        self.found_with_ledger();
        let older = [0, 1].map(|slot| self.env.machines[slot].disk.fork());
        for _ in 0..4 {
            self.slots().for_each(|slot| self.stop(slot, Crash::Killed, Some(MS)));
            self.await_agreement(&Writes::new());
            self.write_for_up_to(3 * SECOND);
        }
        self.write_for(SECOND);
        self.hold(2);
        for (slot, disk) in older.into_iter().enumerate() {
            self.empty(slot, false);
            disk.crash(Crash::DropUnsynced);
            self.env.machines[slot].disk = disk;
        }
        self.run_for(SECOND);
        [0, 1].into_iter().for_each(|slot| self.release(slot));
        self.await_state(60 * SECOND, "serving", |world| {
            if world.serves(0) && world.serves(1) { Ok(()) } else { Err("the older members wait".into()) }
        });
        self.write_for(SECOND);
        self.run_for(SECOND);
        let before: Vec<Writes> = self.slots().map(|slot| self.writes_of(slot)).collect();
        self.release(2);
        self.run_for(30 * SECOND);
        if let Some(slot) = self.slots().find(|slot| self.writes_of(*slot) != before[*slot]) {
            self.env.fail(format!("m{slot} has taken data of the other past"));
        }
        self.decide();
    }

    /// Stops the member, and keeps it down.
    fn hold(&mut self, slot: usize) {
        self.ledger().copies[slot].is_held = true;
        if self.is_up(slot) {
            self.stop(slot, Crash::Killed, None);
        }
    }

    fn release(&mut self, slot: usize) {
        self.ledger().copies[slot].is_held = false;
        self.start(slot);
    }

    fn back_up(&mut self, slot: usize) -> Option<Backup> {
        let database = backup::copy_database(&self.env.machines[slot].disk).ok()?;
        let (_, changes) = backup::read_database(&database).ok()?;
        Some(Backup { database, writes: ledger::right_writes(changes) })
    }

    fn empty(&mut self, slot: usize, refills: bool) {
        self.hold(slot);
        self.env.machines[slot].disk = SimDisk::new();
        self.hosts[slot].boot.state = if refills { InitialState::Existing } else { InitialState::New };
        self.ledger().copies[slot] =
            ledger::Copy { is_held: true, may_be_stray: !refills, ..Default::default() };
    }

    fn restore(&mut self, slot: usize, Backup { database, writes }: &Backup) {
        self.empty(slot, false);
        backup::restore(&self.env.machines[slot].disk, database, &self.founders(slot))
            .expect("an intact backup");
        self.ledger().copies[slot].writes = writes.clone();
    }

    /// False while the operator holds the member down.
    pub(super) fn may_start(&mut self, slot: usize) -> bool {
        self.ledger.as_ref().is_none_or(|ledger| !ledger.copies[slot].is_held)
    }

    fn write_for_up_to(&mut self, duration_max: Micros) {
        let duration = self.env.draw.below(duration_max);
        self.write_for(duration);
    }
}
