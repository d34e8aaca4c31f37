//! The Maintenance service: status, alarms, hashes, backups, defragmentation, leadership transfer and downgrade.

pub mod downgrade;
mod hashes;
mod snapshot_streams;
mod transfers;

use self::{
    hashes::{HashTarget, Hashes},
    snapshot_streams::SnapshotStreams,
    transfers::Transfers,
};
use crate::{
    auth::access,
    continuation::MaintenanceStep,
    env::Env,
    headers,
    health::Health,
    request::Call,
    status,
    waits::{Deadline, Requester, Ticket, WaitFor},
};
use call::{CallId, Status, peer::RequestId};
use member::{proposal::Payload, reader::ReadDone};
use proto::{
    etcdserverpb::{self as pb, alarm_request::AlarmAction},
    method::Role,
};
use units::MemberId;

#[derive(Debug, Default)]
pub struct Maintenance {
    hashes: Hashes,
    snapshot_streams: SnapshotStreams,
    transfers: Transfers,
    /// The calls that wait for the running defragmentation.
    defragment_calls: Vec<CallId>,
}

impl Maintenance {
    pub fn hash_kv(&mut self, mut call: Call, env: &mut Env<'_>) -> Result<(), Status> {
        let pb::HashKvRequest { revision } = call.decode()?;
        self.hashes.request(call.id.into(), HashTarget::Keys { revision, rests: false }, env);
        Ok(())
    }

    /// Serves a peer's request for the hash of the keys. If `rests` is true, hashing alternates short periods of work with
    /// equally long pauses.
    pub fn hash_kv_for_peer(&mut self, id: RequestId, revision: i64, rests: bool, env: &mut Env<'_>) {
        self.hashes.request(id.into(), HashTarget::Keys { revision, rests }, env);
    }

    pub fn move_leader(&mut self, call: Call, env: &mut Env<'_>) -> Result<(), Status> {
        self.transfers.start(call, env)
    }

    /// Starts a defragmentation, or joins the one that another client has started.
    pub fn defragment(
        &mut self,
        mut call: Call,
        health: &mut Health,
        env: &mut Env<'_>,
    ) -> Result<(), Status> {
        let _: pb::DefragmentRequest = call.decode()?;
        if !self.is_defragmenting() {
            env.member.defragment(env.out);
            health.set_defragmenting(true, env);
        }
        self.defragment_calls.push(call.id);
        Ok(())
    }

    pub fn is_defragmenting(&self) -> bool {
        !self.defragment_calls.is_empty()
    }

    pub fn on_defragmented(&mut self, outcome: &Result<(), member::Abandoned>, env: &mut Env<'_>) {
        for id in self.defragment_calls.drain(..) {
            match outcome {
                Ok(()) => env.reply(id, &pb::DefragmentResponse { header: None }),
                Err(reason) => env.fail(id, &status::new(status::UNKNOWN, &reason.to_string())),
            }
        }
    }

    /// Continues a `Hash` or `Snapshot` call once the database file has all applied entries; see [`wait_for_commit`].
    pub fn resume(&mut self, id: CallId, step: &MaintenanceStep, env: &mut Env<'_>) {
        match step {
            MaintenanceStep::Hash => self.hashes.request(id.into(), HashTarget::File, env),
            MaintenanceStep::StartBackup => self.snapshot_streams.start(id, env),
            _ => unreachable!("{step:?} does not wait for a commit"),
        }
    }

    pub fn on_job_finished(&mut self, ticket: Ticket, env: &mut Env<'_>) {
        self.hashes.on_job_finished(ticket, env);
        self.snapshot_streams.on_job_finished(ticket);
    }

    pub fn resume_connection(&mut self, connection: u64) {
        self.snapshot_streams.resume_connection(connection);
    }

    pub fn has_long_responses(&self) -> bool {
        self.snapshot_streams.has_work()
    }

    pub fn on_read(
        &mut self,
        requester: Requester,
        step: MaintenanceStep,
        done: ReadDone,
        env: &mut Env<'_>,
    ) {
        match (step, done) {
            (MaintenanceStep::Hash, ReadDone::HashKv { hash, .. }) => {
                hashes::send_kv_hash(requester, hash, env)
            }
            (MaintenanceStep::Hash, ReadDone::Hash { hash, .. }) => {
                env.reply(
                    requester.client(),
                    &pb::HashResponse { header: headers::current(env.member), hash },
                );
            }
            (MaintenanceStep::SendBackup { version }, ReadDone::Image { image, chunks, .. }) => {
                self.snapshot_streams.send(requester.client(), version, image, chunks, env);
            }
            (step, done) => unreachable!("{step:?} does not expect {done:?}"),
        }
    }

