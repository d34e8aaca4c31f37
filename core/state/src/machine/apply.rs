//! Applies one committed entry: runs the common checks and dispatches the command.
//!
//! The first check is whether the entry is *fresh* (after the consistent index) or a replay. Then come alarms (CORRUPT
//! before NOSPACE), permissions, frozen prefixes, the command's own checks, and the quota. An entry over the quota is applied anyway,
//! and only its response is an error. Otherwise members whose files differ in size would diverge.

use crate::{
    Applied, ApplyChecks, Context, Effect, Error, Failure, Op, Reject, Reply, State, Stop, Unreadable,
    Version,
    auth::{self, Caller},
    command,
    command::Command,
    header::header,
    lease,
    member::{Change, Downgrade},
    moves::{self, Scope},
    space,
};
use proto::{
    Message,
    etcdserverpb::{self as pb, AlarmType, alarm_request::AlarmAction},
    raftpb,
};
use units::{Index, MemberId};

/// The result and side effects of a command.
struct Outcome {
    op: Option<Op>,
    result: Result<Reply, Reject>,
    effect: Option<Effect>,
    lease: Option<lease::Event>,
}

impl Outcome {
    fn reply(reply: Reply) -> Outcome {
        Outcome { op: None, result: Ok(reply), effect: None, lease: None }
    }

    fn refused(reject: Reject) -> Outcome {
        Outcome { op: None, result: Err(reject), effect: None, lease: None }
    }

    /// Converts a command's result. A rejection becomes an outcome that the client receives as an error. A storage
    /// fault or other fatal error is returned as `Err`.
    fn of(done: Result<Reply, Failure>) -> Result<Outcome, Error> {
        match done {
            Ok(reply) => Ok(Outcome::reply(reply)),
            Err(Failure::Reject(reject)) => Ok(Outcome::refused(reject)),
            Err(Failure::Fault(fault)) => Err(fault),
        }
    }
}

impl State {
    /// Applies a committed entry. Entries must come in order, without gaps. Entries up to the consistent index are
    /// replays, which do not change keys, leases or alarms. An error is fatal.
    pub fn apply(&mut self, entry: &raftpb::Entry, context: &Context) -> Result<Applied, Error> {
        self.attempt(entry, context, None).map_err(|stop| match stop {
            Stop::Fault(fault) => fault,
            Stop::Cold(_) | Stop::LongEntry | Stop::Disputed => unreachable!("it may take its time"),
        })
    }

    /// Like [`State::apply`], but leaves the entry unapplied if it would be slow: if it compares or deletes `keys_max`
    /// keys or more, hashes a password, or needs rows that are not in memory. It also leaves the entry unapplied if its
    /// result depends on which etcd release's permission checks are used, and it is uncertain which ones the Go members
    /// use ([`Context::are_checks_in_doubt`]).
    pub fn try_apply(
        &mut self,
        entry: &raftpb::Entry,
        context: &Context,
        keys_max: usize,
    ) -> Result<Applied, Stop> {
        self.attempt(entry, context, Some(keys_max))
    }

    fn attempt(
        &mut self,
        entry: &raftpb::Entry,
        context: &Context,
        keys_max: Option<usize>,
    ) -> Result<Applied, Stop> {
        let index = entry.raft_index();
        let fresh = index > self.index;
        if fresh && self.index != Index::ZERO && index != self.index + 1 {
            return Err(Error::Gap { index, applied: self.index }.into());
        }

        self.applied_term = entry.raft_term();
        self.store.mvcc.clear_changes();
        let (request_id, outcome) = match entry.r#type() {
            raftpb::EntryType::EntryNormal => self.apply_normal(entry, fresh, context, keys_max)?,
            raftpb::EntryType::EntryConfChange => self.apply_conf_change(entry, fresh)?,
            raftpb::EntryType::EntryConfChangeV2 => {
                return Err(Error::Entry { index, reason: Unreadable::ChangeV2 }.into());
            }
        };

        if fresh {
            self.index = index;
            self.term = entry.raft_term();
            self.limits.observe(&self.store.mvcc);
            self.moves.observe(&self.store.mvcc);
        }

