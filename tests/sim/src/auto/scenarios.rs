//! Failures as scripts, most from the public trackers of other systems. The seed still decides all timing, names and addresses,
//! and all checks of a random run apply.

use super::{AutoWorld, Bug, Count, ELECTION, Fault, hosts::Presence, recovery::Recovery, safety::ensure};
use crate::{listed::listed, schedule::Micros, simulation::Simulation};
use auto::StepKind;
use messages::stoppable::StopAction;

/// The time that a script waits for its next cue.
const CUE_WITHIN: Micros = 60 * ELECTION;

listed! {
    pub enum Scenario {
        /// A newcomer dies before its promotion, and must not block the next (k3s#2329, talos#13710).
        NewcomerDies,
        /// Voters die one by one, and the cluster must not shrink until the rest has a quorum (consul#5922).
        StepwiseShrinking,
        /// Each member reboots as soon as it is allowed to (consul#8118).
        FastRollingReboot,
        /// Old hosts are destroyed as soon as that is allowed, while the new ones have no vote yet (consul#3472).
        EarlyScaleIn,
        /// Hosts that see only themselves found nothing, even with an expected size of zero (nomad#9672).
        FoundingAlone,
        /// Two founders have written before the third starts. One of them loses its disk, and the other leaves the list. The
        /// third must found no second cluster.
        UnlistedFounder,
        /// All hosts reboot at once, during the founding and after it, beside as many empty hosts (nomad#5917).
        SimultaneousReboots,
        /// Old members and newcomers connect while a survivor is being recovered (k3s#5693).
        ContactDuringRecovery,
        /// A voter's log hangs for good, and a spare takes its place.
        HungLog,
        HungDatabase,
        CrashLoop,
        /// All databases hang again and again and recover at different times, and no voter is replaced.
        SlowDisks,
        /// The lost members return with their data after a recovery, and give it up without an operator.
        LostMembersReturn,
        /// The majority goes on beside a member that was recovered by mistake, until the operator keeps one side.
        RecoveryByMistake,
        /// The majority is down during a recovery, boots again with writes of its own, and must elect no leader.
        RegionReturns,
        /// Like `RegionReturns`, but no member has `auto`.
        StaticRegionReturns,
        /// A host starts from a copy of a running host's disk.
        ClonedDisk,
        /// A static cluster is converted, and then loses each of its hosts.
        Conversion,
        Restore,
        Resize,
        /// A StatefulSet is scaled. Its pods read the size while they run, except those that were deleted.
        Scale,
        MistypedSize,
        ShortRestart,
        /// A host that may leave runs on for long, and no other voter may stop meanwhile.
        HeldAfterRelease,
        /// Members that get a stop signal wait while a quorum needs them, and no longer.
        GuardedStops,
        /// A member that may stop does not, and its reservation expires.
        UnusedReservation,
        /// Two unlisted hosts apply while a voter is down, and one of them claims that voter's URL.
        Strangers,
        /// A spare leaves the list before a voter is lost.
        UnlistedSpare,
        /// An unlisted host has a trusted certificate, and replaces a lost voter.
        VerifiedHost,
        /// A voter's host comes back empty at its peer URL, and replaces it long before `--quorate-replace-after`.
        LostDisk,
        /// A spare is the learner when the voter's host comes back empty, and need not wait any longer either.
        LostDiskBesideSpare,
    }
}

impl Scenario {
    /// One seed in ten plays a script, because random faults never give two hosts the same data.
    pub(super) fn of_seed(seed: u64, bug: Option<Bug>) -> Option<Scenario> {
        match (bug, seed % 40) {
            (None, 9 | 29) | (Some(Bug::HastySurrender), _) => Some(Scenario::RecoveryByMistake),
            (None, 19) => Some(Scenario::LostMembersReturn),
            (None, 39) => Some(Scenario::ClonedDisk),
            _ => None,
        }
    }
}

