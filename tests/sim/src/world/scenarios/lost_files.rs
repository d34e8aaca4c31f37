//! A script in which a running member loses its files.

use super::World;
use crate::{backup, boot, schedule::SECOND, simulation::Simulation};
use disk::{Disk, sim::SimDisk, small_file};
use std::io;
use upkeep::repair::Step;

#[derive(Clone, Copy, Debug)]
enum Loss {
    OpenSegment,
    /// The log and the database are replaced with those of another disk, which show no damage.
    Both,
}

impl World {
    pub(super) fn lose_files(&mut self) -> Result<(), String> {
        for loss in [Loss::Both, Loss::OpenSegment] {
            let slot = self.any_machine();
            let older = self.env.machines[slot].disk.fork();
            self.run_for(SECOND);

            self.lose_until_exit(slot, &older, loss)?;
            self.refill(slot)?;
        }
        self.restore_under_running_member()
    }

    /// An operator puts a restored directory in place before stopping the member.
    fn restore_under_running_member(&mut self) -> Result<(), String> {
        let slot = self.any_machine();
        let cluster = &self.founders(slot);
        let restored = SimDisk::new();
        let database = backup::copy_database(&self.env.machines[slot].disk).expect("an intact database");
        backup::restore(&restored, &database, cluster).expect("an intact backup");

        self.lose_until_exit(slot, &restored, Loss::Both)?;
        let disk = &self.env.machines[slot].disk;
        if disk
            .exists(&boot::layout().marker(data_dir::Marker::Damaged))
            .map_err(|error| error.to_string())?
        {
            return Err(format!("m{slot} has marked the restored data as damaged"));
        }

        // The other members are not restored, so this one returns without a log.
        lose(disk, &restored, Loss::OpenSegment).map_err(|error| error.to_string())?;
        self.refill(slot)
    }

    fn lose_until_exit(&mut self, slot: usize, other: &SimDisk, loss: Loss) -> Result<(), String> {
        self.env.tell(format_args!("m{slot} loses files: {loss:?}."));
        self.hosts[slot].was_damaged = true;
        lose(&self.env.machines[slot].disk, other, loss).map_err(|error| error.to_string())?;
        self.until(30 * SECOND, |world| match world.env.process(slot) {
            Some(_) => Err(format!("m{slot} runs without its files")),
            None => Ok(()),
        })
    }

    fn refill(&mut self, slot: usize) -> Result<(), String> {
        self.start(slot);
        let step = self.env.process(slot).and_then(|process| process.repair_step());
        if matches!(step, None | Some(Step::FetchesDatabase)) {
            return Err(format!("m{slot} starts with a shortened log"));
        }
        self.cue("the repair", |world| {
            world.serves(slot) && world.env.process(slot).is_some_and(|it| it.repair_step().is_none())
        })
    }
}

fn lose(disk: &SimDisk, other: &SimDisk, loss: Loss) -> io::Result<()> {
    let layout = boot::layout();
    if let Loss::OpenSegment = loss {
        let last = wal::segment_names(disk, &layout.wal_dir)?.pop().ok_or(io::ErrorKind::NotFound)?;
        return small_file::remove(disk, &layout.wal_dir.join(last));
    }

    for dir in [&layout.wal_dir, &layout.snap_dir] {
        disk.remove_dir_all(dir)?;
        disk.create_dir_all(dir)?;
        disk::ancestors::sync(disk, dir, 1)?;
        for path in other.list(dir)?.iter().map(|name| dir.join(name)) {
            // A subdirectory cannot be read, and holds nothing that a start needs.
            if let Ok(Some(content)) = small_file::read(other, &path) {
                small_file::replace(disk, &path, &content)?;
            }
        }
    }
    Ok(())
}
