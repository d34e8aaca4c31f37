//! The final checks: the cluster must take writes, regain its size and still have every write.

use super::{AutoWorld, Count, ELECTION, hosts::Presence, recovery::Recovery, safety::ensure};
use crate::{
    exemption::Exemption,
    report::Measure,
    schedule::{MS, Micros},
    simulation::{Simulation, closing::Closing},
};
use auto::StepKind;

/// The time after the last fault within which a write must succeed. Like all limits, it excludes copying snapshots.
const WRITABLE_WITHIN: Micros = 20 * ELECTION;
/// The time that each missing or surplus member may take after the first write. `--quorate-replace-after` is added once.
const REPAIR_WITHIN: Micros = 15 * ELECTION;
/// The time in which a learner that is not needed is removed. It may be admitted just as the faults end.
const DISMISSAL_WITHIN: Micros = 17 * ELECTION;
/// The time for which a voter counts as failing after a crash loop, so that its successor stays.
const PROBATION: Micros = 60 * ELECTION;
/// The time in which a graceful shutdown ends. Each of its three steps may take a request timeout of seven seconds.
const SHUTDOWN_WITHIN: Micros = 22 * ELECTION;

impl Closing for AutoWorld {
    fn end_faults(&mut self) {
        while self.recovery == Recovery::Pending && !self.env.is_over() {
            self.step();
        }
        self.env.cancel_faults();
        for slot in 0..self.hosts.len() {
            self.cure(slot);
            let has_old_size = self.has_old_size(slot);
            let host = &mut self.hosts[slot];
            host.wrong_list = None;
            if host.presence == Presence::Absent && self.env.draw.percent(30) {
                host.presence = Presence::Destroyed;
            }
            // A leader without `auto` repairs nothing.
            if std::mem::take(&mut host.lacks_auto) || has_old_size {
                self.crash(slot);
            }
            self.bring_back(slot);
        }
        self.heal();
        self.run_for(self.env.disturbed_until().saturating_sub(self.env.now));
        let result = self.until(SHUTDOWN_WITHIN, |world| {
            ensure(!world.env.is_any_shutting_down(), || "a shutdown does not end".into())
        });
        self.check(result);
    }

    fn check_recovery(&mut self, _: bool) {
        let result = self.check_liveness().and_then(|()| self.read_everywhere());
        self.check(result);
    }
}

impl AutoWorld {
    fn check_liveness(&mut self) -> Result<(), String> {
        let healed = self.env.now;
        let writable = self.await_write();
        if writable.is_err()
            && self.founders_lost >= super::quorum(self.plan.size)
            && self.clients.last_written == 0
        {
            self.env.exempt(Exemption::FoundersLost);
        }
        writable?;
        self.env.report.measure(Measure::WritableAfterMs, (self.env.now - healed) / MS);
        self.await_whole()?;
        self.env.report.measure(Measure::WholeAfterMs, (self.env.now - healed) / MS);
        Ok(())
    }

    pub(super) fn await_write(&mut self) -> Result<(), String> {
        let since = self.env.now;
        self.until(WRITABLE_WITHIN, |world| {
            ensure(world.clients.last_written > since, || "no write succeeds".into())
        })
    }

    /// Waits for the repairs. An unused reservation may delay them by its lifetime. After clearing learners, the leader
    /// waits 6, 12 or 24 election timeouts for the next silent one.
    pub(super) fn await_whole(&mut self) -> Result<(), String> {
        let missing = self.plan.size.saturating_sub(self.voters().len());
        let changes = (missing + self.members().count().saturating_sub(self.plan.size)).max(1) as u64;
        let may_be_reserved = self.members().any(|member| member.is_reserved())
            || self.clients.stop_requests.iter().any(|request| request.is_allowed.is_none());
        let reserved = if may_be_reserved { self.plan.stop_reservation } else { 0 };
        let cleared = self.counted(Count::Step(StepKind::Clear));
        let backoff = if cleared == 0 { 0 } else { (3 * ELECTION) << cleared.min(3) };
        let has_looped = |id| self.members().any(|observer| self.may_be_looping(observer.id, id, 0));
        let probation = if self.members().any(|member| has_looped(member.id)) { PROBATION } else { 0 };
        let repairs = self.plan.replace_after + changes * REPAIR_WITHIN + probation + DISMISSAL_WITHIN;
        self.until(reserved + backoff + repairs, |world| {
            world.answer_alert();
            world.recall_leaving_member();
            world.check_whole()
        })
    }

    /// Succeeds if all voters run at their registered addresses, and no host runs a former member.
    fn check_whole(&self) -> Result<(), String> {
        let voters = self.voters().len();
        let size = self.plan.size;
        ensure(voters == size, || format!("the cluster has {voters} of {size} voters"))?;
        let leader = self.leader().and_then(|slot| self.env.member(slot)).ok_or("there is no leader")?;
        ensure(leader.applied_index() == leader.consensus().node().last_index(), || {
            "the leader has unapplied entries".into()
        })?;
        ensure(self.members().count() == size, || "a learner or a dead voter remains".into())?;
        for slot in self.present() {
            let host = &self.hosts[slot];
            ensure(self.is_up(slot), || format!("m{slot} is down"))?;
            let Some(member) = self.env.member(slot) else { continue };
            let registered = self.members().find(|member| member.id == host.identity.member);
            let registered =
                registered.ok_or_else(|| format!("m{slot} runs a member that the cluster does not have"))?;
            ensure(registered.peer_urls[0] == host.url, || {
                format!("m{slot} is registered at another address")
            })?;
            ensure(member.is_published(), || format!("m{slot} does not serve clients"))?;
            ensure(self.is_known_as_auto(slot), || format!("a member does not know that m{slot} has auto"))?;
        }
        Ok(())
    }

    fn read_everywhere(&mut self) -> Result<(), String> {
        self.clients.forget_reads();
        self.until(WRITABLE_WITHIN, |world| {
            let mut unread = world.voters();
            unread.retain(|slot| !world.clients.read_from.contains(slot));
            unread.iter().for_each(|slot| world.read(*slot));
            ensure(unread.is_empty(), || format!("the hosts {unread:?} answer no read"))
        })
    }
}