impl AutoWorld {
    pub(super) fn play(&mut self, scenario: Scenario) {
        let result = match scenario {
            Scenario::NewcomerDies => self.newcomer_dies(),
            Scenario::StepwiseShrinking => self.stepwise_shrinking(),
            Scenario::FastRollingReboot => self.roll(0, |world, slot| world.restart(slot, 3 * ELECTION)),
            Scenario::EarlyScaleIn => self.roll(3, AutoWorld::destroy),
            Scenario::FoundingAlone => self.founding_alone(),
            Scenario::UnlistedFounder => self.unlisted_founder(),
            Scenario::SimultaneousReboots => self.simultaneous_reboots(),
            Scenario::ContactDuringRecovery => self.contact_during_recovery(),
            Scenario::HungLog => self.failing_voter(Fault::HungLog),
            Scenario::HungDatabase => self.failing_voter(Fault::HungDatabase),
            Scenario::CrashLoop => self.failing_voter(Fault::CrashLoop),
            Scenario::SlowDisks => self.slow_disks(),
            Scenario::LostMembersReturn => self.lost_members_return(),
            Scenario::RecoveryByMistake => self.recovery_by_mistake(),
            Scenario::RegionReturns => self.region_returns(false),
            Scenario::StaticRegionReturns => self.region_returns(true),
            Scenario::ClonedDisk => self.cloned_disk(),
            Scenario::Conversion => self.convert_static_cluster(),
            Scenario::Restore => self.restore_on_one_host(),
            Scenario::Resize => self.grow_and_shrink(),
            Scenario::Scale => self.scale_pods(),
            Scenario::MistypedSize => self.mistype_size(),
            Scenario::ShortRestart => self.short_restart(),
            Scenario::HeldAfterRelease => self.held_after_release(),
            Scenario::GuardedStops => self.guarded_stops(),
            Scenario::UnusedReservation => self.unused_reservation(),
            Scenario::Strangers => self.strangers_apply(),
            Scenario::UnlistedSpare => self.spare_leaves_list(),
            Scenario::VerifiedHost => self.verified_host_applies(),
            Scenario::LostDisk => self.disk_is_lost(0),
            Scenario::LostDiskBesideSpare => self.disk_is_lost(1),
        };
        self.check(result);
    }

    pub(super) fn cue(&mut self, name: &str, has_come: impl Fn(&AutoWorld) -> bool) -> Result<(), String> {
        self.until(CUE_WITHIN, |world| {
            ensure(has_come(world), || format!("the script still waits for {name}"))
        })
    }

    /// Founds a cluster and returns the hosts of its voters.
    pub(super) fn assemble(&mut self, size: usize, spares: usize) -> Result<Vec<usize>, String> {
        self.plan.size = size;
        self.plan.spares = spares;
        self.launch();
        self.cue("the first write", |world| world.counted(Count::Write) > 0)?;
        self.await_whole()?;
        Ok(self.voters())
    }

    fn destroy(&mut self, slot: usize) {
        self.withdraw(slot, Presence::Destroyed);
    }

    fn newcomer_dies(&mut self) -> Result<(), String> {
        self.assemble(3, 0)?;
        let first = self.replace(0, Presence::Destroyed);
        self.cue("the admission", |world| world.counted(Count::Step(StepKind::Admit)) == 1)?;
        let second = self.replace(first, Presence::Destroyed);
        self.cue("the removal", |world| world.counted(Count::Step(StepKind::Remove)) == 1)?;
        self.replace(second, Presence::Destroyed);
        self.await_write()
    }

    fn failing_voter(&mut self, fault: Fault) -> Result<(), String> {
        let voters = self.assemble(3, 1)?;
        let slot = *self.env.draw.pick(&voters);
        self.afflict(slot, fault, 10 * CUE_WITHIN);
        self.cue("the replacement", |world| world.voters().len() == 3 && !world.voters().contains(&slot))?;
        self.await_write()
    }

    fn slow_disks(&mut self) -> Result<(), String> {
        let voters = self.assemble(3, 1)?;
        for _ in 0..4 {
            for slot in &voters {
                let duration = self.env.draw.between(14 * ELECTION, 20 * ELECTION);
                self.afflict(*slot, Fault::HungDatabase, duration);
            }
            self.run_for(21 * ELECTION);
        }
        ensure(self.counted(Count::Step(StepKind::Admit)) == 0, || "a slow member has got a successor".into())
    }

    fn stepwise_shrinking(&mut self) -> Result<(), String> {
        for slot in self.assemble(5, 0)?.into_iter().skip(1) {
            self.crash(slot);
            self.run_for(3 * self.plan.replace_after);
        }
        ensure(self.voters().len() == 5 && self.leader().is_none(), || "the cluster has shrunk".into())
    }