    pub fn advance(&mut self, env: &mut Env<'_>) {
        self.snapshot_streams.advance(env);
        self.transfers.advance(env);
    }

    pub fn tick(&mut self, env: &Env<'_>) {
        self.transfers.forget_ended(env);
    }

    /// Resumes a paused `Snapshot` stream. Call this when its client has read enough of the chunks sent so far.
    pub fn on_room(&mut self, id: CallId) {
        self.snapshot_streams.on_room(id);
    }

    pub fn cancel(&mut self, id: CallId, env: &mut Env<'_>) {
        self.snapshot_streams.close(id, env);
        self.hashes.cancel(id);
    }

    pub fn is_idle(&self) -> bool {
        self.snapshot_streams.is_empty() && self.hashes.is_empty() && !self.is_defragmenting()
    }
}

pub fn alarm(mut call: Call, env: &mut Env<'_>) -> Result<(), Status> {
    let request: pb::AlarmRequest = call.decode()?;
    let role = match request.action() {
        AlarmAction::Get => Role::User,
        AlarmAction::Activate | AlarmAction::Deactivate => Role::Root,
    };
    access::check_role(role, &call.credentials, env)?;

    // Activating an alarm other than NOSPACE or CORRUPT would crash every member of etcd 3.5. `alarm()` returns
    // `AlarmType::None` for an unknown number too.
    let is_known = request.action() != AlarmAction::Activate || request.alarm() != pb::AlarmType::None;
    if !is_known
        && matches!(env.member.state().members().version(), Some(state::version::V3_4 | state::version::V3_5))
    {
        return Err(status::new(
            call::code::INVALID_ARGUMENT,
            "etcdserver: the alarm must be NOSPACE or CORRUPT",
        ));
    }

    env.propose(&call, Payload::Alarm(&request))
}

pub fn hash(mut call: Call, env: &mut Env<'_>) -> Result<(), Status> {
    let _: pb::HashRequest = call.decode()?;
    wait_for_commit(call.id, MaintenanceStep::Hash, env);
    Ok(())
}

pub fn snapshot(mut call: Call, env: &mut Env<'_>) -> Result<(), Status> {
    let _: pb::SnapshotRequest = call.decode_for_stream()?;
    env.backlogs.open(call.id);
    wait_for_commit(call.id, MaintenanceStep::StartBackup, env);
    Ok(())
}

/// Resumes the call when the database file contains everything that is applied now.
fn wait_for_commit(id: CallId, next: MaintenanceStep, env: &mut Env<'_>) {
    let batch = env.member.force_commit(env.out);
    env.wait(id, WaitFor::Commit(batch), next, Deadline::NONE);
}

pub fn report_status(mut call: Call, env: &mut Env<'_>) -> Result<(), Status> {
    let _: pb::StatusRequest = call.decode()?;
    env.reply(call.id, &status_response(env));
    Ok(())
}

fn status_response(env: &Env<'_>) -> pb::StatusResponse {
    let member = &*env.member;
    let state = env.member.state();
    let raft = member.consensus().status();

    let mut errors = Vec::new();
    if raft.leader == MemberId::NONE {
        errors.push("etcdserver: no leader".to_owned());
    }
    errors.extend(state.alarms().list(pb::AlarmType::None as i32).iter().map(alarm_text));

    let downgrade = state.members().downgrade();
    pb::StatusResponse {
        header: headers::current(member),
        version: env.config.version.clone(),
        db_size: state.read_tx().size() as i64,
        leader: raft.leader.0,
        raft_index: raft.commit.0,
        raft_term: state.applied_term().0,
        raft_applied_index: member.applied_index().0,
        errors,
        db_size_in_use: state.read_tx().size_in_use() as i64,
        is_learner: member.is_learner(),
        storage_version: state.storage_version().map(|v| v.to_string()).unwrap_or_default(),
        db_size_quota: env.config.reported_quota,
        downgrade_info: Some(pb::DowngradeInfo {
            enabled: downgrade.enabled,
            target_version: downgrade.target.clone(),
        }),
    }
}

/// Formats an alarm in the protobuf text format.
fn alarm_text(alarm: &pb::AlarmMember) -> String {
    let kind = pb::AlarmType::try_from(alarm.alarm).map_or("UNKNOWN", |k| k.as_str_name());
    match alarm.member_id {
        0 => format!("alarm:{kind}"),
        id => format!("memberID:{id} alarm:{kind}"),
    }
}
