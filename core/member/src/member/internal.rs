//! Internal proposals, which the member makes without a client request.
//!
//! Alarms and automatic compactions are proposed here, and the other kinds in `expiry` and `versions`.

use super::{Enqueue, Member};
use crate::{
    consensus::Consensus,
    journal::{Journal, Record},
    outputs::{Notice, Outputs},
    proposal::{self, Payload},
    request_id::RequestIds,
};
use bytes::Bytes;
use proto::{SharedWriter, etcdserverpb as pb};
use rustc_hash::FxHashMap;
use state::{Reject, Reply, auth::Caller};
use units::{MemberId, Time};

#[derive(Debug)]
pub(super) enum InternalProposal {
    Publish,
    ClusterVersion,
    DowngradeEnd,
    /// The revocation of an expired lease, which deletes about this many rows.
    Revoke {
        rows: usize,
    },
    Checkpoint,
    Alarm,
    CorruptAlarm,
    Disarm,
    /// A proposal that is valid only while this member leads, and whose result nobody waits for.
    LeaderDecision,
    AutoCompaction {
        revision: i64,
    },
}

impl InternalProposal {
    /// True if the proposal is a leader's decision, which must not outlive its term. A late revocation, for example,
    /// would delete a lease that the next leader has renewed.
    fn needs_leader(&self) -> bool {
        match self {
            Self::ClusterVersion
            | Self::DowngradeEnd
            | Self::Revoke { .. }
            | Self::Checkpoint
            | Self::LeaderDecision
            | Self::AutoCompaction { .. } => true,
            Self::Publish | Self::Alarm | Self::CorruptAlarm | Self::Disarm => false,
        }
    }

    pub fn enqueue(&self) -> Enqueue {
        if self.needs_leader() { Consensus::propose_as_leader } else { Consensus::propose }
    }
}

/// An internal proposal that is neither applied nor dropped yet.
#[derive(Debug)]
pub(super) struct PendingProposal {
    pub kind: InternalProposal,
    pub proposed_at: Time,
}

/// Assigns request IDs, encodes proposals, and tracks the internal ones.
#[derive(Debug)]
pub(super) struct Proposer {
    pub ids: RequestIds,
    /// The buffer into which the data of proposed entries is encoded.
    envelopes: SharedWriter,
    /// Internal proposals in flight, by request ID.
    pub internal: FxHashMap<u64, PendingProposal>,
    /// The NOSPACE alarm is not proposed again before this time, because an earlier proposal of it is in flight. This is a
    /// deadline and not a flag, since a proposal can be lost without notice.
    pub alarm_again_at: Time,
    pub journal: Journal<Record>,
}

impl Proposer {
    pub fn new(member_id: MemberId, start_unix_ms: u64) -> Self {
        Proposer {
            ids: RequestIds::new(member_id, start_unix_ms),
            envelopes: SharedWriter::default(),
            internal: FxHashMap::default(),
            alarm_again_at: Time::ZERO,
            journal: Journal::default(),
        }
    }

    /// Returns a new request ID and the entry data that carries it.
    pub fn encode(&mut self, caller: &Caller, payload: Payload<'_>) -> (u64, Bytes) {
        let id = self.ids.draw();
        (id, proposal::encode(id, caller, payload, &mut self.envelopes))
    }
}

impl Member {
    pub(super) fn leader_duties(&mut self, out: &mut Outputs) {
        self.version_duties(out);

        let leads = self.consensus.is_leader();
        if leads {
            self.expire_leases(out);
        }

        // Poll the automatic compaction on followers too, so that it samples revisions. A new leader must know which
        // revision is one retention period old.
        if let Some(auto) = &mut self.compaction.auto
            && let Some(revision) = auto.poll(self.now, self.state.revision(), leads)
        {
            out.notices.push(Notice::AutoCompaction { revision });
            let request = pb::CompactionRequest { revision, physical: false };
            self.propose_internal(
                InternalProposal::AutoCompaction { revision },
                Payload::Compaction(&request),
            );
        }
    }

    /// Queues a proposal that the member makes without a client, and tracks its result. Returns false if it is refused.
    pub(super) fn propose_internal(&mut self, kind: InternalProposal, payload: Payload<'_>) -> bool {
        let caller = self.state.auth().internal_caller();
        let Ok(request_id) = self.propose_with(kind.enqueue(), &caller, payload) else { return false };

        if let Payload::LeaseRevoke(request) = payload {
            self.proposer.journal.add(|| Record::Expiring { request_id, lease: request.id });
        }
        let pending = PendingProposal { kind, proposed_at: self.now };
        self.proposer.internal.insert(request_id, pending).is_none()
    }

