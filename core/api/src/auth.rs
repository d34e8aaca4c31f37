//! The Auth service. Its requests go through the log, including those that only read. The exception is `AuthStatus`,
//! which is sometimes answered after a read index instead.
//!
//! The jobs in [`secret`] hash or compare a request's password before the request is proposed.

pub(crate) mod access;
pub(crate) mod credentials;
mod deferred;
pub mod secret;
pub mod signed;
pub mod tokens;

use self::{
    deferred::{Awaited, DeferredCalls, Intercepted},
    secret::{Secret, SecretJob, SecretResult},
    tokens::Kind,
};
use crate::{
    continuation::{AuthStep, Continuation, Grant, Login},
    env::Env,
    headers, metadata,
    request::Call,
    status,
    waits::{Deadline, Ticket, Wait, WaitFor},
};
use bytes::Bytes;
use call::{CallId, Event, Metadata, Status};
use member::proposal::Payload;
use proto::{etcdserverpb as pb, method::Rpc};
use rustc_hash::FxHashMap;
use shares::{Hold, Share};
use state::{
    auth::{Refusal, Request, Response},
    version::{V3_4, V3_5},
};
use std::mem;
use units::Index;

/// The share of password and token jobs in flight, of which one user can have 1,000. Each job can take a tenth of a second of
/// CPU time.
const JOBS_MAX: usize = 1334;
/// bcrypt ignores the bytes of a password beyond this length.
const PASSWORD_BYTES_MAX: usize = 72;

#[derive(Debug)]
pub(crate) struct Auth {
    deferred: DeferredCalls,
    new_jobs: Vec<SecretJob>,
    /// The password and signing jobs without a result yet, including those still in `new_jobs`.
    jobs_in_flight: FxHashMap<Ticket, Hold>,
    /// The holder of a job is the user whose password or token it concerns.
    jobs: Share<String>,
}

impl Default for Auth {
    fn default() -> Auth {
        Auth {
            deferred: DeferredCalls::default(),
            new_jobs: Vec::new(),
            jobs_in_flight: FxHashMap::default(),
            jobs: Share::new(JOBS_MAX),
        }
    }
}

impl Auth {
    /// False if no event can need deferring: authentication is off, and no call is waiting for its token to become known.
    /// The caller can then skip [`Auth::defer_until_login`], which avoids copying the event.
    pub fn may_defer(&self, env: &Env<'_>) -> bool {
        env.is_auth_enabled() || !self.deferred.is_empty()
    }

    /// Returns the event if it can be handled now. If this member cannot yet tell whether the call's token is valid,
    /// queues the event and returns `None`.
    pub fn defer_until_login(&mut self, event: Event, env: &mut Env<'_>) -> Option<Event> {
        let intercepted = match &event {
            Event::Call { id, method, metadata, .. } | Event::Open { id, method, metadata } => {
                match self.awaited(Rpc::ALL[*method], metadata, env) {
                    Ok(None) => return Some(event),
                    Ok(Some(awaited)) => {
                        self.deferred.defer(*id, awaited, env.server_deadline().server_at, event, env.budget)
                    }
                    Err(status) => {
                        env.fail(*id, &status);
                        return None;
                    }
                }
            }
            _ => self.deferred.intercept(event, env.budget),
        };

        match intercepted {
            Intercepted::NotDeferred(event) => Some(event),
            Intercepted::Queued => None,
            Intercepted::Overflow(id) => {
                env.fail(id, &status::too_many_requests());
                None
            }
        }
    }

