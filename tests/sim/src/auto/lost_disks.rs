//! Voters that lose their disks, and whose hosts come back empty at the same peer URL.

use super::{AutoWorld, Count, ELECTION, hosts::Presence, safety::ensure};
use crate::simulation::Simulation;
use auto::StepKind;

impl AutoWorld {
    /// Records the members at whose peer URLs an empty host runs.
    pub(super) fn note_displaced(&mut self, slot: usize) {
        let (Some(member), Some(cluster)) =
            (self.env.member(slot), self.clusters.get_mut(&self.hosts[slot].identity.cluster))
        else {
            return;
        };
        let empty = self.hosts.iter().filter(|host| host.newcomer.is_some());
        for url in empty.flat_map(|host| host.claimed_url.iter().chain([&host.url])) {
            let owners = member.state().members().iter().filter(|member| member.peer_urls.contains(url));
            cluster.displaced.extend(owners.map(|member| member.id));
        }
    }

    /// With a spare, the spare is a learner already when the emptied host starts.
    pub(super) fn disk_is_lost(&mut self, spares: usize) -> Result<(), String> {
        self.plan.replace_after = 300 * ELECTION;
        let voters = self.assemble(3, spares)?;
        let lost = *self.env.draw.pick(&voters);
        let old_id = self.hosts[lost].identity.member;
        self.withdraw(lost, Presence::Destroyed);

        self.run_for(20 * ELECTION);
        let removals = self.counted(Count::Step(StepKind::Remove));
        ensure(removals == 0, || "a voter was removed early, although no host has its address".into())?;

        let emptied = self.add_host(Some(self.hosts[lost].name.clone()), Some(self.hosts[lost].url.clone()));
        self.start(emptied);
        self.cue("the replacement", |world| {
            world.voters().len() == 3 && world.members().all(|member| member.id != old_id)
        })?;
        self.await_write()
    }
}
