//! Destroys all hosts, and plays the operator who restores a backup on one new host. The others join it.

use super::{
    AutoWorld, ELECTION,
    hosts::{LOCALHOST, Presence},
    recovery::Recovery,
    safety::ensure,
};
use crate::{backup, schedule::MS, simulation::Simulation};
use member::restart::{InitialMember, NewCluster};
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
        let leader = self.leader().ok_or("there is no leader")?;
        for slot in 0..self.hosts.len() {
            self.withdraw(slot, Presence::Destroyed);
        }
        let database = backup::copy_database(&self.env.machines[leader].disk)?;

        let slot = self.add_host(None, None);
        let url = if self.env.draw.percent(60) { LOCALHOST.to_owned() } else { self.hosts[slot].url.clone() };
        let member = InitialMember { name: "default".into(), peer_urls: vec![url] };
        let cluster = NewCluster { token: slot.to_string(), name: "default".into(), members: vec![member] };
        backup::restore(&self.env.machines[slot].disk, &database, &cluster)?;
        let (revision, _) = backup::read_database(&database)?;
        self.env.tell(format_args!("The operator restores revision {revision} on m{slot}."));

        self.clients.acknowledged.retain(|(_, written)| *written <= revision);
        self.clusters.values_mut().for_each(|old| old.is_superseded = true);
        let cluster_id = state::member::cluster_id(&[cluster.local_id()?]);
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