    /// Returns what a new call must wait for before its token can be checked, and starts the verification of a signed
    /// token if necessary. As in etcd, a call does not wait if it requires a leader and there is none.
    fn awaited(
        &mut self,
        rpc: Rpc,
        metadata: &Metadata,
        env: &mut Env<'_>,
    ) -> Result<Option<Awaited>, Status> {
        let Some(token) = metadata::token(metadata) else { return Ok(None) };
        let token = std::str::from_utf8(&token).unwrap_or_default();
        let may_wait = || rpc != Rpc::Authenticate && metadata::check_leader(metadata, env.member).is_ok();

        let Some(signed) = &mut env.tokens.signed else {
            let index = env.tokens.required_index(token, env.member.state().members().version());
            let awaits_login = |index: &Index| {
                *index > env.member.applied_index() && env.tokens.session(token).is_none() && may_wait()
            };
            return Ok(index.filter(awaits_login).map(Awaited::Login));
        };

        if !signed.needs_job(token) || !may_wait() {
            return Ok(None);
        }
        if let Some(ticket) = signed.job(token) {
            return Ok(Some(Awaited::Verification(ticket)));
        }

        let ticket = env.member.next_id();
        let token = signed.begin_job(token, ticket).ok_or_else(status::too_many_requests)?;
        self.new_jobs.push(SecretJob { ticket, secret: Secret::Verify { token } });
        Ok(Some(Awaited::Verification(ticket)))
    }

    /// Called when the cluster has no leader. Calls that require a leader stop waiting for their token to be recognized, so
    /// that they fail at once.
    pub fn on_no_leader(&mut self) {
        self.deferred.expire_if(metadata::requires_leader);
    }

    /// Updates this member's table of auth tokens with the logins and logouts in applied log entries.
    pub fn observe(&mut self, events: Vec<state::auth::Event>, env: &mut Env<'_>) {
        for event in events {
            env.tokens.observe(event, env.now);
        }

        // A simple token ends in a log index N, and a call with an unknown token waits until entry N + 1 is applied. But in
        // tokens from etcd 3.5.2 and older, the login is entry N itself, and no further entry may come. So release the calls
        // that still wait for the next entry although their token is already known.
        let is_known =
            |token: Bytes| str::from_utf8(&token).is_ok_and(|token| env.tokens.session(token).is_some());
        let next = Awaited::Login(env.member.applied_index() + 1);
        self.deferred.end_wait(next, |metadata| metadata::token(metadata).is_some_and(is_known));
    }

    pub fn release_deferred(&mut self, env: &Env<'_>) -> Vec<Event> {
        self.deferred.release(env.member.applied_index(), env.now)
    }

    pub fn has_work(&self) -> bool {
        self.deferred.has_more()
    }

    pub fn is_idle(&self) -> bool {
        self.deferred.is_empty()
    }

    pub fn start(&mut self, rpc: Rpc, mut call: Call, env: &mut Env<'_>) -> Result<(), Status> {
        let mut request = match rpc {
            Rpc::Authenticate => {
                // Wait for a read index first, so that a lagging member does not accept an old password.
                let login = Box::new(Login { request: call.decode()?, revision: 0 });
                env.wait_for_read_index(call.id, AuthStep::Login(login), call.deadline);
                return Ok(());
            }
            Rpc::RoleGrantPermission => {
                let request = call.decode()?;
                let caller = env.caller(&call.credentials).map_err(status::of_auth)?;
                return propose_grant(call.id, Box::new(Grant { request, caller }), call.deadline, env)
                    .map(drop);
            }
            Rpc::AuthEnable => check_go_members(env).map(|()| Request::Enable)?,
            Rpc::AuthDisable => Request::Disable,
            // Answer `AuthStatus` without a log entry in two cases. If the cluster version is below 3.5, the entry would
            // crash every member that runs etcd before 3.4.31, and again at each restart. And a caller that is not a known
            // user must not be able to grow the log.
            Rpc::AuthStatus
                if env.member.state().members().version() < Some(V3_5)
                    || env.caller(&call.credentials).is_ok_and(|caller| env.is_stranger(&caller)) =>
            {
                env.wait_for_read_index(call.id, AuthStep::Status, call.deadline);
                return Ok(());
            }
            Rpc::AuthStatus => Request::Status,
            Rpc::UserAdd => Request::UserAdd(call.decode()?),
            Rpc::UserChangePassword => password_change(call.decode()?, env)?,
            Rpc::UserGet => Request::UserGet(call.decode()?),
            Rpc::UserList => Request::UserList,
            Rpc::UserDelete => Request::UserDelete(call.decode()?),
            Rpc::UserGrantRole => Request::UserGrantRole(call.decode()?),
            Rpc::UserRevokeRole => Request::UserRevokeRole(call.decode()?),
            Rpc::RoleAdd => Request::RoleAdd(call.decode()?),
            Rpc::RoleGet => Request::RoleGet(call.decode()?),
            Rpc::RoleList => Request::RoleList,
            Rpc::RoleDelete => Request::RoleDelete(call.decode()?),
            Rpc::RoleRevokePermission => Request::RoleRevokePermission(call.decode()?),
            other => unreachable!("{other:?} is not a method of Auth"),
        };

        let Some(password) = take_password_to_hash(&mut request, env) else {
            return env.propose(&call, Payload::Auth(&request));
        };
        if password.len() > PASSWORD_BYTES_MAX {
            return Err(status::new(status::UNKNOWN, "bcrypt: password length exceeds 72 bytes"));
        }

        let next = AuthStep::ProposeWithHash(Box::new((request, call.credentials)));
        self.start_job(call.id, Secret::Hash { password }, next, env)
    }

