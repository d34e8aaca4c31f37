//! Creates `root` and enables authentication before the member serves a client.
//!
//! Each step follows from the cluster's state after a linearizable read, and is an ordinary entry that does no harm if it
//! is repeated. So members may race, and any of them may die midway. Nothing here changes a password.
//!
//! An operator's `auth disable` stays in force without a record of our own. The row `authEnabled` exists only if
//! authentication was ever on, since Go too writes it only at a change.

use api::auth::secret::{Secret, SecretJob, SecretResult};
use member::{InternalRequester, Member, Outputs, proposal::Payload};
use proto::etcdserverpb as pb;
use state::{
    auth::{ROOT, Request},
    version::V3_4,
};
use std::fmt;
use units::Time;

/// Identifies the reads and the password jobs.
pub(crate) const TOKEN: u64 = InternalRequester::RootPassword.token();
/// The revision of a store that has never held a key.
const FIRST_REVISION: i64 = 1;
/// An obstacle that needs an operator is logged again after this long.
const REMINDER_MS: u64 = 60_000;
const SEE: &str = "docs/users.md";

#[derive(Clone)]
pub struct RootPassword {
    /// `None` if it could not be read.
    pub text: Option<String>,
    /// If true, a cluster that has held a key stays open, because its clients may have no password.
    pub spares_used_cluster: bool,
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
}

#[derive(Debug)]
struct FinishedJob {
    job: Secret,
    result: SecretResult,
}

#[derive(Debug)]
enum Phase {
    /// The next tick starts a read.
    Idle,
    Reading,
    /// The state is current, and the next tick acts on it.
    Current,
    Computing(Secret),
    /// Waits until the auth revision changes or the time is up, since a proposal may be lost.
    Resting {
        revision: u64,
        until: Time,
    },
}

enum Step {
    Compute(Secret),
    Propose(Request),
    Blocked { reason: String },
}

impl RootSetup {
    pub fn new(password: RootPassword) -> RootSetup {
        RootSetup { password, phase: Phase::Idle, last_job: None, reminder_at: Time::ZERO }
    }

    /// Returns true if clients may be served, and then warns if they need no password. Neither of the two conditions can
    /// become false again, so no linearizable read is needed.
    pub fn conclude(&self, member: &Member) -> bool {
        let auth = member.state().auth();
        let is_spared = self.password.spares_used_cluster && member.state().revision() > FIRST_REVISION;

        if auth.was_ever_enabled() && !auth.is_enabled() {
            let action = "run `etcdctl auth enable`";
            log::warn!(action, see = SEE; "the root password is not used, because authentication was disabled");
        } else if is_spared && !auth.is_enabled() {
            let action = "give every client a user, then start with --quorate-root-password-file";
            log::warn!(action, see = SEE; "the root password is not used, because this open cluster has held keys");
        }

        auth.was_ever_enabled() || is_spared
    }

    /// Call this before the API takes the member's outputs.
    pub fn after_apply(&mut self, out: &mut Outputs) {
        for (tokens, phase) in [(&mut out.readable, Phase::Current), (&mut out.cut_off, Phase::Idle)] {
            if tokens.extract_if(.., |token| *token == TOKEN).count() > 0 {
                self.phase = phase;
            }
        }
    }

    pub fn on_job_result(&mut self, result: SecretResult) {
        if let Phase::Computing(job) = std::mem::replace(&mut self.phase, Phase::Idle) {
            self.last_job = Some(FinishedJob { job, result });
        }
    }

    /// Call this after the API's tick, which drops the queued proposals that no call waits for.
    pub fn tick(&mut self, member: &mut Member, now: Time) -> Option<SecretJob> {
        match self.phase {
            Phase::Reading | Phase::Computing(_) => {}
            Phase::Resting { revision, until }
                if revision == member.state().auth().revision() && now < until => {}
            // The cluster version decides the form of the first entry.
            Phase::Current if member.state().members().version().is_some() => {
                return self.act(member, now);
            }
            Phase::Idle | Phase::Resting { .. } | Phase::Current => {
                member.read(TOKEN);
                self.phase = Phase::Reading;
            }
        }
        None
    }

    fn act(&mut self, member: &mut Member, now: Time) -> Option<SecretJob> {
        match self.next_step(member) {
            Step::Compute(secret) => {
                self.phase = Phase::Computing(secret.clone());
                return Some(SecretJob { ticket: TOKEN, secret });
            }
            // A refused proposal is repeated like a lost one.
            Step::Propose(request) => _ = member.propose(Payload::Auth(&request)),
            Step::Blocked { reason } if now >= self.reminder_at => {
                self.reminder_at = now + REMINDER_MS;
                log::error!(reason, see = SEE; "cannot enable authentication, so no client is served");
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
        // The stored hash is compared even after this member's own entry, since another member's may have come first.
        let job = match root {
            Some(root) => Secret::Compare { password: password.clone(), hash: root.password.clone() },
            None => Secret::Hash { password: password.clone() },
        };
        let Some(FinishedJob { result, .. }) = self.last_job.as_ref().filter(|last| last.job == job) else {
            return Step::Compute(job);
        };

        Step::Propose(match result {
            SecretResult::Hash(hash) => {
                // etcd 3.4 ignores the hash, and would set the empty password.
                let needs_text = state.members().version() == Some(V3_4) || member.settings().release == V3_4;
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
