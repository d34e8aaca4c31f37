//! The service `Auth`: everything goes through the log, also what only asks. Passwords do not: they are hashed or
//! compared first, by the shell.
//!
//! Parts: [`caller`] who asks, and whether he may; [`tokens`]; [`held`] calls that come before their login is applied;
//! [`secret`] the shell's jobs.

pub mod caller;
pub mod held;
pub mod login;
pub mod secret;
pub mod tokens;

use self::{
    caller::{Credentials, of_refusal},
    login::Login,
    secret::{Revealed, Secret, SecretJob},
    tokens::Kind,
};
use super::{
    Api, Context, decode, headers,
    methods::Route,
    status,
    waits::{Asker, Deadline, For, Then, Ticket, Waiting},
};
use bytes::Bytes;
use call::{CallId, Status};
use member::proposal::{Payload, Refused};
use proto::etcdserverpb as pb;
use state::{
    auth::{Answer, Caller, Refusal, Request},
    version::V3_4,
};

/// Secrets that the shell may have to see to; more callers are sent away.
const SECRETS_MAX: usize = 1000;
/// Bytes of the longest password that is hashed whole.
const PASSWORD_BYTES_MAX: usize = 72;

/// Jobs for the shell, and how many it has.
#[derive(Debug, Default)]
pub struct Secrets {
    jobs: Vec<SecretJob>,
    under_way: usize,
}

impl Api {
    pub(super) fn auth(
        &mut self,
        id: CallId,
        route: Route,
        body: Bytes,
        who: Credentials,
        by: Deadline,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let request = match route {
            Route::AuthEnable => Request::Enable,
            Route::AuthDisable => Request::Disable,
            Route::AuthStatus => Request::Status,
            Route::UserAdd => return self.user_add(id, decode(body)?, who, by, cx),
            Route::UserChangePassword => return self.change_password(id, decode(body)?, who, by, cx),
            Route::UserGet => Request::UserGet(decode(body)?),
            Route::UserList => Request::UserList,
            Route::UserDelete => Request::UserDelete(decode(body)?),
            Route::UserGrantRole => Request::UserGrantRole(decode(body)?),
            Route::UserRevokeRole => Request::UserRevokeRole(decode(body)?),
            Route::RoleAdd => Request::RoleAdd(decode(body)?),
            Route::RoleGet => Request::RoleGet(decode(body)?),
            Route::RoleList => Request::RoleList,
            Route::RoleDelete => Request::RoleDelete(decode(body)?),
            Route::RoleGrantPermission => {
                let grant = decode(body)?;
                let caller = self.caller(&who, cx).map_err(of_refusal)?;
                return self.propose_grant(id, grant, caller, by, cx);
            }
            Route::RoleRevokePermission => Request::RoleRevokePermission(decode(body)?),
            other => unreachable!("{other:?} is no method of Auth"),
        };
        self.propose(id, Payload::Auth(&request), &who, by, cx)
    }

    fn propose_grant(
        &mut self,
        id: CallId,
        grant: pb::AuthRoleGrantPermissionRequest,
        caller: Caller,
        by: Deadline,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let request = Request::RoleGrantPermission(grant.clone());
        if !cx.member.state().auth().may_propose(&request) {
            return Err(of_refusal(Refusal::TooLarge));
        }
        let request_id =
            cx.member.propose_for(&caller, Payload::Auth(&request)).map_err(status::of_refused)?;
        self.after_proposal(request_id, Asker::Client(id), Then::Grant(Box::new((grant, caller))), by, cx);
        Ok(())
    }

    /// If an applied grant has left a wider permission for its range in place, revokes the range, grants it again and returns true.
    pub(super) fn repair_grant(
        &mut self,
        id: CallId,
        grant: pb::AuthRoleGrantPermissionRequest,
        caller: Caller,
        cx: &mut Context<'_>,
    ) -> Result<bool, Status> {
        let auth = cx.member.state().auth();
        let Some(granted) = grant.perm.clone().filter(|granted| auth.is_overridden(&grant.name, granted))
        else {
            return Ok(false);
        };
        let revoke = Request::RoleRevokePermission(pb::AuthRoleRevokePermissionRequest {
            role: grant.name.clone(),
            key: granted.key,
            range_end: granted.range_end,
        });
        let revoke_id = cx.member.propose_for(&caller, Payload::Auth(&revoke)).map_err(status::of_refused)?;
        let proposed = self.propose_grant(id, grant, caller, self.own_deadline(cx), cx);
        if proposed.is_err() {
            cx.member.forget(|_| false, |queued| queued == revoke_id);
        }
        proposed.map(|()| true)
    }

