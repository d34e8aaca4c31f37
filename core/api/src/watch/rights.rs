//! Ends a watch stream once one of its watchers has lost the permission to read its keys, or a move has closed them.
//!
//! A stream becomes *stale* when users, roles or moves change, or authentication is enabled. It stays so until the *sweep*, a
//! pass over all streams that is spread over several turns of the main loop, has checked all its watchers. Meanwhile, the
//! permission is checked for each delivery on a stale stream. Invariant: no event is sent unless its watcher has been
//! checked against the current permissions.
//!
//! The checks concern the user, not the token: a stream outlives its token's expiry, as in etcd. The whole stream ends,
//! because clientv3 reports no reason for a watcher that is cancelled alone. The client then logs in again, and resumes
//! the watchers that are still permitted. Before the stream ends, each synced watcher gets a progress notification. A
//! watcher without recent events would otherwise resume from a revision that may be compacted.

use super::{Stream, Watches};
use crate::{auth::credentials::Credentials, env::Env, headers, status};
use bytes::Bytes;
use mvcc::watch::StreamId;
use proto::etcdserverpb as pb;
use state::auth::{Access, Caller, Refusal};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of streams and watchers whose permissions are rechecked in one turn of the main loop. Ending that many
/// streams takes a few milliseconds.
const VISITS_PER_TURN: usize = 1024;

/// Identifies a version of the permissions and of the moves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Rules {
    /// The auth revision, or `None` while authentication is off.
    auth: Option<u64>,
    moves: i64,
}

#[inline]
fn current_rules(env: &Env<'_>) -> Rules {
    let (auth, moves) = (env.member.state().auth(), env.member.state().moves());
    Rules { auth: auth.is_enabled().then(|| auth.revision()), moves: moves.edition() }
}

/// The user of one watch stream, and the version of the permissions against which its watchers were last checked.
#[derive(Debug)]
pub struct Rights {
    /// All watchers of the stream have been checked against the permissions of this auth revision, or of a later one.
    checked_under: Rules,
    /// The stream's user; `None` until the stream's credentials have identified one.
    user: Option<Box<User>>,
}

#[derive(Debug)]
struct User {
    caller: Caller,
    /// The hash of the password with which the user has logged in; `None` for a certificate. Comparing it with the
    /// stored hash detects a changed password or a new user of the same name, even if this member has received that
    /// change in a snapshot.
    password: Option<Bytes>,
}

impl Rights {
    pub fn new(env: &Env<'_>) -> Rights {
        Rights { checked_under: current_rules(env), user: None }
    }

    #[inline]
    pub fn is_stale(&self, env: &Env<'_>) -> bool {
        current_rules(env) != self.checked_under
    }

    /// Records which user the watch stream belongs to, if that is not known yet. This must happen while the stream's token
    /// is valid, because the stream may outlive the token.
    pub fn identify(&mut self, credentials: &Credentials, env: &mut Env<'_>) {
        if self.user.is_some() || !env.is_auth_enabled() {
            return;
        }

        let Ok(caller) = env.caller(credentials) else { return };
        let auth = env.member.state().auth();
        // Ignore a signed token of an older auth revision: it may have been issued for a password that has since changed.
        if caller.revision == auth.revision()
            && let Some(row) = auth.find_user(&caller.name)
        {
            let password = credentials.is_token().then(|| Bytes::copy_from_slice(&row.password));
            self.user = Some(Box::new(User { caller, password }));
        }
    }

    /// Checks whether the stream's user may read the keys of a new watcher, under the current permissions. Use it when the
    /// stream's JWT is refused only because its auth revision is old. Otherwise a client that is re-creating its watchers
    /// after a change of roles would lose them if roles changed again.
    pub fn check_as_user(&mut self, key: &[u8], range_end: &[u8], env: &Env<'_>) -> Result<(), Refusal> {
        let caller = self.caller(env).ok_or(Refusal::OldRevision)?;
        env.member.state().auth().check(caller, Access::Read, key, range_end)
    }

    /// Returns the stream's user as of the current auth revision. Returns `None` if the user is unknown, was deleted,
    /// or has changed its password since the login.
    fn caller(&mut self, env: &Env<'_>) -> Option<&Caller> {
        let auth = env.member.state().auth();
        let User { caller, password } = &mut **self.user.as_mut()?;
        let row = auth.find_user(&caller.name)?;

        caller.revision = auth.revision();
        password.as_ref().is_none_or(|password| *password == row.password).then_some(caller)
    }
}

/// The result of checking the read permissions of some watchers of a stream.
struct Checked {
    is_permitted: bool,
    count: usize,
    /// The ID of the first watcher that was not checked; `None` if none remains.
    next: Option<i64>,
}

/// The progress of rechecking the permissions of all watch streams, which takes several turns after each change of
/// users or roles.
#[derive(Debug, Default)]
pub struct Sweep {
    /// The auth revision at which the current recheck of all watch streams began. If the revision changes meanwhile, another
    /// recheck follows.
    rules: Rules,
    /// The streams that are still to be checked, each with the watch ID at which to continue.
    left: Vec<(StreamId, i64)>,
    /// The streams on which a watcher has lost its permission, each with the IDs of the watchers whose events were withheld.
    /// They are ended once all watch responses that are already queued have been sent.
    ending: BTreeMap<StreamId, BTreeSet<i64>>,
}

