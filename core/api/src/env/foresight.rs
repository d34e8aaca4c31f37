//! Makes the checks of etcd 3.7 before a proposal, while older Go members may apply it with fewer. It also makes them for a
//! caller who is no user, so that its refused requests reach neither the log nor a backup.
//!
//! A member that lags may refuse wrongly, so a refused call is checked again after a read index. For example, the member
//! may not have applied an `auth disable` yet. A grant of a permission, and a call that needs only a role, are refused
//! without that wait.

use super::{Deadline, Env};
use crate::{
    continuation::{Continuation, Postponed},
    request::Call,
    status,
};
use call::{CallId, Status};
use member::proposal::{self, Payload, Refused};
use proto::SharedWriter;
use state::{auth::Caller, command};

impl Env<'_> {
    #[inline]
    pub(super) fn needs_foresight(&self, caller: &Caller, payload: Payload<'_>) -> bool {
        let state = self.member.state();
        if !state.may_have_older_go() {
            return self.is_stranger(caller);
        }
        state.auth().is_enabled() || !state.alarms().is_empty() || matches!(payload, Payload::Auth(_))
    }

    /// True if calls need a user, and the caller has no login, or a certificate that names no user.
    #[inline]
    pub fn is_stranger(&self, caller: &Caller) -> bool {
        self.is_auth_enabled() && !self.member.state().auth().has_user(&caller.name)
    }

    pub(super) fn foresee(&self, caller: &Caller, payload: Payload<'_>) -> Result<(), Status> {
        let data = proposal::encode(1, caller, payload, &mut SharedWriter::default());
        if data.len() > self.member.settings().request_bytes_max {
            return Err(status::of_refused(Refused::TooLarge));
        }

        let request = command::read(&data).map_err(|error| status::undecodable(&error))?;
        let refusal = self.member.state().foresee_refusal(caller, &request.command);
        refusal.map_or(Ok(()), |reject| Err(status::of_reject(&reject)))
    }

    pub fn postpone(&mut self, call: &Call, payload: Payload<'_>) {
        let (field, body) = payload.field();
        let credentials = call.credentials.clone();
        let _charge = self.budget.charge(body.len());
        let postponed = Postponed {
            field,
            body: body.into_owned(),
            credentials,
            client_at: call.deadline.client_at,
            is_limited: call.deadline.server_at != Deadline::NONE.server_at,
            _charge,
        };

        self.wait_for_read_index(call.id, Continuation::Propose(Box::new(postponed)), call.deadline);
    }

    pub fn propose_postponed(&mut self, id: CallId, postponed: &Postponed) {
        let payload = Payload::Field(postponed.field, &postponed.body);
        let proposed = self.caller(&postponed.credentials).map_err(status::of_auth).and_then(|caller| {
            if self.member.state().may_have_older_go() || self.is_stranger(&caller) {
                self.foresee(&caller, payload)?;
            }
            self.queue_proposal(&caller, payload)
        });

        match proposed {
            Ok(request_id) => {
                let limit = if postponed.is_limited { self.server_deadline() } else { Deadline::NONE };
                self.wait_for_proposal(
                    request_id,
                    id,
                    Continuation::Respond,
                    Deadline { client_at: postponed.client_at, ..limit },
                )
            }
            Err(status) => self.fail(id, &status),
        }
    }
}