    /// Also a member that is behind must compare with the password of now.
    pub(super) fn authenticate(
        &mut self,
        id: CallId,
        body: Bytes,
        by: Deadline,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let login = Login { request: decode(body)?, revision: 0 };
        self.after_read(Asker::Client(id), Then::LogIn(Box::new(login)), by, cx);
        Ok(())
    }

    pub(super) fn log_in(&mut self, id: CallId, mut login: Box<Login>, cx: &mut Context<'_>) {
        let auth = cx.member.state().auth();
        login.revision = auth.revision();
        let password = login.request.password.clone();
        let secret = auth.password(&login.request.name).map(|hash| Secret::Compare { password, hash });
        let begun = secret.map_err(|refusal| {
            if refusal != Refusal::NotEnabled {
                warn_invalid(&login.request.name, refusal);
            }
            of_refusal(refusal)
        });
        let begun = begun.and_then(|secret| self.keep_secret(id, secret, Then::LogIn(login), cx));
        if let Err(status) = begun {
            cx.outbox.fail(id, &status);
        }
    }

    fn user_add(
        &mut self,
        id: CallId,
        mut request: pb::AuthUserAddRequest,
        who: Credentials,
        by: Deadline,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let has_none = request.options.is_some_and(|options| options.no_password);
        if has_none || hashed_by_members(&request.password, cx) {
            return self.propose(id, Payload::Auth(&Request::UserAdd(request)), &who, by, cx);
        }
        let password = std::mem::take(&mut request.password);
        self.hash_password(id, password, Request::UserAdd(request), who, cx)
    }

    /// An empty password means the hash that the client sent.
    fn change_password(
        &mut self,
        id: CallId,
        mut request: pb::AuthUserChangePasswordRequest,
        who: Credentials,
        by: Deadline,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        if request.password.is_empty() || hashed_by_members(&request.password, cx) {
            return self.propose(id, Payload::Auth(&Request::UserChangePassword(request)), &who, by, cx);
        }
        let password = std::mem::take(&mut request.password);
        self.hash_password(id, password, Request::UserChangePassword(request), who, cx)
    }

    fn hash_password(
        &mut self,
        id: CallId,
        password: String,
        request: Request,
        who: Credentials,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        if password.len() > PASSWORD_BYTES_MAX {
            return Err(status::new(status::UNKNOWN, "bcrypt: password length exceeds 72 bytes"));
        }
        self.keep_secret(id, Secret::Hash { password }, Then::Hashed(Box::new((request, who))), cx)
    }

    fn keep_secret(
        &mut self,
        id: CallId,
        secret: Secret,
        then: Then,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        if self.secrets.under_way == SECRETS_MAX {
            return Err(status::of_refused(Refused::TooManyRequests));
        }
        self.secrets.under_way += 1;
        let by = self.own_deadline(cx);
        let ticket = self.wait(Asker::Client(id), For::Secret, then, by, cx);
        self.secrets.jobs.push(SecretJob { ticket, secret });
        Ok(())
    }

    /// Jobs that the shell does; each is answered with [`Api::revealed`].
    pub fn take_secrets(&mut self) -> Vec<SecretJob> {
        std::mem::take(&mut self.secrets.jobs)
    }

