//! A script in which no later entry carries the commit index of a write into the log.

use super::World;
use crate::{
    boot,
    schedule::{MS, Micros},
    simulation::Simulation,
};
use disk::{Disk, sim::Crash};
use member::restart;
use std::sync::Arc;
use units::Index;

/// Go etcd's interval between two commits, and two of the slowest simulated syncs.
const KEPT_AFTER: Micros = 410 * MS;

impl World {
    pub(super) fn force_after_last_write(&mut self) -> Result<(), String> {
        let slot = self.any_machine();
        let index = self.await_last_write(slot).ok_or("there is no write")?;

        let copy = self.env.machines[slot].disk.fork();
        copy.crash(Crash::DropUnsynced);
        let copy: Arc<dyn Disk> = Arc::new(copy);

        let bolt = boot::bolt_options();
        let state = boot::state_options();
        let opened =
            restart::open_as_new_cluster(&data_dir::DataDir::new(&copy, &boot::layout()), bolt, state);
        let kept =
            opened.map_err(|error| error.to_string())?.forced.map_or(Index::ZERO, |forced| forced.commit);
        if kept < index {
            return Err(format!("m{slot} has applied entry {index}, but keeps only {kept}"));
        }
        Ok(())
    }

    /// Stops the clients after a write, and waits for [`KEPT_AFTER`] without another. Returns a lower bound of its index.
    fn await_last_write(&mut self, slot: usize) -> Option<Index> {
        let position =
            |world: &World| world.env.member(slot).map(|it| (it.state().revision(), it.applied_index()));
        let mut index = None;
        let mut deadline = self.env.now + super::CUE_WITHIN;

        while self.env.now < deadline && !self.env.is_over() {
            let (revision, applied) = position(self)?;
            self.step();

            if position(self)?.0 > revision {
                self.env.closing = true;
                index = Some(applied + 1);
                deadline = self.env.now + KEPT_AFTER;
            }
        }
        index
    }
}
