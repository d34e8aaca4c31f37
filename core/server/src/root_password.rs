//! Creates the user `root` and enables authentication before the member serves a client.
//!
//! Each step (add the user, add the role, grant it, enable authentication) is chosen from the cluster's state after a
//! linearizable read, and is an ordinary log entry that does no harm if it is repeated. So several members may run this
//! setup at once, and any of them may die midway. The setup never changes a password. So once the member serves, it compares
//! its password with root's, and reports a password that is not in force.
//!
//! If an operator has run `auth disable`, this module does not enable authentication again. It recognizes that case by
//! the database row `authEnabled`, which exists only if authentication was ever on. Go etcd too writes that row only when
//! the setting changes.

use api::auth::secret::{Secret, SecretJob, SecretResult};
use member::{Fault, InternalRequester, Member, Outputs, proposal::Payload};
use proto::etcdserverpb as pb;
use state::{
    auth::{ROOT, Request},
    version::V3_4,
};
use std::fmt;
use units::Time;

/// Tags the linearizable reads and the password hashing jobs that this module starts, so that their results are routed back here.
pub(crate) const TOKEN: u64 = InternalRequester::RootPassword.token();
/// The revision of a store that has never held a key.
const FIRST_REVISION: i64 = 1;
/// Milliseconds between two logs of the error "cannot enable authentication", which repeats until an operator fixes the cause.
const REMINDER_MS: u64 = 60_000;

#[derive(Clone)]
pub struct RootPassword {
    /// The password, or `None` if it could not be read.
    pub text: Option<String>,
    pub open_cluster: OpenCluster,
}

/// What a member does with its root password if the cluster has held keys, and authentication has never been enabled. The
/// clients of such a cluster may have no password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenCluster {
    /// It enables authentication.
    Close,
    /// It serves without authentication.
    Keep,
    /// It exits, so that the operator chooses.
    Refuse,
}

impl fmt::Debug for RootPassword {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RootPassword").finish_non_exhaustive()
    }
}

#[derive(Debug)]
pub(crate) struct RootSetup {
    password: RootPassword,
    phase: Phase,
    last_job: Option<FinishedJob>,
    reminder_at: Time,
    /// True once the member has logged that its password is not in force.
    is_ignored: bool,
}

#[derive(Debug)]
struct FinishedJob {
    job: Secret,
    result: SecretResult,
}

#[derive(Debug)]
enum Phase {
    /// Nothing is in progress. The next tick starts a linearizable read, to bring the local auth state up to date.
    Idle,
    Reading,
    /// A linearizable read has succeeded, so the local auth state is up to date. The next tick decides from it what is
    /// still needed to enable authentication.
    Current,
    Computing(Secret),
    /// Waits until the auth revision differs from `revision`, which shows that an auth change was applied. The wait ends
    /// at `until` at the latest, because this member's proposal may be lost.
    Resting {
        revision: u64,
        until: Time,
    },
}

/// The progress of [`RootSetup::check`].
pub(crate) enum Check {
    Compute(SecretJob),
    Pending,
    Done,
}

enum Step {
    Compute(Secret),
    Propose(Request),
    Blocked { reason: String },
}

impl RootSetup {
    pub fn new(password: RootPassword) -> RootSetup {
        RootSetup { password, phase: Phase::Idle, last_job: None, reminder_at: Time::ZERO, is_ignored: false }
    }

    /// True if clients need not wait for the root password: authentication has been enabled at some time, or the cluster is
    /// kept open. Neither condition can become false again, so no linearizable read is needed.
    pub fn is_settled(&self, member: &Member) -> bool {
        member.state().auth().was_ever_enabled() || self.open_cluster(member) == OpenCluster::Keep
    }

    /// A cluster that has never held a key has no clients to spare.
    fn open_cluster(&self, member: &Member) -> OpenCluster {
        if member.state().revision() > FIRST_REVISION {
            self.password.open_cluster
        } else {
            OpenCluster::Close
        }
    }

    /// True until a linearizable read, or the local state, has shown that the member need not exit.
    pub fn may_refuse(&self, member: &Member) -> bool {
        self.password.open_cluster == OpenCluster::Refuse && !self.is_settled(member)
    }

    pub fn is_ignored(&self) -> bool {
        self.is_ignored
    }

    /// Checks whether the password is in force. Call this at each tick while the member serves, until it returns
    /// [`Check::Done`]. A later change of root's password is not reported, since the file may have changed too.
    pub fn check(&mut self, member: &Member) -> Check {
        let auth = member.state().auth();
        let Some(password) = &self.password.text else { return Check::Done };
        if !auth.was_ever_enabled() {
            let action = "give every client a user, then start with --quorate-root-password-file";
            log::warn!(
                action,
                see = "docs/users.md#give-the-password-in-a-variable";
                "the root password is not used, because this open cluster has held keys"
            );
            return Check::Done;
        }

        let (cause, action) = match auth.find_user(ROOT).filter(|_| auth.is_enabled()) {
            None => {
                ("authentication was disabled", "run `etcdctl auth enable`, or start without a root password")
            }
            Some(_) if matches!(self.phase, Phase::Computing(_)) => return Check::Pending,
            Some(root) => {
                let job = Secret::Compare { password: password.clone(), hash: root.password.clone() };
                match self.last_job.as_ref().filter(|last| last.job == job).map(|last| &last.result) {
                    None => return Check::Compute(self.compute(job)),
                    Some(SecretResult::Mismatch) => (
                        "root has another password",
                        "set it with `etcdctl user passwd root`, or start with root's password",
                    ),
                    Some(_) => return Check::Done,
                }
            }
        };

        if !std::mem::replace(&mut self.is_ignored, true) {
            log::error!(
                action,
                see = "docs/users.md#change-the-root-password";
                "the root password is not used, because {cause}"
            );
        }
        Check::Pending
    }