    /// A job of [`Api::take_secrets`] is done.
    pub fn revealed(&mut self, ticket: Ticket, revealed: Revealed, cx: &mut Context<'_>) {
        self.secrets.under_way -= 1;
        let Some(Waiting { asker: Asker::Client(id), then, begun, .. }) = self.waits.take(ticket) else {
            return;
        };
        self.begun = begun;
        let by = self.own_deadline(cx);
        let gone_on = match (then, revealed) {
            (Then::LogIn(login), Revealed::Right(simple_token)) => {
                let name = login.request.name.clone();
                let request = pb::InternalAuthenticateRequest { name, simple_token, ..Default::default() };
                self.propose_login(id, &Request::Authenticate(request), login, by, cx)
            }
            (Then::LogIn(login), Revealed::Wrong) => {
                log::info!("user-name" = login.request.name.as_str(); "invalid password");
                warn_invalid(&login.request.name, Refusal::Failed);
                Err(of_refusal(Refusal::Failed))
            }
            (Then::Hashed(request), Revealed::Hash(hash)) => {
                let (mut request, who) = *request;
                match &mut request {
                    Request::UserAdd(request) => request.hashed_password = hash,
                    Request::UserChangePassword(request) => request.hashed_password = hash,
                    other => unreachable!("{other:?} has no password"),
                }
                self.propose(id, Payload::Auth(&request), &who, by, cx)
            }
            (Then::Signed, Revealed::Token(token)) => {
                let header = headers::current(cx.member);
                cx.reply(id, &pb::AuthenticateResponse { header, token });
                Ok(())
            }
            (_, Revealed::Failed(reason)) => Err(status::new(status::UNKNOWN, &reason)),
            (then, revealed) => unreachable!("{revealed:?} is not what {then:?} waits for"),
        };
        if let Err(status) = gone_on {
            cx.outbox.fail(id, &status);
        }
    }

    fn propose_login(
        &mut self,
        id: CallId,
        request: &Request,
        login: Box<Login>,
        by: Deadline,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let request_id = cx.member.propose(Payload::Auth(request)).map_err(status::of_refused)?;
        self.after_proposal(request_id, Asker::Client(id), Then::LogIn(login), by, cx);
        Ok(())
    }

    /// A login is applied. If anything about users has changed since the password was compared, it is compared again.
    pub(super) fn logged_in(
        &mut self,
        id: CallId,
        login: Box<Login>,
        revision: i64,
        answer: Answer,
        cx: &mut Context<'_>,
    ) {
        let Answer::LoggedIn { user, token } = answer else { unreachable!("{answer:?} is no login") };
        let now = cx.member.state().auth().revision();
        if login.revision != now {
            log::info!("revision when password checked became stale; retrying");
            return self.log_in(id, login, cx);
        }
        let done = match (self.tokens.kind(), token) {
            (Kind::Simple { .. }, Some(token)) => {
                let header = headers::at(cx.member, revision);
                cx.reply(id, &pb::AuthenticateResponse { header, token });
                Ok(())
            }
            (Kind::Signed(_), _) => {
                self.keep_secret(id, Secret::Sign { user, revision: now }, Then::Signed, cx)
            }
            (Kind::None | Kind::Simple { .. }, _) => Err(of_refusal(Refusal::Failed)),
        };
        if let Err(status) = done {
            cx.outbox.fail(id, &status);
        }
    }

    pub(super) fn answer_auth(&mut self, id: CallId, revision: i64, answer: Answer, cx: &mut Context<'_>) {
        let header = headers::at(cx.member, revision);
        match answer {
            // The encoding of every response that has a header only.
            Answer::Done => cx.reply(id, &pb::AuthEnableResponse { header }),
            Answer::Status(response) => cx.reply(id, &pb::AuthStatusResponse { header, ..response }),
            Answer::User(response) => cx.reply(id, &pb::AuthUserGetResponse { header, ..response }),
            Answer::Users(response) => cx.reply(id, &pb::AuthUserListResponse { header, ..response }),
            Answer::Role(response) => cx.reply(id, &pb::AuthRoleGetResponse { header, ..response }),
            Answer::Roles(response) => cx.reply(id, &pb::AuthRoleListResponse { header, ..response }),
            Answer::LoggedIn { .. } => unreachable!("a login is answered with its token"),
        }
    }
}

/// Members of 3.4 know no hash in a request, and hash the password that the log has: none, if it has a hash. So each member of
/// such a cluster does, but for an empty password, which is no different there.
fn hashed_by_members(password: &str, cx: &Context<'_>) -> bool {
    !password.is_empty() && cx.member.state().members().version() == Some(V3_4)
}

fn warn_invalid(user: &str, refusal: Refusal) {
    log::warn!(user = user, error = refusal.status().1; "invalid authentication was requested");
}