    /// Continues a call after its wait for a read index.
    pub fn resume(&mut self, id: CallId, step: AuthStep, env: &mut Env<'_>) {
        match step {
            AuthStep::Login(login) => {
                if let Err(status) = self.compare_password(id, login, env) {
                    env.fail(id, &status);
                }
            }
            AuthStep::Status => {
                let state = env.member.state();
                respond(id, state.revision(), state.auth().status(), env);
            }
            step => unreachable!("{step:?} does not wait for a read index"),
        }
    }

    fn compare_password(
        &mut self,
        id: CallId,
        mut login: Box<Login>,
        env: &mut Env<'_>,
    ) -> Result<(), Status> {
        let auth = env.member.state().auth();
        login.revision = auth.revision();
        let hash =
            auth.password(&login.request.name).map_err(|refusal| refuse_login(&login, refusal, auth))?;
        let password = login.request.password.clone();
        self.start_job(id, Secret::Compare { password, hash }, AuthStep::Login(login), env)
    }

    fn start_job(
        &mut self,
        id: CallId,
        secret: Secret,
        next: AuthStep,
        env: &mut Env<'_>,
    ) -> Result<(), Status> {
        let user = match (&next, &secret) {
            (AuthStep::Login(login), _) => &login.request.name,
            (_, Secret::Sign { user, .. }) => user,
            _ => "",
        };
        let hold = self.jobs.take(user, 1).ok_or_else(status::too_many_requests)?;

        let ticket = env.wait(id, WaitFor::Secret, next, env.server_deadline());
        self.jobs_in_flight.insert(ticket, hold);
        self.new_jobs.push(SecretJob { ticket, secret });
        Ok(())
    }

    pub fn take_jobs(&mut self) -> Vec<SecretJob> {
        mem::take(&mut self.new_jobs)
    }

    pub fn on_job_result(&mut self, ticket: Ticket, result: SecretResult, env: &mut Env<'_>) {
        if let SecretResult::Verified { token, claims } = result {
            if let Some(signed) = &mut env.tokens.signed {
                signed.end_job(token, claims);
            }
            self.deferred.end_wait(Awaited::Verification(ticket), |_| true);
            return;
        }

        self.jobs_in_flight.remove(&ticket);
        let Some(Wait { requester, next: Continuation::Auth(step), timing, .. }) = env.waits.take(ticket)
        else {
            return;
        };

        env.timer.current = timing;
        if let Err(status) = continue_after_job(requester.client(), step, result, env) {
            env.fail(requester.client(), &status);
        }
    }

    /// Continues an `Authenticate` or `RoleGrantPermission` call whose entry has been applied at store revision `revision`.
    pub fn on_applied(
        &mut self,
        id: CallId,
        step: AuthStep,
        revision: i64,
        answer: Response,
        env: &mut Env<'_>,
    ) {
        let result = match (step, answer) {
            (AuthStep::Login(login), Response::LoggedIn { token, .. }) => {
                self.issue_token(id, login, revision, token, env)
            }
            (AuthStep::VerifyGrant(grant), _) => verify_grant(id, grant, revision, env),
            (step, answer) => unreachable!("{step:?} does not expect {answer:?}"),
        };
        if let Err(status) = result {
            env.fail(id, &status);
        }
    }

