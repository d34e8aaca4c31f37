//! Destroys all hosts, and plays the operator who restores a backup on one new host. The others join it.

use super::{
    AutoWorld, ELECTION,
    hosts::{LOCALHOST, Presence},
    recovery::Recovery,
    safety::ensure,
};
use crate::{boot, schedule::MS, simulation::Simulation};
use disk::{Disk, OpenMode, sim::Crash};
use member::restart::{
    InitialMember, NewCluster,
    restored::{self, Log},
};
use messages::log::EntryId;
use state::State;
use std::error::Error;

impl AutoWorld {
    pub(super) fn may_restore(&self) -> bool {
        self.recovery == Recovery::NotNeeded && self.leader().is_some()
    }

    pub(super) fn restore(&mut self) {
        let result = self.try_restore().map_err(|error| format!("the restore failed: {error}"));
        self.check(result);
    }

    fn try_restore(&mut self) -> Result<(), Box<dyn Error>> {
        let (layout, leader) = (boot::layout(), self.leader().ok_or("there is no leader")?);
        for slot in 0..self.hosts.len() {
            self.withdraw(slot, Presence::Destroyed);
        }
        let backup = self.env.machines[leader].disk.open(&layout.backend(), OpenMode::Read)?;
        let mut bytes = vec![0; backup.len()? as usize];
        backup.read_at(&mut bytes, 0)?;

        let slot = self.add_host(None, None);
        let disk = self.data_dir(slot).disk;
        disk.create_dir_all(&layout.snap_dir)?;
        disk.open(&layout.backend(), OpenMode::Create)?.write_at(&bytes, 0)?;
        let url = if self.env.draw.percent(60) { LOCALHOST.to_owned() } else { self.hosts[slot].url.clone() };
        let member = InitialMember { name: "default".into(), peer_urls: vec![url] };
        let cluster = NewCluster { token: slot.to_string(), name: "default".into(), members: vec![member] };
        let (members, id, first) = (cluster.members(), cluster.local_id()?, EntryId::FIRST);
        restored::write_database(&disk, &layout.backend(), &members, first, 0)?;
        let (dir, snap_dir, segment_bytes) = (&layout.wal_dir, &layout.snap_dir, layout.segment_bytes);
        Log { dir, snap_dir, segment_bytes, first }.write(&disk, &members, id)?;
        let read_tx = bolt::Store::read(&*disk, &layout.backend(), 1 << 20)?;
        let revision = State::open(read_tx, boot::state_options())?.revision();
        self.env.machines[slot].disk.crash(Crash::KeepUnsynced);
        self.env.tell(format_args!("The operator restores revision {revision} on m{slot}."));

        self.clients.acknowledged.retain(|(_, written)| *written <= revision);
        self.clusters.values_mut().for_each(|old| old.is_superseded = true);
        let cluster_id = state::member::cluster_id(&[id]);
        self.clusters.insert(cluster_id, self.new_cluster());
        self.current = Some(cluster_id);
        self.env.start_after(MS, 3 * ELECTION, slot);
        for _ in 1..self.plan.size + self.plan.spares {
            let empty = self.add_host(None, None);
            self.env.start_after(MS, 3 * ELECTION, empty);
        }
        Ok(())
    }

    /// Restores a backup, and then loses the host that it was restored on.
    pub(super) fn restore_on_one_host(&mut self) -> Result<(), String> {
        let restored = self.assemble(3, 0)?.len();
        self.run_for(2 * ELECTION);
        self.restore();
        ensure(!self.clients.acknowledged.is_empty(), || "the backup has no write".into())?;
        self.await_whole()?;
        self.replace(restored, Presence::Destroyed);
        self.await_whole()
    }
}
