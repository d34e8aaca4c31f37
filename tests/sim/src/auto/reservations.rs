//! Scripts for the kinds of reservations to stop, and for members that guard their own stop.

use super::{
    AutoWorld, ELECTION, Fault,
    hosts::{Presence, STOP_WAIT},
    safety::ensure,
};
use crate::{schedule::Micros, simulation::Simulation};
use messages::stoppable::StopAction::{self, Cancel, CancelLeaving, DryRun, Leave, Reserve};
use units::MemberId;

/// The time in which a request gets its verdict, and in which a member that may stop finds that out.
const VERDICT_WITHIN: Micros = 10 * ELECTION;

impl AutoWorld {
    pub(super) fn ask_at_random(&mut self, id: MemberId) {
        let action =
            *self.env.draw.pick(&[Reserve, Reserve, Reserve, Leave, Leave, DryRun, Cancel, CancelLeaving]);
        let reserved = self.members().find(|member| member.is_reserved()).map(|member| member.id);
        let target = if matches!(action, Cancel | CancelLeaving) { reserved.unwrap_or(id) } else { id };
        self.ask_stoppable(target, action);
    }

    /// Cancels the reservation of a leaving member whose host stays after all, if it keeps a learner waiting or
    /// the cluster from shrinking.
    pub(super) fn recall_leaving_member(&mut self) {
        let is_in_the_way = self.members().any(|member| member.is_learner) || self.is_shrinking();
        let leaving = self.members().find(|member| member.is_leaving()).map(|member| member.id);
        if let Some(id) = leaving.filter(|id| is_in_the_way && self.host_of(*id).is_some()) {
            self.ask_stoppable(id, CancelLeaving);
            self.run_for(2 * ELECTION);
        }
    }

    /// Asks about the member on `slot` once, and returns true for a yes.
    fn is_granted(&mut self, slot: usize, action: StopAction) -> bool {
        let Some(token) = self.ask_stoppable(self.hosts[slot].identity.member, action) else { return false };
        let verdict = |world: &AutoWorld| world.clients.stop_requests[token].is_allowed;
        let answered = self.until(VERDICT_WITHIN, |world| ensure(verdict(world).is_some(), String::new));
        answered.is_ok() && verdict(self) == Some(true)
    }

    fn await_yes(&mut self, slot: usize, action: StopAction) -> Result<(), String> {
        let granted = (0..20).any(|_| {
            self.run_for(ELECTION / 2);
            self.is_granted(slot, action)
        });
        ensure(granted, || format!("m{slot} gets no yes for {action:?}"))
    }

    pub(super) fn held_after_release(&mut self) -> Result<(), String> {
        self.plan.stop_reservation = 5 * ELECTION;
        self.plan.replace_after = 600 * ELECTION;
        let voters = self.assemble(3, 1)?;
        let first = voters[0];
        let second = voters[1];
        self.await_yes(second, DryRun)?;
        ensure(!self.members().any(|member| member.is_reserved()), || "a dry run has reserved".into())?;
        self.await_yes(first, Leave)?;
        self.restart(first, ELECTION);
        self.run_for(3 * self.plan.stop_reservation);
        let follower = self.voters().into_iter().find(|slot| Some(*slot) != self.leader());
        self.inject(Fault::MoveLeader, follower.ok_or("there is no follower")?);
        self.run_for(3 * self.plan.stop_reservation);
        for action in [Reserve, Leave, DryRun] {
            ensure(!self.is_granted(second, action), || {
                format!("{action:?} is granted beside a leaving member")
            })?;
        }
        self.await_yes(first, Cancel)?;
        self.await_yes(second, Leave)?;
        self.withdraw(second, Presence::Destroyed);
        self.cue("the early replacement", |world| {
            world.voters().len() == 3 && !world.voters().contains(&second)
        })?;
        self.await_yes(first, Reserve)
    }

    /// Signals the members on `slots`, and stops each as soon as it agrees. Returns the ones that still run after `time`.
    pub(super) fn signal(&mut self, slots: &[usize], time: Micros) -> Vec<usize> {
        let mut waiting = slots.to_vec();
        let end = self.env.now + time;
        while !waiting.is_empty() && self.env.now < end {
            waiting.retain(|slot| {
                let agrees =
                    self.with_process(*slot, |process, _| process.server.request_stop()) == Some(true);
                if agrees {
                    self.crash(*slot);
                }
                !agrees
            });
            self.run_for(ELECTION / 10);
        }
        waiting
    }

    /// Starts the hosts on `slots` again, and waits until each has published its attributes.
    fn revive(&mut self, slots: &[usize]) -> Result<(), String> {
        slots.iter().for_each(|slot| self.start(*slot));
        self.cue("the restart", |world| slots.iter().all(|slot| world.is_published(*slot)))
    }

    pub(super) fn guarded_stops(&mut self) -> Result<(), String> {
        let mut voters = self.assemble(3, 0)?;
        voters.rotate_left(self.env.draw.between(0, 2) as usize);
        let waiting = self.signal(&voters[..2], 2 * VERDICT_WITHIN);
        ensure(waiting.len() == 1, || format!("{} of two members wait", waiting.len()))?;
        self.revive(&voters)?;
        ensure(self.signal(&waiting, VERDICT_WITHIN).is_empty(), || {
            "a member waits in a whole cluster".into()
        })?;

        self.revive(&voters)?;
        ensure(self.signal(&voters, VERDICT_WITHIN).is_empty(), || {
            "the last members wait for each other".into()
        })?;

        self.revive(&voters)?;
        self.crash(voters[0]);
        let waiting = self.signal(&voters[1..2], STOP_WAIT - VERDICT_WITHIN);
        ensure(waiting.len() == 1, || "a member stops while another is down".into())?;
        ensure(self.signal(&waiting, 2 * VERDICT_WITHIN).is_empty(), || "the wait does not end".into())?;
        ensure(self.signal(&voters[2..], VERDICT_WITHIN).is_empty(), || {
            "a member waits without a quorum".into()
        })?;
        self.revive(&voters)
    }
}