    fn issue_token(
        &mut self,
        id: CallId,
        login: Box<Login>,
        revision: i64,
        simple_token: Option<String>,
        env: &mut Env<'_>,
    ) -> Result<(), Status> {
        // If the auth revision has changed since the password was verified, the password may have changed too. Verify it
        // again.
        if login.revision != env.member.state().auth().revision() {
            log::info!("revision when password checked became stale; retrying");
            return self.compare_password(id, login, env);
        }

        match (env.tokens.kind(), simple_token) {
            (Kind::Simple { .. }, Some(token)) => {
                env.reply(id, &pb::AuthenticateResponse { header: headers::at(env.member, revision), token });
                Ok(())
            }
            (Kind::Signed(_), _) => {
                let sign = Secret::Sign { user: login.request.name, revision: login.revision };
                self.start_job(id, sign, AuthStep::SendSignedToken, env)
            }
            (Kind::None | Kind::Simple { .. }, _) => Err(status::of_auth(Refusal::Failed)),
        }
    }
}

/// Refuses to enable authentication if the cluster may have Go etcd members whose permission checks for transactions differ
/// from this member's. The members could then apply the same entry with different results.
fn check_go_members(env: &Env<'_>) -> Result<(), Status> {
    match &env.member.apply_rule().conflict {
        Some(advice) if !env.is_auth_enabled() && env.member.state().may_have_older_go() => {
            Err(status::new(call::code::FAILED_PRECONDITION, &format!("etcdserver: {advice}")))
        }
        _ => Ok(()),
    }
}

/// Builds a password change. In a 3.4 cluster it refuses one without a plain-text password, because etcd 3.4 ignores
/// `hashed_password` and would set the empty password.
fn password_change(change: pb::AuthUserChangePasswordRequest, env: &Env<'_>) -> Result<Request, Status> {
    if change.password.is_empty() && env.member.state().members().version() == Some(V3_4) {
        return Err(status::new(
            call::code::INVALID_ARGUMENT,
            "etcdserver: the cluster version 3.4 needs a password that is neither empty nor hashed",
        ));
    }
    Ok(Request::UserChangePassword(change))
}

/// Removes the password from a request that must be proposed with a hash instead.
fn take_password_to_hash(request: &mut Request, env: &Env<'_>) -> Option<String> {
    let password = match request {
        Request::UserAdd(add) if !add.options.is_some_and(|options| options.no_password) => &mut add.password,
        // An empty password is not hashed, because it means that the client has sent a hash instead.
        Request::UserChangePassword(change) if !change.password.is_empty() => &mut change.password,
        _ => return None,
    };

    // In a 3.4 cluster, leave the plain-text password in the request: etcd 3.4 ignores `hashed_password`, and hashes the
    // password itself when it applies the entry. An empty password is still returned for hashing, because etcd 3.4 sees an
    // empty field either way. So is a password that is too long, which the calling function then refuses.
    let is_hashed_at_apply = (1..=PASSWORD_BYTES_MAX).contains(&password.len())
        && env.member.state().members().version() == Some(V3_4);
    (!is_hashed_at_apply).then(|| mem::take(password))
}

