//! A recovery by mistake: the operator recovers a cluster whose majority is only down or cut off, and later keeps one side.
//!
//! Until that command, no member may set a write aside that its cluster has acknowledged and the other lacks.

use super::{
    AutoWorld, Count, ELECTION, Fault,
    recovery::{REVISION_BUMP, Split},
    safety::ensure,
};
use crate::{boot, process::Due, simulation::Simulation};
use auto::Rejoin;
use disk::Disk;
use member::restart::recover;
use messages::refusal::ClientRefusal;
use server::{PeerEvent, Standing};
use std::sync::Arc;

/// The faults that strike both clusters while they are rivals. None of them destroys data.
const FAULTS: [Fault; 8] = {
    use Fault::*;
    [Kill, PowerLoss, PowerLossEverywhere, Pause, Partition, OneWay, LongIsolation, BrokenLink]
};

impl AutoWorld {
    /// The ordinary case: the lost members return after the recovery, and need no operator.
    pub(super) fn lost_members_return(&mut self) -> Result<(), String> {
        let size = *self.env.draw.pick(&[3, 5]);
        let voters = self.assemble(size, 0)?;
        voters.iter().for_each(|slot| self.crash(*slot));
        let survivor = self.best_survivor().map_err(|error| error.to_string())?;
        self.recover_from(survivor).map_err(|error| error.to_string())?;
        self.await_write()?;
        voters.iter().for_each(|slot| self.start(*slot));
        self.await_whole()?;
        ensure(self.counted(Count::Kept) == 0, || "the returning members have needed an operator".into())
    }

    pub(super) fn recovery_by_mistake(&mut self) -> Result<(), String> {
        let size = *self.env.draw.pick(&[3, 3, 5]);
        let spares = self.env.draw.below(4) as usize;
        let voters = self.assemble(size, spares)?;
        let survivor = *self.env.draw.pick(&voters);
        let split = self.split_off(survivor, &voters)?;
        let clusters = [split.survivor.cluster_id, split.recovered.cluster_id];
        self.disturb();
        for cluster in clusters {
            self.cue("both clusters to report the dispute", |world| {
                let slot = world.leader_of(cluster).or_else(|| world.superseded_member(cluster));
                slot.is_some_and(|slot| world.has_dispute(slot))
            })?;
        }
        self.isolate_old_member(clusters[0])?;

        let winner = *self.env.draw.pick(&clusters);
        let loser = clusters[usize::from(winner == clusters[0])];
        for slot in self.hosts_of(loser) {
            if self.env.draw.percent(50) {
                self.restart(slot, 20 * ELECTION);
            }
        }
        self.keep_soon(winner)?;
        self.disturb();
        self.until(90 * ELECTION, |world| {
            ensure(world.hosts_of(loser).is_empty(), || "a loser keeps its data".into())
        })?;
        self.forget_losing_writes(winner, &split);
        self.cue("the alerts to end", |world| !world.present().any(|slot| world.has_dispute(slot)))
    }

    /// Expects no longer the acknowledged writes that only the cluster has that was not kept.
    pub(super) fn forget_losing_writes(&mut self, winner: u64, split: &Split) {
        // The recovery has raised the revision above all of the old cluster's.
        self.clients.acknowledged.retain(|(_, revision)| match winner == split.survivor.cluster_id {
            true => *revision < REVISION_BUMP,
            false => *revision <= split.survivor.revision || *revision > REVISION_BUMP,
        });
    }

    pub(super) fn keep_soon(&mut self, winner: u64) -> Result<(), String> {
        self.until(20 * ELECTION, |world| ensure(world.keep(winner), || "the command is refused".into()))
    }

    /// Recovers the cluster from a voter that is cut off, and returns once the majority has acknowledged another write.
    pub(super) fn split_off(&mut self, survivor: usize, voters: &[usize]) -> Result<Split, String> {
        // A host on the survivor's side of the partition can join the recovered cluster.
        let is_near = |slot: &usize| *slot == survivor || !voters.contains(slot) && self.env.draw.percent(50);
        let (near, far): (Vec<_>, Vec<_>) = (0..self.hosts.len()).partition(is_near);
        self.env.separate(&near, &far);
        if self.env.draw.percent(40) {
            voters
                .iter()
                .filter(|slot| **slot != survivor)
                .for_each(|slot| self.restart(*slot, 5 * ELECTION));
        }
        let split = self.recover_from(survivor).map_err(|error| error.to_string())?;
        self.cue("a write of the majority", |world| world.has_unique_write(&split))?;
        // In the longer time, each side may replace the other's members.
        let apart = *self.env.draw.pick(&[0, ELECTION, 20 * ELECTION]);
        self.run_for(apart);
        Ok(split)
    }

    /// A member of the old cluster must refuse clients while it has no leader, and no longer.
    fn isolate_old_member(&mut self, old: u64) -> Result<(), String> {
        let Some(slot) = self.leader_of(old).filter(|slot| self.has_dispute(*slot)) else { return Ok(()) };
        let refusal = |world: &AutoWorld| world.env.process(slot).and_then(|it| it.server.api().refusal());

        // Refusing needs no peer, so bad links excuse no delay.
        self.within(20 * ELECTION, |world| {
            // The end of an earlier fault may heal the links.
            world.env.cut_links(slot, true, true);
            ensure(refusal(world) == Some(ClientRefusal::Superseded), || {
                format!("m{slot} serves stale reads")
            })
        })?;

        self.env.heal_links();
        self.cue("the old member to serve again", |world| {
            // A peer that has restarted since the recovery does not vote, so the old cluster may never have a leader again.
            refusal(world).is_none()
                || world.leader_of(old).is_none() && world.superseded_member(old).is_some()
        })
    }

