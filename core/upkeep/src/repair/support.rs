//! The healthy member's side of a repair. It answers the queries of members under repair, and remembers their progress
//! for `member list` and the metrics.
//!
//! The model `tests/models/barrier.pml` checks the use of the empty entry that a leader commits without the member under repair.

use super::{
    contacts::of_member,
    protocol::{Answer, Query, Step, Wish},
};
use crate::Context;
use call::{HttpRequest, HttpResponse, http};
use messages::process::Status;
use std::collections::BTreeMap;
use units::{Index, MemberId, Time};

/// A healthy member forgets that a peer is repairing its corrupt files after this many election timeouts without a query
/// from that peer. A peer under repair sends several queries per timeout.
const REPORT_TIMEOUTS: u64 = 2;

#[derive(Clone, Copy, Debug)]
struct Report {
    step: Step,
    at: Time,
    /// Until this time, requests for help from the peer under repair (such as for a snapshot) are ignored. This rate
    /// limit keeps the peer from causing unbounded work.
    next_wish_at: Time,
}

#[derive(Debug, Default)]
pub struct Support {
    /// The latest report of each peer under repair. IDs that are not in the membership are not recorded.
    reports: BTreeMap<MemberId, Report>,
}

impl Support {
    pub fn steps(&self) -> impl Iterator<Item = (MemberId, Step)> {
        self.reports.iter().map(|(id, report)| (*id, report.step))
    }

    pub fn tick(&mut self, cx: &Context<'_>) {
        let lifetime_ms = REPORT_TIMEOUTS * cx.member.settings().election_ms;
        self.reports.retain(|_, report| cx.now - report.at < lifetime_ms);
    }

    /// Answers the query of a peer under repair. `own_step` is set if this member is under repair too, and `can_offer`
    /// is true if its database may be copied ([`Answer::can_offer`]).
    pub fn answer(
        &mut self,
        request: &HttpRequest,
        own_step: Option<Step>,
        can_offer: bool,
        description: Status,
        cx: &mut Context<'_>,
    ) -> HttpResponse {
        let Ok(query) = serde_json::from_slice::<Query>(&request.body) else {
            return http::text_error(400, "error unmarshalling request");
        };
        if query.cluster_id != cx.member.settings().cluster_id {
            return http::text_error(412, "cluster ID mismatch");
        }

        let barrier = self.help(&query, can_offer, cx);
        let member = &*cx.member;
        let status = cx.member.consensus().status();
        http::json(&Answer {
            member_id: member.settings().member_id,
            term: status.term,
            leader: status.leader,
            commit: status.commit,
            applied: member.applied_index(),
            members: member.state().members().iter().map(of_member).collect(),
            is_sender_removed: member.state().members().is_removed(query.member_id),
            step: own_step,
            can_offer,
            is_sending: member.is_sending_snapshot(query.member_id),
            barrier,
            status: description,
        })
    }

    /// Records the progress of the peer under repair that sent `query`, and does what it asks: send a snapshot, transfer
    /// leadership, or reset its match index and append an empty entry ([`Wish::Forget`]). Returns the index of that
    /// entry, if one was appended.
    fn help(&mut self, query: &Query, can_offer: bool, cx: &mut Context<'_>) -> Option<Index> {
        let Query { member_id: id, step, .. } = *query;
        let at = cx.now;
        if id == cx.member.settings().member_id {
            return None;
        }
        let name = cx.member.state().members().get(id)?.name_or_id();

        let before = self.reports.get(&id).copied();
        if before.is_none_or(|before| before.step != step) {
            log::warn!("member-id":% = notation::hex(id), name, step = step.label(); "a member repairs itself: {step}");
        }
        let next_wish_at = before.map_or(Time::ZERO, |before| before.next_wish_at);
        let report = self.reports.entry(id).or_insert(Report { step, at, next_wish_at });
        report.step = step;
        report.at = at;

        let asks_for_help = query.wish.is_some() || query.successor.is_some();
        if at < next_wish_at || !asks_for_help {
            return None;
        }
        report.next_wish_at = at + cx.member.settings().election_ms / 2;

        let node = cx.member.consensus().node();
        if let Some(successor) = query.successor
            && node.transferee().is_none()
            && node.successors(member::raft::Reluctance::Avoids).contains(&successor)
        {
            log::error!(
                name, "transferee-member-id":% = notation::hex(successor),
                see = "docs/split-brain.md#the-members-data-differs";
                "a corrupted member has found that the others contradict this member's data; handing over the leadership"
            );
            cx.member.transfer_leader(successor);
        }

        match query.wish? {
            Wish::Database if can_offer => cx.member.offer_database(id),
            Wish::Forget if cx.member.consensus().is_leader() => {
                cx.member.node_mut().forget_progress(id);
                return cx.member.append_empty();
            }
            Wish::Database | Wish::Forget => {}
        }
        None
    }
}
