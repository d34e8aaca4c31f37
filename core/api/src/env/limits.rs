//! Proposes the writes that involve size limits on key prefixes: any write in a cluster that has such limits, and a
//! write that sets or removes a limit. The writes that involve moves take the same path.
//!
//! Permissions are checked first, so that a caller who may not write a prefix learns nothing about it, and cannot
//! reserve any of its space. [`crate::room`] then decides whether the write is proposed, delayed or refused.

use super::Env;
use crate::{
    continuation::{Continuation, Postponed},
    request::Call,
    room::{Held, PrefixId, Room},
    status,
    waits::WaitFor,
};
use call::{CallId, Status};
use member::proposal::Payload;
use state::{auth::Caller, limits::Write};

/// One iteration of the main loop retries at most this many writes that the limit of their prefix has delayed.
const HELD_PER_TURN_MAX: usize = 256;

/// The outcome for a request that was not refused: it was proposed, or it must wait because of a key prefix's size limit.
pub(super) enum Admission {
    Proposed { request_id: u64 },
    Waits(PrefixId),
}

impl Env<'_> {
    /// Proposes a request that changes keys, like [`Env::propose`], but also enforces the size limits on key prefixes.
    /// `write` is the decoded `payload`.
    #[inline]
    pub fn propose_write(
        &mut self,
        call: &Call,
        payload: Payload<'_>,
        write: Write<'_>,
    ) -> Result<(), Status> {
        if self.member.state().concerns_rules(write) {
            self.propose_limited(call, payload, write)
        } else {
            self.propose(call, payload)
        }
    }

    fn propose_limited(&mut self, call: &Call, payload: Payload<'_>, write: Write<'_>) -> Result<(), Status> {
        let caller = self.caller(&call.credentials).map_err(status::of_auth)?;
        // If a check fails, this member's state may just be out of date. So wait for a read index and check again,
        // instead of refusing the write now.
        if self.check_proposal(&caller, payload, Some(write)).is_err() {
            self.postpone(call, payload);
            return Ok(());
        }

        match self.admit(&caller, payload, write)? {
            Admission::Proposed { request_id } => {
                self.wait_for_proposal(request_id, call.id, Continuation::Respond, call.deadline);
            }
            Admission::Waits(prefix) => self.hold(call.id, prefix, self.postponed(call, payload)),
        }
        Ok(())
    }

    /// Proposes a write if the size limits of its key prefixes allow it now. Otherwise refuses it, or returns the
    /// prefix that it must wait for. The permissions of `caller` must already be checked.
    pub(super) fn admit(
        &mut self,
        caller: &Caller,
        payload: Payload<'_>,
        write: Write<'_>,
    ) -> Result<Admission, Status> {
        let state = self.member.state();
        state.limits().check_rules(write).map_err(status::invalid_limit)?;

        let claims = state.claims(write);
        for claim in &claims {
            if let Some(lack) = Room::lack(claim, state.limits(), self.budget) {
                self.member.state_mut().limits_mut().count_refusal(claim, self.now);
                return Err(status::limit_reached(claim, lack));
            }
        }
        if let Some(prefix) =
            claims.iter().find_map(|claim| self.room.must_wait(claim, state.members().len()))
        {
            return Ok(Admission::Waits(prefix));
        }

        let request_id = self.queue_proposal(caller, payload)?;
        for claim in &claims {
            self.room.reserve(request_id, claim, self.member, self.now);
        }
        Ok(Admission::Proposed { request_id })
    }

    /// Delays a write until the size limit of `prefix` may admit it. Fails the call instead if too many writes already wait.
    pub(super) fn hold(&mut self, id: CallId, prefix: PrefixId, write: Box<Postponed>) {
        if !self.room.may_hold(prefix, write.charge.bytes(), self.budget) {
            self.fail(id, &status::too_many_requests());
            return;
        }
        let ticket = self.wait(id, WaitFor::Room, Continuation::Held, self.deadline_of(&write));
        self.room.hold(prefix, Held { ticket, write }, false);
    }

    /// Retries the writes that were delayed by the size limit of their key prefix, for each prefix that may have space now.
    pub fn resume_held(&mut self) {
        for _ in 0..HELD_PER_TURN_MAX {
            let Some((awaited, held)) = self.room.take_woken() else { return };
            let Some(wait) = self.waits.get(held.ticket) else { continue };
            let id = wait.requester.client();
            self.timer.current = wait.timing;

            match self.try_postponed(&held.write) {
                Ok(Admission::Waits(prefix)) => self.room.hold(prefix, held, prefix == awaited),
                outcome => {
                    self.waits.take(held.ticket);
                    self.conclude_postponed(id, held.write, outcome);
                }
            }
        }
    }
}