    pub fn journal_mut(&mut self) -> &mut Journal<Record> {
        &mut self.proposer.journal
    }

    /// Handles the outcome of an internal proposal. `result` is `None` if raft dropped the proposal.
    pub(super) fn internal_done(
        &mut self,
        kind: InternalProposal,
        result: Option<&Result<Reply, Reject>>,
        out: &mut Outputs,
    ) {
        match kind {
            InternalProposal::Publish if matches!(result, Some(Ok(_))) => self.versions.published(out),
            InternalProposal::Publish => self.versions.publish_again(),
            InternalProposal::ClusterVersion | InternalProposal::DowngradeEnd => self.versions.check_now(),
            InternalProposal::Revoke { rows } => self.expiry.revoked(rows),
            InternalProposal::Checkpoint
            | InternalProposal::CorruptAlarm
            | InternalProposal::Disarm
            | InternalProposal::LeaderDecision => {}
            InternalProposal::Alarm => self.proposer.alarm_again_at = Time::ZERO,
            InternalProposal::AutoCompaction { revision } => {
                let compacted = matches!(result, Some(Ok(_) | Err(Reject::Compacted)));
                if compacted && let Some(auto) = &mut self.compaction.auto {
                    auto.done(revision, self.now);
                }
            }
        }
    }

    /// Forgets the leader-only proposals after a loss of leadership, because their results may never arrive.
    pub(super) fn forget_leader_proposals(&mut self) {
        self.expiry.demote();
        self.cancel_confirmation();
        self.proposer.internal.retain(|_, pending| !pending.kind.needs_leader());
    }

    #[inline]
    pub fn is_learner(&self) -> bool {
        self.state.members().get(self.settings.member_id).is_some_and(|own| own.is_learner)
    }

    /// Proposes the NOSPACE alarm for this member, unless one is in flight. A learner proposes none, because its quota must
    /// not stop the writes of the voters.
    pub fn raise_no_space(&mut self, out: &mut Outputs) {
        let is_voter = self.state.members().get(self.settings.member_id).is_some_and(|own| !own.is_learner);
        if !is_voter || self.now < self.proposer.alarm_again_at {
            return;
        }

        // Forget the previous alarm proposal. If it was lost, it gets no result, so nothing else would remove it.
        self.proposer.internal.retain(|_, pending| !matches!(pending.kind, InternalProposal::Alarm));

        out.notices.push(Notice::QuotaExceeded);
        let request = pb::AlarmRequest {
            action: pb::alarm_request::AlarmAction::Activate as i32,
            member_id: self.settings.member_id.0,
            alarm: pb::AlarmType::Nospace as i32,
        };
        if self.propose_internal(InternalProposal::Alarm, Payload::Alarm(&request)) {
            self.proposer.alarm_again_at = self.now + self.settings.request_timeout_ms;
        }
    }

    /// Proposes to disarm a member's NOSPACE alarm. For another member's alarm, the proposal is dropped unless this
    /// member is the leader.
    pub fn disarm_no_space(&mut self, member_id: MemberId) {
        let request = pb::AlarmRequest {
            action: pb::alarm_request::AlarmAction::Deactivate as i32,
            member_id: member_id.0,
            alarm: pb::AlarmType::Nospace as i32,
        };

        let is_own = member_id == self.settings.member_id;
        let kind = if is_own { InternalProposal::Disarm } else { InternalProposal::LeaderDecision };
        self.propose_internal(kind, Payload::Alarm(&request));
    }

    /// Proposes a compaction that is dropped if this member's leadership ends first. Returns false if it is refused.
    pub fn compact_as_leader(&mut self, revision: i64) -> bool {
        let request = pb::CompactionRequest { revision, physical: false };
        self.propose_internal(InternalProposal::LeaderDecision, Payload::Compaction(&request))
    }

    /// True if this member leads, and has applied all entries of earlier terms.
    pub fn is_settled_leader(&self) -> bool {
        self.consensus.is_leader() && self.state.applied_term() == self.consensus.status().term
    }

    /// Proposes the CORRUPT alarm for a member, or for the whole cluster if the ID is 0.
    pub fn raise_corrupt(&mut self, member_id: MemberId) {
        let request = pb::AlarmRequest {
            action: pb::alarm_request::AlarmAction::Activate as i32,
            member_id: member_id.0,
            alarm: pb::AlarmType::Corrupt as i32,
        };
        self.propose_internal(InternalProposal::CorruptAlarm, Payload::Alarm(&request));
    }
}
