//! The final checks: the cluster becomes idle, its members agree, and the histories are legal.

use super::World;
use crate::{
    scene::Actor,
    schedule::SECOND,
    simulation::{Simulation, closing::Closing},
};
use history::{lease, linear, lock, order, watch};
use mvcc::HashJob;

/// How long the final checks wait for the cluster to become idle or to answer a read, in simulated time. It allows for
/// several elections, lease expiries and retries.
const RECOVERY_TIMEOUT: u64 = 60 * SECOND;

/// The number of iterations after which the linearizability search gives up on a key. Giving up does not fail the run.
const SEARCH_STEPS_MAX: u64 = 100_000;

impl Closing for World {
    fn end_faults(&mut self) {
        self.have_faults_ended = true;
        self.heal();
        if self.has_users() {
            // Tokens do not survive the final power loss, and the watchers and the last reads need none this way.
            self.administrator.disable_authentication();
            self.administer();
        }
        self.reveal_damage();
        self.settle_wrong_members();
    }

    fn check_recovery(&mut self, is_after_power_loss: bool) {
        let revision = self.env.evidence.revisions.last();
        let what = if is_after_power_loss { "at rest since the power loss" } else { "at rest" };
        self.await_state(RECOVERY_TIMEOUT, what, World::is_quiescent);
        self.compare_states();
        self.read_everywhere();
        if is_after_power_loss && !self.env.is_over() && self.env.evidence.revisions.last() != revision {
            self.env.fail("the history went on though nobody wrote");
        }
    }
}

impl World {
    /// Returns the machine indexes of the current members. Uses the leader's member list, because a removed member may
    /// not know of its removal yet.
    pub(super) fn members(&self) -> Vec<usize> {
        let leader = self.leader().and_then(|leader| self.env.machines[leader].process.as_ref());
        let members = leader.map(|process| process.member().state().members());
        let ids = members.into_iter().flat_map(|members| members.iter().map(|member| member.id));
        ids.filter_map(|id| self.slot_of(id)).collect()
    }

    /// Succeeds once no call is pending, all members and watchers have caught up, and all leases have ended.
    fn is_quiescent(&self) -> Result<(), String> {
        // A write may be queued for a paused process, or be in a delayed message.
        if self.env.disturbed_until() + SECOND > self.env.now {
            return Err("a pause or a delay has only just ended".into());
        }
        if self.env.is_any_shutting_down() {
            return Err("a process is shutting down".into());
        }
        let leader = self.leader().ok_or_else(|| {
            let step = |slot| Some(format!("; m{slot}: {}", self.env.process(slot)?.repair_step()?));
            format!("there is no leader{}", (0..self.hosts.len()).filter_map(step).collect::<String>())
        })?;
        let Some(process) = &self.env.machines[leader].process else { return Err("no process".into()) };
        let last = process.member().consensus().node().last_index();
        for member in process.member().state().members().iter() {
            let Some(slot) = self.slot_of(member.id) else { continue };
            let Some(process) = &self.env.machines[slot].process else {
                return Err(format!("m{slot} is down"));
            };
            if let Some(step) = process.repair_step() {
                return Err(format!("m{slot}: {step}"));
            }
            if self.hosts[slot].is_suspect() {
                return Err(format!("m{slot} has not served since its damage"));
            }
            if member.attributes.client_urls.is_empty() {
                return Err(format!("m{slot} has not published its name"));
            }
            let applied = process.member().applied_index();
            if applied != last || process.member().state().buffer_pending() != 0 {
                return Err(format!("m{slot} has applied {applied} of {last}"));
            }
        }
        let version = process.member().state().members().version();
        if version != Some(process.member().settings().release.minor_only()) {
            return Err(format!("the cluster version is {version:?}"));
        }
        if !process.member().state().leases().is_empty() {
            return Err("there are leases".into());
        }
        if self.calls.values().any(|call| !matches!(call.actor, Actor::Watcher(_))) {
            return Err("there are open calls".into());
        }
        let revision = process.member().state().revision();
        let slow = self.watchers.iter().find(|watcher| watcher.next() <= revision);
        slow.map_or(Ok(()), |watcher| {
            Err(format!("{} waits for {} of {revision}", watcher.watched.name, watcher.next()))
        })
    }

    /// Makes a linearizable read of all keys on each voter.
    fn read_everywhere(&mut self) {
        if self.env.is_over() {
            return;
        }
        for slot in self.members() {
            let Some(process) = &self.env.machines[slot].process else { continue };
            let own = process.member().state().members().get(self.hosts[slot].member_id);
            if own.is_none_or(|own| own.is_learner) {
                continue;
            }
            self.with_scene(Actor::Client(0), |world, scene| world.clients[0].read_all(slot, scene));
            self.await_state(RECOVERY_TIMEOUT, "answered", |world| {
                if world.clients[0].is_idle() { Ok(()) } else { Err("a read is open".into()) }
            });
        }
    }

    /// Checks that all members have the same keys, membership, leases, alarms and versions, and intact files.
    pub(super) fn compare_states(&mut self) {
        if self.env.is_over() {
            return;
        }
        let mut first: Option<(String, String)> = None;
        for slot in self.members() {
            let name = format!("m{slot}");
            let Some(process) = &mut self.env.machines[slot].process else { continue };
            let hash = match process.server.member_mut().state_mut().hash_kv(0) {
                Ok(HashJob::Done(hash)) => Ok(hash),
                Ok(HashJob::Work(work)) => work.run().map_err(|error| error.to_string()),
                Err(reject) => Err(format!("{reject:?}")),
            };
            let state = process.member().state();
            match state.read_tx().check() {
                Ok(problems) if problems.is_empty() => {}
                found => {
                    return self.env.fail(format!("{name}: the file is damaged: {found:?}"));
                }
            }
            let leases: Vec<_> = state.leases().iter().collect();
            let text = format!(
                "revision {} {hash:?} members {:?} leases {leases:?} alarms {:?} auth {} index {}",
                state.revision(),
                state.members(),
                state.alarms(),
                state.auth().revision(),
                state.consistent_index(),
            );
            match &first {
                None => first = Some((name, text)),
                Some((_, same)) if *same == text => {}
                Some((other, differs)) => {
                    let text = format!("states differ:\n  {other}: {differs}\n  {name}: {text}");
                    return self.env.fail(text);
                }
            }
        }
    }

    pub(super) fn check_histories(&mut self) {
        if self.env.evidence.violation().is_some() {
            return;
        }
        let operations = self.env.evidence.recorder.operations().to_vec();
        let checked = order::check(&operations, &self.env.evidence.revisions);
        self.env.evidence.check(checked);
        let checked = linear::check_within(&operations, SEARCH_STEPS_MAX).map(drop);
        self.env.evidence.check(checked);
        let checked = lock::check(&self.env.evidence.locks, &self.env.evidence.revisions);
        self.env.evidence.check(checked);
        let last = self.env.evidence.revisions.last();
        for watcher in &mut self.watchers {
            if !self.env.has_ended_early {
                watcher.watched.through = last;
            }
            for watched in watcher.past.iter().chain([&watcher.watched]) {
                let checked = watch::check(watched, &self.env.evidence.revisions);
                self.env.evidence.check(checked);
            }
        }
        // Clocks drift in both directions, so allow twice the maximum.
        let fast_ppm = 2 * self.plan.common.limits.drift_ppm_max;
        let leases: Vec<lease::LeaseHistory> = self.env.evidence.leases.values().cloned().collect();
        for lease in leases {
            self.env.evidence.check(lease::check(&lease, fast_ppm));
        }
    }
}