    /// Asks for all original voters at once, again and again, and calls `stop` on each as soon as it gets a yes.
    fn roll(&mut self, spares: usize, stop: fn(&mut AutoWorld, usize)) -> Result<(), String> {
        let mut waiting: Vec<_> = self.assemble(3, spares)?.into_iter().map(|slot| (slot, None, 0)).collect();
        self.until(3 * CUE_WITHIN, |world| {
            waiting.retain_mut(|(slot, token, deadline)| {
                let verdict = token.and_then(|token: usize| world.clients.stop_requests[token].is_allowed);
                if verdict == Some(true) {
                    // The other requests may be with the member that is about to stop.
                    if world.counted(Count::StopRefused) == 0 {
                        return true;
                    }
                    stop(world, *slot);
                    let running = world.voters().into_iter().filter(|slot| world.is_up(*slot)).count();
                    world.check(ensure(running >= 2, || format!("stopping m{slot} has cost the quorum")));
                } else if verdict.is_some() || world.env.now >= *deadline {
                    *token = world.ask_stoppable(world.hosts[*slot].identity.member, StopAction::Reserve);
                    *deadline = world.env.now + 8 * ELECTION;
                }
                verdict != Some(true)
            });
            ensure(waiting.is_empty(), || format!("{} members may not stop", waiting.len()))
        })
    }

    fn unused_reservation(&mut self) -> Result<(), String> {
        self.plan.stop_reservation = 5 * ELECTION;
        let slot = self.assemble(3, 0)?[0];
        self.run_for(10 * ELECTION);
        self.ask_stoppable(self.hosts[slot].identity.member, StopAction::Reserve);
        self.cue("the expiry", |world| world.counted(Count::Step(StepKind::Expire)) == 1)
    }

    fn founding_alone(&mut self) -> Result<(), String> {
        self.launch();
        for host in &mut self.hosts {
            host.wrong_list = Some((Micros::MAX, Ok(vec![vec![host.url.clone()]])));
        }
        for size in [0, 3] {
            self.plan.size = size;
            (0..3).for_each(|slot| self.restart(slot, ELECTION));
            self.run_for(15 * ELECTION);
        }
        ensure(self.clusters.is_empty(), || "a host has founded a cluster alone".into())
    }

    fn unlisted_founder(&mut self) -> Result<(), String> {
        self.launch();
        while self.clusters.is_empty() && !self.env.is_over() {
            self.step();
        }
        let late = (0..3).find(|slot| self.hosts[*slot].newcomer.is_some()).ok_or("no founder is late")?;
        let [emptied, unlisted] = [1, 2].map(|step| (late + step) % 3);
        self.crash(late);
        self.cue("the first write", |world| world.counted(Count::Write) > 0)?;
        self.crash(unlisted);
        self.destroy(emptied);
        let listed =
            [late, self.add_host(None, Some(self.hosts[emptied].url.clone())), self.add_host(None, None)];
        let list = listed.map(|slot| vec![self.hosts[slot].url.clone()]).to_vec();
        for slot in listed {
            self.hosts[slot].wrong_list = Some((Micros::MAX, Ok(list.clone())));
            self.start(slot);
        }
        self.run_for(15 * ELECTION);
        ensure(self.clusters.len() == 1, || "a second cluster was founded".into())
    }

    fn simultaneous_reboots(&mut self) -> Result<(), String> {
        self.launch();
        self.cue("the first founder", |world| !world.clusters.is_empty())?;
        self.inject(Fault::PowerLossEverywhere, 0);
        self.cue("the first write", |world| world.counted(Count::Write) > 0)?;
        for slot in 0..3 {
            self.crash(slot);
            let empty = self.add_host(None, None);
            self.start(empty);
        }
        self.run_for(10 * ELECTION);
        ensure(self.clusters.len() == 1, || "a second cluster was founded".into())
    }

    fn contact_during_recovery(&mut self) -> Result<(), String> {
        self.assemble(5, 0)?;
        self.lose_majority();
        self.cue("the recovery", |world| world.recovery != Recovery::Pending)?;
        self.cue("the other survivor to give up its data", |world| world.counted(Count::SetAside) == 1)
    }
}