impl Sweep {
    #[inline]
    pub fn is_running(&self) -> bool {
        !self.left.is_empty()
    }

    pub fn is_ending(&self, stream: StreamId) -> bool {
        self.ending.contains_key(&stream)
    }
}

impl Stream {
    /// Checks the read permissions of at most `count_max` watchers, in the order of their IDs from `first` on.
    fn check(&mut self, id: StreamId, first: i64, count_max: usize, env: &mut Env<'_>) -> Checked {
        self.rights.identify(&self.credentials, env);
        let caller = self.rights.caller(env);
        let (auth, moves) = (env.member.state().auth(), env.member.state().moves());

        let mut watchers = env.member.hub().ranges(id, first);
        let mut count = 0;
        let is_permitted = watchers.by_ref().take(count_max).all(|(watch_id, range)| {
            count += 1;
            let may_read = |caller| auth.check(caller, Access::Read, &range.key, range.range_end()).is_ok();
            (!auth.is_enabled() || caller.is_some_and(may_read))
                && moves.check_watcher(watch_id, range).is_ok()
        });
        Checked { is_permitted, count, next: watchers.next().map(|(watch_id, _)| watch_id) }
    }
}

impl Watches {
    /// Checks one watcher's read permission before events are sent to it. This is needed while its stream has not been
    /// rechecked since the last change of permissions. If the permission is gone, returns false and marks the stream to be
    /// ended.
    #[cold]
    pub(super) fn may_receive(&mut self, id: StreamId, watch_id: i64, env: &mut Env<'_>) -> bool {
        // Drop the events if the client has canceled the watcher since they were queued.
        if env.member.hub().ranges(id, watch_id).next().is_none_or(|(found, _)| found != watch_id) {
            return false;
        }

        let stream = self.streams.get_mut(&id).expect("a stream with a watcher is open");
        let Checked { is_permitted, .. } = stream.check(id, watch_id, 1, env);
        if !is_permitted {
            self.sweep.ending.entry(id).or_default().insert(watch_id);
        }
        is_permitted
    }

    /// Ends the streams on which a watcher has lost its permission. Call this only after all queued watch responses have
    /// been taken from the watch hub.
    #[inline]
    pub(super) fn end_refused(&mut self, env: &mut Env<'_>) {
        while let Some((id, withheld)) = self.sweep.ending.pop_first() {
            self.end_with_progress(id, &withheld, env);
        }
    }

    #[cold]
    fn end_with_progress(&mut self, id: StreamId, withheld: &BTreeSet<i64>, env: &mut Env<'_>) {
        let Some(Stream { sender, .. }) = self.streams.get_mut(&id) else { return };
        let revision = env.member.state().revision();
        let header = headers::at(env.member, revision);

        let complete = env.member.hub().synced(id, revision).filter(|watch_id| !withheld.contains(watch_id));
        for watch_id in Vec::from_iter(complete) {
            sender.send_response(&pb::WatchResponse { header, watch_id, ..Default::default() }, env);
        }

        let call = sender.call;
        let moves = env.member.state().moves();
        let moved = env
            .member
            .hub()
            .ranges(id, i64::MIN)
            .find_map(|(id, range)| moves.check_watcher(id, range).err());
        let status = match moved {
            Some(reject) => status::new(status::UNAVAILABLE, &env.status_of(&reject).message),
            None => status::watch_permission_lost(),
        };
        self.fail(call, &status, env);
    }

    /// Rechecks the read permissions of the next batch of watch streams and their watchers. Starts over with all streams if
    /// users or roles have changed since the last recheck began.
    #[inline]
    pub(super) fn sweep(&mut self, env: &mut Env<'_>) {
        let rules = current_rules(env);
        if rules != self.sweep.rules || self.sweep.is_running() {
            self.sweep_slice(rules, env);
        }
    }

    #[cold]
    fn sweep_slice(&mut self, rules: Rules, env: &mut Env<'_>) {
        if !self.sweep.is_running() {
            self.sweep.rules = rules;
            self.sweep.left = self.streams.keys().map(|id| (*id, i64::MIN)).collect();
        }

        let mut visits = 0;
        while visits < VISITS_PER_TURN
            && let Some((id, first)) = self.sweep.left.pop()
        {
            visits += 1;
            let Some(stream) = self.streams.get_mut(&id).filter(|it| it.rights.is_stale(env)) else {
                continue;
            };

            let checked = stream.check(id, first, VISITS_PER_TURN, env);
            visits += checked.count;
            match checked {
                Checked { is_permitted: false, .. } => {
                    visits += env.member.hub().ranges(id, i64::MIN).take(VISITS_PER_TURN).count();
                    self.sweep.ending.entry(id).or_default();
                }
                Checked { next: Some(next), .. } => self.sweep.left.push((id, next)),
                Checked { next: None, .. } => stream.rights.checked_under = self.sweep.rules,
            }
        }
    }
}
