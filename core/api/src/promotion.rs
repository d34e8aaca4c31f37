//! Promotion of a learner: only the leader knows how far its log is, so others send the request on to it.

use super::{
    Api, Context,
    auth::caller::Credentials,
    cluster::change,
    decode,
    forward::Unpromoted,
    headers, peer, status,
    waits::{Asker, Deadline, Then},
};
use bytes::Bytes;
use call::{CallId, Metadata, Status};
use notation::hex;
use proto::{etcdserverpb as pb, raftpb::ConfChangeType};
use state::Reject;
use std::collections::BTreeMap;

/// The part of the leader's log that a learner must have, in percent.
const READY_PERCENT: u64 = 90;

/// The promotions that this member has decided as the leader.
#[derive(Debug, Default)]
pub struct Promotions {
    pub succeeded: u64,
    /// Counts by error text, of which there is a fixed set.
    pub failed: BTreeMap<String, u64>,
}

impl Api {
    pub fn promotions(&self) -> &Promotions {
        &self.promotions
    }

    pub(super) fn member_promote(
        &mut self,
        id: CallId,
        metadata: &Metadata,
        body: Bytes,
        cx: &mut Context<'_>,
    ) -> Result<(), Status> {
        let request: pb::MemberPromoteRequest = decode(body)?;
        let token = super::metadata::token(metadata);
        let token = token.and_then(|token| String::from_utf8(token.to_vec()).ok());
        self.after_applied(Asker::Client(id), Then::Promote { id: request.id, token }, cx);
        Ok(())
    }

    /// What was committed when it was asked for is applied.
    pub(super) fn promote_now(&mut self, asker: Asker, id: u64, token: Option<String>, cx: &mut Context<'_>) {
        // A client of this member has been looked at when it called.
        if let Asker::Peer(_) = asker
            && let Err(status) = self.require_root(&Credentials::of_token(token.clone()), cx)
        {
            return self.fail_promotion(asker, &status, cx);
        }
        let then = Then::Promote { id, token };
        if !cx.member.consensus().is_leader() {
            return self.ask_leader(asker, then, cx);
        }
        if let Err(status) = self.may_promote(id, cx) {
            return self.fail_promotion(asker, &status, cx);
        }
        let context = state::member::promote_context(id);
        let change = change(ConfChangeType::ConfChangeAddNode, id, Some(context));
        let by = match asker {
            Asker::Client(_) => Deadline::NONE,
            Asker::Peer(_) => self.own_deadline(cx),
        };
        if let Err(status) = self.propose_change(asker, change, then, by, cx) {
            self.fail_promotion(asker, &status, cx);
        }
    }

    fn may_promote(&self, id: u64, cx: &Context<'_>) -> Result<(), Status> {
        let progress = cx.member.consensus().node().progress();
        let matched = |id: u64| progress.iter().find(|p| p.id == id).map(|p| p.matched);
        let learner = matched(id).ok_or_else(|| status::of_reject(&Reject::MemberNotFound))?;
        let leader = matched(cx.member.settings().member_id).unwrap_or_default();
        if learner.saturating_mul(100) < leader.saturating_mul(READY_PERCENT) {
            log::error!(
                "learner-ready-percent" = learner as f64 / leader as f64, "ready-percent-threshold" = 0.9;
                "rejecting promote learner: learner is not ready"
            );
            return Err(status::learner_not_ready());
        }
        if self.config.strict_reconfig_check && cx.member.state().members().ready_to_promote().is_err() {
            log::warn!(
                "local-member-id":% = hex(cx.member.settings().member_id),
                "requested-member-remove-id":% = hex(id),
                error = status::not_enough_started().message.as_str();
                "rejecting member promote request; not enough healthy members"
            );
            return Err(status::not_enough_started());
        }
        Ok(())
    }

    /// What the leader has said of it.
    pub(super) fn promoted_by_leader(
        &mut self,
        asker: Asker,
        result: Result<Vec<pb::Member>, Unpromoted>,
        cx: &mut Context<'_>,
    ) {
        match result {
            Ok(members) => self.promoted(asker, members, cx),
            Err(refused) => {
                let status = match refused {
                    Unpromoted::UnknownId => status::of_reject(&Reject::MemberNotFound),
                    Unpromoted::Voter => status::of_reject(&Reject::MemberNotLearner),
                    Unpromoted::Behind => status::learner_not_ready(),
                };
                self.fail_promotion(asker, &status, cx);
            }
        }
    }

    pub(super) fn promoted(&mut self, asker: Asker, members: Vec<pb::Member>, cx: &mut Context<'_>) {
        match asker {
            Asker::Client(call) => {
                let header = headers::at(cx.member, 0);
                cx.reply(call, &pb::MemberPromoteResponse { header, members });
            }
            Asker::Peer(call) => {
                let response = peer::members(members, cx.member.settings().cluster_id);
                cx.outbox.respond(call, response);
            }
        }
    }

    pub(super) fn fail_promotion(&mut self, asker: Asker, status: &Status, cx: &mut Context<'_>) {
        if cx.member.consensus().is_leader() {
            *self.promotions.failed.entry(status.message.clone()).or_default() += 1;
        }
        match asker {
            Asker::Client(call) => cx.outbox.fail(call, status),
            Asker::Peer(call) => {
                log::warn!(error = status.message.as_str(); "failed to promote a member");
                let response = peer::not_promoted(&status.message, cx.member.settings().cluster_id);
                cx.outbox.respond(call, response);
            }
        }
    }
}