fn continue_after_job(
    id: CallId,
    step: AuthStep,
    result: SecretResult,
    env: &mut Env<'_>,
) -> Result<(), Status> {
    let deadline = env.server_deadline();
    match (step, result) {
        (AuthStep::Login(login), SecretResult::Match(simple_token)) => {
            let name = login.request.name.clone();
            let request = Request::Authenticate(pb::InternalAuthenticateRequest {
                name,
                simple_token,
                ..Default::default()
            });
            let request_id = env.member.propose(Payload::Auth(&request)).map_err(status::of_refused)?;
            env.wait_for_proposal(request_id, id, AuthStep::Login(login), deadline);
            Ok(())
        }
        (AuthStep::Login(login), SecretResult::Mismatch) => {
            log::info!("user-name" = login.request.name.as_str(); "invalid password");
            Err(refuse_login(&login, Refusal::Failed, env.member.state().auth()))
        }
        (AuthStep::ProposeWithHash(pending), SecretResult::Hash(hash)) => {
            let (mut request, credentials) = *pending;
            match &mut request {
                Request::UserAdd(request) => request.hashed_password = hash,
                Request::UserChangePassword(request) => request.hashed_password = hash,
                other => unreachable!("{other:?} has no password"),
            }
            env.propose(&Call { id, body: Bytes::new(), credentials, deadline }, Payload::Auth(&request))
        }
        (AuthStep::SendSignedToken, SecretResult::Token(token, claims)) => {
            if let Some(signed) = &mut env.tokens.signed {
                signed.insert(token.as_str().into(), Some(claims));
            }
            env.reply(id, &pb::AuthenticateResponse { header: headers::current(env.member), token });
            Ok(())
        }
        (_, SecretResult::Failed(reason)) => Err(status::new(status::UNKNOWN, &reason)),
        (step, result) => unreachable!("{step:?} does not expect {result:?}"),
    }
}

fn refuse_login(login: &Login, refusal: Refusal, auth: &state::auth::Auth) -> Status {
    if refusal != Refusal::NotEnabled {
        // Do not log an unknown user name: it may be a password typed into the wrong field, or `name:password`.
        let name = login.request.name.as_str();
        let user = if auth.has_user(name) { name } else { "<unknown>" };
        let (_, error) = refusal.status();
        log::warn!(user, error; "invalid authentication was requested");
    }
    status::of_auth(refusal)
}

fn propose_grant(
    id: CallId,
    grant: Box<Grant>,
    deadline: Deadline,
    env: &mut Env<'_>,
) -> Result<Ticket, Status> {
    let request = Request::RoleGrantPermission(grant.request.clone());
    let request_id = env.propose_as(&grant.caller, Payload::Auth(&request))?;
    env.wait_for_proposal(request_id, id, AuthStep::VerifyGrant(grant), deadline);
    Ok(request_id)
}

/// Responds to an applied `RoleGrantPermission` if the grant has taken full effect.
///
/// A grant can leave an older, wider permission for the same key range in place. In that case this function proposes to
/// revoke the range and to grant it again. Both proposals are queued in one turn, so they reach raft together.
fn verify_grant(id: CallId, grant: Box<Grant>, revision: i64, env: &mut Env<'_>) -> Result<(), Status> {
    let pb::AuthRoleGrantPermissionRequest { name: role, perm } = grant.request.clone();
    let Some(granted) = perm.filter(|granted| env.member.state().auth().is_overridden(&role, granted)) else {
        respond(id, revision, Response::Done, env);
        return Ok(());
    };

    let revoke = pb::AuthRoleRevokePermissionRequest { role, key: granted.key, range_end: granted.range_end };
    let revoke_id = env.propose_as(&grant.caller, Payload::Auth(&Request::RoleRevokePermission(revoke)))?;
    // If the new grant cannot be proposed, withdraw the queued revocation. Applied alone, it would leave the role without
    // the permission.
    propose_grant(id, grant, env.server_deadline(), env)
        .map(|ticket| env.waits.add_prerequisite(revoke_id, ticket))
        .inspect_err(|_| env.member.forget(|_| false, |queued| queued == revoke_id))
}

pub(crate) fn respond(id: CallId, revision: i64, answer: Response, env: &mut Env<'_>) {
    let header = headers::at(env.member, revision);
    match answer {
        // `AuthEnableResponse` serves for every response that has only a header, because all encode identically.
        Response::Done => env.reply(id, &pb::AuthEnableResponse { header }),
        Response::Status(response) => env.reply(id, &pb::AuthStatusResponse { header, ..response }),
        Response::User(response) => env.reply(id, &pb::AuthUserGetResponse { header, ..response }),
        Response::Users(response) => env.reply(id, &pb::AuthUserListResponse { header, ..response }),
        Response::Role(response) => env.reply(id, &pb::AuthRoleGetResponse { header, ..response }),
        Response::Roles(response) => env.reply(id, &pb::AuthRoleListResponse { header, ..response }),
        Response::LoggedIn { .. } => unreachable!("a login is answered with its token"),
    }
}