    fn compute(&mut self, secret: Secret) -> SecretJob {
        self.phase = Phase::Computing(secret.clone());
        SecretJob { ticket: TOKEN, secret }
    }

    /// Takes the result of this task's linearizable read from `out`. Call this before the client API drains `out`.
    pub fn after_apply(&mut self, out: &mut Outputs) {
        if let Some(is_confirmed) = out.take_read(TOKEN)
            && matches!(self.phase, Phase::Reading)
        {
            self.phase = if is_confirmed { Phase::Current } else { Phase::Idle };
        }
    }

    pub fn on_job_result(&mut self, result: SecretResult) {
        if let Phase::Computing(job) = std::mem::replace(&mut self.phase, Phase::Idle) {
            self.last_job = Some(FinishedJob { job, result });
        }
    }

    /// Takes the next step towards enabling authentication. Returns a job if the password must be hashed or compared with
    /// a hash. Call this after the client API's tick, which drops the queued proposals that no client waits for.
    pub fn tick(&mut self, member: &mut Member, now: Time) -> Result<Option<SecretJob>, Fault> {
        match self.phase {
            _ if self.is_settled(member) => {}
            Phase::Current if self.may_refuse(member) => {
                self.password.open_cluster = self.open_cluster(member);
                if self.may_refuse(member) {
                    return Err(Fault::OpenCluster);
                }
                self.phase = Phase::Idle;
            }
            Phase::Reading | Phase::Computing(_) => {}
            Phase::Resting { revision, until }
                if revision == member.state().auth().revision() && now < until => {}
            // Act only once the cluster version is known, because the log entry that adds the user `root` differs for etcd 3.4.
            Phase::Current if member.state().members().version().is_some() => {
                return Ok(self.act(member, now));
            }
            Phase::Idle | Phase::Resting { .. } | Phase::Current => {
                member.read(TOKEN);
                self.phase = Phase::Reading;
            }
        }
        Ok(None)
    }

    fn act(&mut self, member: &mut Member, now: Time) -> Option<SecretJob> {
        match self.next_step(member) {
            Step::Compute(secret) => return Some(self.compute(secret)),
            // Ignore a refused proposal: like a lost one, it is proposed again after an election timeout.
            Step::Propose(request) => _ = member.propose(Payload::Auth(&request)),
            Step::Blocked { reason } if now >= self.reminder_at => {
                self.reminder_at = now + REMINDER_MS;
                log::error!(
                    reason,
                    see = "docs/users.md#enable-authentication";
                    "cannot enable authentication, so no client is served"
                );
            }
            Step::Blocked { .. } => {}
        }

        let revision = member.state().auth().revision();
        let until = now + member.settings().election_ms;
        self.phase = Phase::Resting { revision, until };
        None
    }

    fn next_step(&self, member: &Member) -> Step {
        let blocked = |reason: &str| Step::Blocked { reason: reason.to_owned() };
        let state = member.state();
        let auth = state.auth();
        let Some(password) = self.password.text.clone() else {
            return blocked("the root password could not be read; correct it, and restart");
        };

        let root = auth.find_user(ROOT);
        // If the user `root` exists, always compare the configured password with the stored hash. Even if this member has
        // proposed to add `root`, another member's entry, with another password, may have been applied first.
        let job = match root {
            Some(root) => Secret::Compare { password: password.clone(), hash: root.password.clone() },
            None => Secret::Hash { password: password.clone() },
        };
        let Some(FinishedJob { result, .. }) = self.last_job.as_ref().filter(|last| last.job == job) else {
            return Step::Compute(job);
        };

        Step::Propose(match result {
            SecretResult::Hash(hash) => {
                // etcd 3.4 ignores `hashed_password` and would set an empty password, so it needs the password in plain text.
                let needs_text =
                    state.members().version() == Some(V3_4) || member.settings().release.minor_only() == V3_4;
                Request::UserAdd(pb::AuthUserAddRequest {
                    name: ROOT.into(),
                    password: if needs_text { password } else { String::new() },
                    hashed_password: hash.clone(),
                    options: None,
                })
            }
            SecretResult::Match(_) if !auth.has_role(ROOT) => {
                Request::RoleAdd(pb::AuthRoleAddRequest { name: ROOT.into() })
            }
            SecretResult::Match(_)
                if root.is_some_and(|root| !root.roles.iter().any(|role| role == ROOT)) =>
            {
                Request::UserGrantRole(pb::AuthUserGrantRoleRequest { user: ROOT.into(), role: ROOT.into() })
            }
            SecretResult::Match(_) => match &member.apply_rule().conflict {
                Some(advice) if state.may_have_older_go() => return blocked(advice),
                _ => Request::Enable,
            },
            SecretResult::Failed(reason) => return blocked(reason),
            _ => {
                return blocked(
                    "the user root exists with another password; start with that one, or start without any and run \
                     `etcdctl user delete root`",
                );
            }
        })
    }
}
