//! Checks a request before it is proposed, with the checks that etcd 3.7 makes at apply. This is done in two cases. The
//! first is a cluster that may have Go members older than 3.7, which would apply the entry with fewer checks. The
//! second is a caller who is not a known user, whose refused requests should reach neither the log nor a backup.
//!
//! A member that lags may refuse wrongly, so a refused call is checked again after a read index. For example, the
//! member may not have applied an `auth disable` yet. `RoleGrantPermission`, and a call that is checked only for its
//! caller's role, are refused without that wait.

use super::{Deadline, Env, limits::Admission};
use crate::{
    continuation::{Continuation, Postponed},
    request::Call,
    status,
};
use bytes::Bytes;
use call::{CallId, Status};
use member::proposal::{self, Payload, Refused};
use proto::SharedWriter;
use state::{
    auth::Caller,
    command::{self, Command},
    limits::Write,
};

impl Env<'_> {
    /// Makes the checks that come before a proposal, on the first try as on a retry. `write` is the decoded `payload` if
    /// that changes keys. It may be left out unless a limit or a move concerns it, or it reads a past revision.
    #[inline(always)]
    pub(super) fn check_proposal(
        &self,
        caller: &Caller,
        payload: Payload<'_>,
        write: Option<Write<'_>>,
    ) -> Result<(), Status> {
        if self.needs_foresight(caller, payload, write) {
            self.foresee(caller, payload)?;
        }
        let state = self.member.state();
        let Some(write) = write.filter(|write| state.concerns_rules(*write)) else { return Ok(()) };
        state.check_write(caller, write).map_err(status::of_auth)?;
        state.moves().check_write(state.leases(), write).map_err(|reject| self.status_of(&reject))
    }

    #[inline]
    fn needs_foresight(&self, caller: &Caller, payload: Payload<'_>, write: Option<Write<'_>>) -> bool {
        let state = self.member.state();
        if !state.may_have_older_go() {
            return self.is_stranger(caller);
        }
        state.auth().is_enabled()
            || !state.alarms().is_empty()
            || matches!(payload, Payload::Auth(_))
            || matches!(write, Some(Write::Txn(txn)) if state::past_reads(txn).next().is_some())
    }

    /// True if authentication is on and the caller is not a known user: it has not logged in, or its certificate names
    /// no user.
    #[inline]
    pub fn is_stranger(&self, caller: &Caller) -> bool {
        self.is_auth_enabled() && !self.member.state().auth().has_user(&caller.name)
    }

    fn foresee(&self, caller: &Caller, payload: Payload<'_>) -> Result<(), Status> {
        let data = self.encode(caller, payload)?;
        let request = command::read(&data).map_err(|error| status::undecodable(&error))?;
        let refusal = self.member.state().foresee_refusal(caller, &request.command);
        refusal.map_or(Ok(()), |reject| Err(status::of_reject(&reject)))
    }

    /// Encodes a request as the data of a log entry, so that the checks before proposing can decode it just as the apply would.
    fn encode(&self, caller: &Caller, payload: Payload<'_>) -> Result<Bytes, Status> {
        let data = proposal::encode(1, caller, payload, &mut SharedWriter::default());
        if data.len() > self.member.settings().request_bytes_max {
            return Err(status::of_refused(Refused::TooLarge));
        }
        Ok(data)
    }

    pub fn postpone(&mut self, call: &Call, payload: Payload<'_>) {
        self.wait_for_read_index(
            call.id,
            Continuation::Propose(self.postponed(call, payload)),
            call.deadline,
        );
    }

    pub(super) fn postponed(&self, call: &Call, payload: Payload<'_>) -> Box<Postponed> {
        let (field, body) = payload.field();
        Box::new(Postponed {
            field,
            charge: self.budget.charge(size_of::<Postponed>() + body.len()),
            body: body.into_owned(),
            credentials: call.credentials.clone(),
            client_at: call.deadline.client_at,
            is_limited: call.deadline.server_at != Deadline::NONE.server_at,
        })
    }

    pub fn propose_postponed(&mut self, id: CallId, postponed: Box<Postponed>) {
        let outcome = self.try_postponed(&postponed);
        self.conclude_postponed(id, postponed, outcome);
    }

    /// Checks a postponed request again, and this time a refusal is final. Proposes the request, unless the size limit
    /// of a key prefix makes it wait longer.
    pub(super) fn try_postponed(&mut self, postponed: &Postponed) -> Result<Admission, Status> {
        let payload = Payload::Field(postponed.field, &postponed.body);
        let caller = self.caller(&postponed.credentials).map_err(status::of_auth)?;
        let data = self.encode(&caller, payload)?;
        let command = command::read(&data).map_err(|error| status::undecodable(&error))?.command;
        let payload = if let Command::Auth(request) = &command { Payload::Auth(request) } else { payload };
        let write = Write::of_command(&command);
        self.check_proposal(&caller, payload, write)?;

        match write.filter(|write| self.member.state().concerns_rules(*write)) {
            Some(write) => self.admit(&caller, payload, write),
            None => Ok(Admission::Proposed { request_id: self.queue_proposal(&caller, payload)? }),
        }
    }

    pub(super) fn conclude_postponed(
        &mut self,
        id: CallId,
        postponed: Box<Postponed>,
        outcome: Result<Admission, Status>,
    ) {
        match outcome {
            Ok(Admission::Proposed { request_id }) => {
                self.wait_for_proposal(request_id, id, Continuation::Respond, self.deadline_of(&postponed));
            }
            Ok(Admission::Waits(prefix)) => self.hold(id, prefix, postponed),
            Err(status) => self.fail(id, &status),
        }
    }

    /// Returns the deadline for the next wait of a request whose proposal was postponed. The client's deadline stays
    /// the same, but the server's request timeout starts again from now.
    pub(super) fn deadline_of(&self, postponed: &Postponed) -> Deadline {
        let limit = if postponed.is_limited { self.server_deadline() } else { Deadline::NONE };
        Deadline { client_at: postponed.client_at, ..limit }
    }
}