        let Outcome { op, result, effect, lease } = outcome;
        Ok(Applied { request_id, op, result, revision: self.store.mvcc.revision(), effect, lease, fresh })
    }

    fn apply_normal(
        &mut self,
        entry: &raftpb::Entry,
        fresh: bool,
        context: &Context,
        keys_max: Option<usize>,
    ) -> Result<(u64, Outcome), Stop> {
        let done = Outcome::reply(Reply::Done);
        // An entry without data is a new leader's no-op.
        let Some(data) = entry.data.as_ref().filter(|data| !data.is_empty()) else {
            return Ok((0, done));
        };
        if !fresh && !self.replay_members {
            return Ok((0, done));
        }

        let index = entry.raft_index();
        let command::Request { id, caller, command } =
            command::read(data).map_err(|reason| Error::Entry { index, reason })?;
        let op = command.op();

        let outcome = match command {
            // The cluster version and member attributes are part of the membership. They are applied even from a
            // replayed entry while the membership is rebuilt from the log.
            Command::ClusterVersion(text) => self.set_cluster_version(index, text)?,
            Command::MemberAttributes { member, attributes } => {
                self.members
                    .set_attributes(&mut self.store.buffer, member, attributes)
                    .map_err(|reason| Error::Entry { index, reason })?;
                done
            }
            _ if !fresh => done,
            command => {
                if let Some(keys_max) = keys_max {
                    if context.are_checks_in_doubt && self.is_disputed(&caller, &command) {
                        return Err(Stop::Disputed);
                    }
                    let hashes = matches!(&command, Command::Auth(request) if request.has_plain_password());
                    if hashes || self.store.keys_visited(&command, keys_max) >= keys_max {
                        return Err(Stop::LongEntry);
                    }
                    if let Some(rows) = self.store.cold_rows(&command)? {
                        return Err(Stop::Cold(rows));
                    }
                }

                match self.refusal(&caller, &command, context).or_else(|| self.closed(&command)) {
                    // A write to a prefix that has left is applied, because Go members do that.
                    late @ (None | Some(Reject::Moved { is_applied: true, .. })) => {
                        let mut outcome = self.execute(index, &caller, command, context)?;
                        if let Some(reject) = late {
                            self.withhold_reply(&mut outcome, reject);
                        }
                        outcome
                    }
                    Some(reject) => Outcome::refused(reject),
                }
            }
        };
        Ok((id, Outcome { op, ..outcome }))
    }

    /// The rejection, if a move has closed a prefix that the command touches.
    #[inline]
    fn closed(&self, command: &Command<'_>) -> Option<Reject> {
        if self.moves.is_empty() {
            return None;
        }
        let by = |scope, is_applied| {
            let id = self.moves.refusing_command(&self.store.leases, command, scope)?;
            Some(Reject::Moved { id, is_applied })
        };
        by(Scope::Frozen, false).or_else(|| by(Scope::Closed, true))
    }

    /// Replaces the result of an applied command by an error.
    fn withhold_reply(&mut self, outcome: &mut Outcome, reject: Reject) {
        // The range reads that a transaction has left for after the apply never run. Release the revision that they have
        // pinned against compaction.
        if let Ok(Reply::Deferred(deferred)) = &outcome.result {
            self.discard_deferred(deferred);
        }
        outcome.result = Err(reject);
    }

    /// The rejection, if an alarm forbids the command or the caller lacks permission.
    pub(super) fn refusal(
        &self,
        caller: &Caller,
        command: &Command<'_>,
        context: &Context,
    ) -> Option<Reject> {
        let by_alarm = self.alarm_refusal(command);
        if by_alarm.is_some() || !self.auth.is_enabled() {
            return by_alarm;
        }

        let auth = &self.auth;
        let leases = &self.store.leases;
        let checked = match command {
            Command::Put(request) => auth.check_put(caller, leases, *request),
            Command::DeleteRange(request) => auth.check_delete(caller, request),
            Command::Txn(request) => auth.check_txn(caller, leases, request, self.checks(context)),
            Command::LeaseRevoke(request) => {
                auth.check_revoke(caller, leases, request.id, self.checks(context))
            }
            // These commands are not checked here. `Auth::apply` checks auth requests, and the proposing member checks
            // the others where they need a permission.
            Command::Compaction(_)
            | Command::LeaseGrant(_)
            | Command::LeaseCheckpoint(_)
            | Command::Alarm(_)
            | Command::ClusterVersion(_)
            | Command::MemberAttributes { .. }
            | Command::Downgrade(_)
            | Command::Auth(_)
            | Command::UndecodableAuth { .. }
            | Command::Nothing => Ok(()),
        };
        checked.err().map(Reject::from)
    }

    /// The rejection, if an alarm of any member forbids the command.
    fn alarm_refusal(&self, command: &Command<'_>) -> Option<Reject> {
        if self.alarms.is_empty() {
            return None;
        }
        let changes_keys = match command {
            Command::Put(_)
            | Command::LeaseGrant(_)
            | Command::Txn(_)
            | Command::DeleteRange(_)
            | Command::Compaction(_)
            | Command::LeaseRevoke(_) => true,
            Command::LeaseCheckpoint(_)
            | Command::Alarm(_)
            | Command::ClusterVersion(_)
            | Command::MemberAttributes { .. }
            | Command::Downgrade(_)
            | Command::Auth(_)
            | Command::UndecodableAuth { .. }
            | Command::Nothing => false,
        };

        if changes_keys && self.alarms.any(AlarmType::Corrupt) {
            Some(Reject::Corrupt)
        } else if space::needs_space(command) && self.alarms.any(AlarmType::Nospace) {
            Some(Reject::NoSpace)
        } else {
            None
        }
    }

    fn execute(
        &mut self,
        index: Index,
        caller: &Caller,
        command: Command<'_>,
        context: &Context,
    ) -> Result<Outcome, Error> {
        Ok(match command {
            Command::Put(request) => {
                let cost = space::put_cost(request.key, request.value);
                let outcome = Outcome::of(self.store.put(request))?;
                self.within_quota(cost, context, outcome)
            }
            Command::Txn(request) => {
                let cost = if context.quota_bytes.is_some() { space::txn_cost(&request) } else { 0 };
                let raised = moves::raised_revision(&request, self.revision());
                let outcome = Outcome::of(self.store.txn(request, raised, self.options.txn_keys_max))?;
                self.within_quota(cost, context, outcome)
            }
            Command::LeaseGrant(request) => {
                let outcome = match self.lease_grant(request) {
                    Ok((reply, event)) => Outcome { lease: Some(event), ..Outcome::reply(reply) },
                    Err(reject) => Outcome::refused(reject),
                };
                self.within_quota(space::lease_grant_cost(), context, outcome)
            }
            Command::DeleteRange(request) => Outcome::of(self.store.delete_range(request))?,
            Command::Compaction(request) => self.compact(&request),
            Command::LeaseRevoke(request) => match self.lease_revoke(request) {
                Ok((reply, event)) => Outcome { lease: Some(event), ..Outcome::reply(reply) },
                Err(Failure::Reject(reject)) => Outcome::refused(reject),
                Err(Failure::Fault(fault)) => return Err(fault),
            },
            Command::LeaseCheckpoint(request) => {
                let (reply, event) = self.lease_checkpoint(request);
                Outcome { lease: Some(event), ..Outcome::reply(reply) }
            }
            Command::Alarm(request) => self.alarm(&request),
            Command::Downgrade(request) => {
                let target = if request.enabled { request.ver } else { String::new() };
                let downgrade = Downgrade { enabled: request.enabled, target };
                self.members.set_downgrade(&mut self.store.buffer, downgrade);
                Outcome::reply(Reply::Done)
            }
            Command::Auth(request) => self.change_auth(index, caller, request, self.checks(context)),
            // This auth request contains a string that is not UTF-8. Go members store it, but this member cannot.
            // Skipping the entry would make this member's state diverge from theirs, so it stops with a fatal error.
            Command::UndecodableAuth { error, stores_text: true } if self.auth.check_root(caller).is_ok() => {
                return Err(Error::Entry { index, reason: error.into() });
            }
            Command::UndecodableAuth { .. }
            | Command::ClusterVersion(_)
            | Command::MemberAttributes { .. }
            | Command::Nothing => Outcome::reply(Reply::Done),
        })
    }

    fn change_auth(
        &mut self,
        index: Index,
        caller: &Caller,
        request: auth::Request,
        checks: ApplyChecks,
    ) -> Outcome {
        match self.auth.apply(&mut self.store.buffer, index, self.members.version(), caller, request, checks)
        {
            Ok((response, event)) => {
                let reply = Reply::Auth { revision: self.store.mvcc.revision(), response };
                Outcome { effect: event.map(Effect::Auth), ..Outcome::reply(reply) }
            }
            Err(refusal) => Outcome::refused(refusal.into()),
        }
    }

    /// If a successful write exceeds the quota, replaces its result with `NoSpace`. Also requests the NOSPACE alarm,
    /// unless that alarm is already active.
    #[inline]
    fn within_quota(&mut self, cost: u64, context: &Context, mut outcome: Outcome) -> Outcome {
        if outcome.result.is_ok() && !space::available(cost, context.backend_bytes, context.quota_bytes) {
            self.withhold_reply(&mut outcome, Reject::NoSpace);
            outcome.effect = (!self.alarms.any(AlarmType::Nospace)).then_some(Effect::RaiseNoSpace);
        }
        outcome
    }

    fn compact(&mut self, request: &pb::CompactionRequest) -> Outcome {
        let result = self.store.mvcc.compact(&mut self.store.buffer, request.revision);
        let awaits_earlier = request.physical && result == Err(mvcc::Reject::Compacted);
        let effect =
            (result.is_ok() || awaits_earlier).then_some(Effect::Compaction { physical: request.physical });

        let response = pb::CompactionResponse { header: header(self.store.mvcc.revision()) };
        let result = result.map(|()| Reply::Compaction(response)).map_err(Reject::from);
        Outcome { op: None, result, effect, lease: None }
    }

    fn alarm(&mut self, request: &pb::AlarmRequest) -> Outcome {
        let pb::AlarmRequest { member_id, alarm, .. } = *request;
        let this = || vec![pb::AlarmMember { member_id, alarm }];
        let alarms = match AlarmAction::try_from(request.action) {
            Ok(AlarmAction::Get) => self.alarms.list(alarm),
            Ok(AlarmAction::Activate) if alarm == AlarmType::None as i32 => Vec::new(),
            Ok(AlarmAction::Activate) => {
                self.alarms.activate(&mut self.store.buffer, MemberId(member_id), alarm);
                this()
            }
            Ok(AlarmAction::Deactivate) => {
                let was_active = self.alarms.deactivate(&mut self.store.buffer, MemberId(member_id), alarm);
                if was_active { this() } else { Vec::new() }
            }
            Err(_) => return Outcome::refused(Reject::UnknownAlarmAction),
        };

        Outcome::reply(Reply::Alarm(pb::AlarmResponse { header: header(self.store.mvcc.revision()), alarms }))
    }

    fn set_cluster_version(&mut self, index: Index, text: String) -> Result<Outcome, Error> {
        let version = Version::parse(&text).map_err(|error| Error::Entry { index, reason: error.into() })?;
        let server = self.options.release;
        if server.minor_only() < version {
            return Err(Error::ClusterNewer { server, cluster: version });
        }

        let from = self.members.version().map(|before| before.to_string());
        self.members.set_version(&mut self.store.buffer, version);
        let effect = Some(Effect::ClusterVersion { from, to: version.to_string() });
        Ok(Outcome { effect, ..Outcome::reply(Reply::Done) })
    }

    fn apply_conf_change(&mut self, entry: &raftpb::Entry, fresh: bool) -> Result<(u64, Outcome), Error> {
        let index = entry.raft_index();
        let fault = |reason| Error::Entry { index, reason };
        let data = entry.data.clone().unwrap_or_default();
        let mut conf_change = raftpb::ConfChange::decode(data).map_err(|e| fault(e.into()))?;

        let is_due = fresh || self.replay_members;
        let result = if is_due {
            let change = Change::read(&conf_change).map_err(fault)?;
            let valid = self.members.validate(&change);
            if valid.is_ok() {
                self.members.change(&mut self.store.buffer, change);
                self.conf_state_changed = true;
            }
            valid
        } else {
            Ok(())
        };

        // Node ID 0 makes raft ignore the change. That is needed for a rejected change, and for a replayed one, which
        // raft's initial configuration already includes.
        if result.is_err() || !is_due {
            conf_change.node_id = Some(0);
        }

        let request_id = conf_change.id();
        let result = result.map(|()| Reply::Members(self.members.to_proto()));
        let effect = Some(Effect::ConfChange(conf_change));
        Ok((request_id, Outcome { op: None, result, effect, lease: None }))
    }
}
