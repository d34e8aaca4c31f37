//! What the member proposes by itself, and alarms and compactions; leases, its name and versions are next door.
//!
//! It never changes state directly: everything goes through the log. Bounded: one alarm at a time.

use super::Member;
use crate::{
    outputs::{Notice, Outputs},
    proposal::Payload,
};
use proto::etcdserverpb as pb;
use state::{Reject, Reply};

/// Proposals of the member itself.
#[derive(Debug)]
pub(super) enum Own {
    Publish,
    ClusterVersion,
    DowngradeEnd,
    Revoke,
    Checkpoint,
    Alarm,
    CorruptAlarm,
    AutoCompaction { revision: i64 },
}

impl Member {
    pub(super) fn leader_duties(&mut self, out: &mut Outputs) {
        self.version_duties(out);
        let leads = self.consensus.is_leader();
        if leads {
            self.expire_leases(out);
        }
        // Followers sample revisions too: a new leader must know which revision is one retention old.
        if let Some(auto) = &mut self.auto_compaction
            && let Some(revision) = auto.poll(self.now_ms, self.state.revision(), leads)
        {
            out.notices.push(Notice::AutoCompaction { revision });
            let request = pb::CompactionRequest { revision, physical: false };
            self.propose_own(Own::AutoCompaction { revision }, Payload::Compaction(&request));
        }
    }

    pub(super) fn propose_own(&mut self, own: Own, payload: Payload<'_>) -> bool {
        let itself = self.state.auth().itself();
        match self.propose_for(&itself, payload) {
            Ok(id) => self.own.insert(id, (own, self.now_ms)).is_none(),
            Err(_) => false,
        }
    }

    /// `result` is `None` when raft dropped the proposal.
    pub(super) fn own_done(&mut self, own: Own, result: Option<&Result<Reply, Reject>>, out: &mut Outputs) {
        match own {
            Own::Publish if matches!(result, Some(Ok(_))) => self.versions.published(out),
            Own::Publish => self.versions.publish_again(),
            Own::ClusterVersion | Own::DowngradeEnd => self.versions.look_now(),
            Own::Revoke => self.expiry.revoked(),
            Own::Checkpoint | Own::CorruptAlarm => {}
            Own::Alarm => self.space.end_alarm(),
            Own::AutoCompaction { revision } => {
                let compacted = matches!(result, Some(Ok(_) | Err(Reject::Compacted)));
                if let (true, Some(auto)) = (compacted, &mut self.auto_compaction) {
                    auto.done(revision, self.now_ms);
                }
            }
        }
    }

    /// No longer the leader: what was proposed as one may be lost, so nothing waits for it any more. What is still queued must not
    /// reach the successor, which may have renewed a lease that expired here.
    pub(super) fn forget_leader_proposals(&mut self) {
        let needs_leader = |(own, _): &(Own, u64)| {
            matches!(own, Own::Revoke | Own::Checkpoint | Own::ClusterVersion | Own::DowngradeEnd)
        };
        self.expiry.demote();
        self.consensus.forget_proposals(|id| self.own.get(&id).is_some_and(needs_leader));
        self.own.retain(|_, own| !needs_leader(own));
    }

    /// Proposes the NOSPACE alarm for this member, once at a time.
    pub fn raise_no_space(&mut self, out: &mut Outputs) {
        if !self.space.begin_alarm() {
            return;
        }
        out.notices.push(Notice::QuotaExceeded);
        let request = pb::AlarmRequest {
            action: pb::alarm_request::AlarmAction::Activate as i32,
            member_id: self.settings.member_id,
            alarm: pb::AlarmType::Nospace as i32,
        };
        if !self.propose_own(Own::Alarm, Payload::Alarm(&request)) {
            self.space.end_alarm();
        }
    }

    /// Proposes the CORRUPT alarm for a member, or for nobody (0) in particular.
    pub fn raise_corrupt(&mut self, member_id: u64) {
        let request = pb::AlarmRequest {
            action: pb::alarm_request::AlarmAction::Activate as i32,
            member_id,
            alarm: pb::AlarmType::Corrupt as i32,
        };
        self.propose_own(Own::CorruptAlarm, Payload::Alarm(&request));
    }

    /// A quota check of a proposal of this cost, at the edge.
    pub fn has_room(&self, cost: u64) -> bool {
        self.space.has_room(cost, self.state.root().size())
    }
}