    /// Heals the network, and then injects some faults.
    fn disturb(&mut self) {
        self.env.heal_links();
        for _ in 0..self.env.draw.below(6) {
            let fault = *self.env.draw.pick(&FAULTS);
            let slot = self.env.draw.below(self.hosts.len() as u64) as usize;
            self.inject(fault, slot);
            let pause = self.env.draw.below(3 * ELECTION);
            self.run_for(pause);
        }
    }

    pub(super) fn hosts_of(&self, cluster: u64) -> Vec<usize> {
        self.present().filter(|slot| self.hosts[*slot].identity.cluster == cluster).collect()
    }

    pub(super) fn leader_of(&self, cluster: u64) -> Option<usize> {
        let leads =
            |slot: &usize| self.env.member(*slot).is_some_and(|member| member.consensus().is_leader());
        self.hosts_of(cluster).into_iter().find(leads)
    }

    /// A member of `cluster` that stays out of elections, because it has heard of the recovery.
    fn superseded_member(&self, cluster: u64) -> Option<usize> {
        self.hosts_of(cluster).into_iter().find(|slot| self.is_superseded(*slot))
    }

    pub(super) fn is_superseded(&self, slot: usize) -> bool {
        self.env.process(slot).is_some_and(|process| process.server.standing() == Standing::Superseded)
    }

    pub(super) fn has_dispute(&self, slot: usize) -> bool {
        self.env.process(slot).is_some_and(|process| process.server.autopilot().dispute_count() > 0)
    }

    /// True if the old cluster has acknowledged a write that the recovered one lacks.
    fn has_unique_write(&self, split: &Split) -> bool {
        let unique = split.recovered.old_revision + 1..REVISION_BUMP;
        self.clients.acknowledged.iter().any(|(_, revision)| unique.contains(revision))
    }

    /// Runs `quorate cluster keep`, and returns whether it has succeeded.
    fn keep(&mut self, winner: u64) -> bool {
        let slot = self.leader_of(winner).or_else(|| {
            // The client port of a superseded member is closed.
            self.superseded_member(winner)
                .and_then(|_| self.leader_of(self.split.as_ref()?.recovered.cluster_id))
        });
        let Some(slot) = slot.filter(|slot| self.env.machines[*slot].paused_until <= self.env.now) else {
            return false;
        };
        if !matches!(self.with_process(slot, |process, _| process.server.keep_cluster(winner)), Some(Ok(_))) {
            return false;
        }
        self.env.tell(format_args!("The operator keeps cluster {winner:x}."));
        self.env.count(Count::Kept);
        self.split.iter_mut().for_each(|split| split.winner = Some(winner));
        self.clusters.iter_mut().for_each(|(id, cluster)| cluster.is_superseded = *id != winner);
        self.current = Some(winner);
        // The response leaves with the end of the member's next turn.
        self.run_for(ELECTION / 5);
        true
    }

    /// Plays the operator who answers the alert of the current cluster, after a recovery that was no mistake.
    pub(super) fn answer_alert(&mut self) {
        let is_undecided = self.split.as_ref().is_some_and(|split| split.winner.is_none());
        if let Some(leader) = self.leader().filter(|slot| is_undecided && self.has_dispute(*slot)) {
            self.keep(self.hosts[leader].identity.cluster);
        }
    }

    /// Checks a member that gives up its data for the other cluster.
    pub(super) fn check_surrender(&self, slot: usize, reason: Rejoin) -> Result<(), String> {
        let (Some(split), Rejoin::Recovered | Rejoin::Defeated) = (&self.split, reason) else {
            return Ok(());
        };
        let cluster = self.hosts[slot].identity.cluster;
        if split.winner.is_some_and(|winner| winner != cluster) {
            return Ok(());
        }
        ensure(reason == Rejoin::Recovered && cluster == split.survivor.cluster_id, || {
            format!("m{slot} gives up its data although no operator has decided against its cluster")
        })?;
        let copy: Arc<dyn Disk> = Arc::new(self.env.machines[slot].disk.fork());
        let is_ahead =
            recover::inspect(&copy, &boot::layout()).is_ok_and(|own| own.last > split.survivor.last);
        ensure(!(is_ahead && self.has_unique_write(split)), || {
            format!("m{slot} sets acknowledged writes aside without the operator's command")
        })
    }

    /// True if `due` shows the member on `slot` that its cluster was recovered.
    pub(super) fn shows_recovery(&self, slot: usize, due: &Due) -> bool {
        let Due::Peer(PeerEvent::Response { result: Ok(response), .. }) = due else { return false };
        let former = format!("\"ancestors\":{{\"{}\"", self.hosts[slot].identity.cluster);
        String::from_utf8_lossy(&response.body).contains(&former)
    }
}
