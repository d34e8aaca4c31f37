//! Hosts that know the cluster token and the members' addresses, but are not in the members' list.

use super::{AutoWorld, Count, ELECTION, hosts::Presence, safety::ensure};
use crate::simulation::Simulation;
use auto::StepKind;

impl AutoWorld {
    fn start_stranger(&mut self, claimed_url: Option<String>) -> usize {
        let slot = self.add_host(None, None);
        self.hosts[slot].is_unlisted = true;
        self.hosts[slot].claimed_url = claimed_url;
        self.start(slot);
        slot
    }

    fn await_voter(&mut self, slot: usize) -> Result<(), String> {
        self.cue("the promotion", |world| world.voters().contains(&slot))?;
        self.await_write()
    }

    fn check_nobody_admitted(&mut self) -> Result<(), String> {
        self.run_for(30 * ELECTION);
        ensure(self.counted(Count::Step(StepKind::Admit)) == 0, || "an unlisted host was admitted".into())
    }

    pub(super) fn strangers_apply(&mut self) -> Result<(), String> {
        let lost = self.assemble(3, 0)?[0];
        let stranger = self.start_stranger(None);
        let impostor = self.start_stranger(Some(self.hosts[lost].url.clone()));
        self.crash(lost);
        self.check_nobody_admitted()?;

        self.run_for(45 * ELECTION);
        let leader = self.leader().ok_or("the cluster has no leader")?;
        let before = self.hosts[leader].lookups;
        self.run_for(60 * ELECTION);
        let lookups = self.hosts[leader].lookups - before;
        ensure(lookups <= 3, || format!("the leader has read the list {lookups} times in a minute"))?;

        self.withdraw(lost, Presence::Destroyed);
        self.withdraw(impostor, Presence::Destroyed);
        self.hosts[stranger].is_unlisted = false;
        self.await_voter(stranger)
    }

    pub(super) fn spare_leaves_list(&mut self) -> Result<(), String> {
        let voters = self.assemble(3, 1)?;
        let spare = self.present().find(|slot| !voters.contains(slot)).ok_or("no host is a spare")?;
        self.run_for(15 * ELECTION);
        self.hosts[spare].is_unlisted = true;
        self.run_for(10 * ELECTION);
        self.withdraw(voters[0], Presence::Destroyed);
        self.check_nobody_admitted()?;

        self.hosts[spare].is_unlisted = false;
        self.await_voter(spare)
    }

    pub(super) fn verified_host_applies(&mut self) -> Result<(), String> {
        self.plan.verifies_peers = true;
        let lost = self.assemble(3, 0)?[0];
        let host = self.start_stranger(None);
        self.withdraw(lost, Presence::Destroyed);
        self.await_voter(host)
    }
}
