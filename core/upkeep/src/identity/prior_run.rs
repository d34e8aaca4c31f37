//! Keeps a member that has just bootstrapped, or was just restored, from joining a cluster that knows it from an earlier run.
//!
//! The flags give such a member the IDs that it had before, but it has forgotten its votes and the entries that it acknowledged.
//! It publishes its client URLs only after it has logged an entry of a leader. So until then, a peer whose member list has client
//! URLs for it belongs to the cluster of an earlier run. The member accepts raft messages only from peers whose list, which Go etcd
//! serves too, has none, or whose vote or campaign shows that they have no entry of a leader either.
//! An earlier run that never published its URLs passes this check; [`crate::Upkeep::check_log`] detects that.
//!
//! Each start checks the peers again, for as long as the log has no entry of a leader.

use crate::{Context, Outputs, Response, members, poll::Poll, status};
use call::peer;
use member::Member;
use messages::log::EntryId;
use proto::raftpb::{Message, MessageType};
use std::collections::{BTreeMap, BTreeSet};
use units::{MemberId, Time};

/// Milliseconds between two requests to a peer that has not answered. The first election of a cluster waits for these answers.
const RETRY_MS: u64 = 50;
/// Maximum number of members that are remembered from the peers' lists. No cluster has so many.
const LISTED_MAX: usize = 64;
const REPORT_INTERVAL_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub struct PriorRunCheck {
    asked: Poll<MemberId>,
    next_retry_at: Time,
    /// When the peers that have answered are asked again. A peer may learn of the earlier run as it catches up.
    next_refresh_at: Time,
    next_report_at: Option<Time>,
    /// When each peer first listed this member without client URLs. Go etcd 3.4 and 3.5 do so for a moment while they replay
    /// their WAL, so one answer is not enough.
    first_answers: BTreeMap<MemberId, Time>,
    /// The peers that have done so again, at least [`RETRY_MS`] later.
    trusted: BTreeSet<MemberId>,
    /// The peer URLs on those peers' lists. Members may have been added or moved since the bootstrap.
    listed: BTreeMap<MemberId, Vec<String>>,
    /// The peers that have been seen with no more than the entries of a bootstrap or a restore. A new cluster can then form
    /// although a firewall lets connections pass in only one direction, as with Go etcd.
    fresh: BTreeSet<MemberId>,
    /// The peers that list this member with client URLs.
    knowing: BTreeSet<MemberId>,
}

impl PriorRunCheck {
    /// True if this member may receive the raft message.
    pub fn accepts(&mut self, message: &Message, member: &Member) -> bool {
        let sender = message.sender();
        let is_campaign = matches!(message.r#type(), MessageType::MsgVote | MessageType::MsgPreVote);
        let is_vote = matches!(message.r#type(), MessageType::MsgVoteResp | MessageType::MsgPreVoteResp);

        // A voter's log is no longer than the candidate's.
        let is_fresh =
            is_campaign && message.log_term() == EntryId::FIRST.term.0 || is_vote && !message.reject();
        if is_fresh && member.state().members().get(sender).is_some() {
            self.fresh.insert(sender);
        } else if is_campaign {
            self.fresh.remove(&sender);
        }
        self.knowing.is_empty() && (self.trusted.contains(&sender) || self.fresh.contains(&sender))
    }

    /// The names of the peers that know this member from an earlier run, if there are any.
    pub fn knowing_peers(&self, member: &Member) -> Option<String> {
        (!self.knowing.is_empty()).then(|| members::names(self.knowing.clone(), member))
    }

    pub fn advance(&mut self, cx: &Context<'_>, out: &mut Outputs) {
        if cx.now < self.next_retry_at || cx.member.state().members().is_empty() {
            return;
        }
        self.next_retry_at = cx.now + RETRY_MS;

        let member::Settings { election_ms, request_timeout_ms, .. } = *cx.member.settings();
        let refreshes = cx.now >= self.next_refresh_at;
        if refreshes {
            self.next_refresh_at = cx.now + election_ms;
        }

        let founders = members::peers(cx.member).map(|peer| (&peer.id, &peer.peer_urls));
        let peers: BTreeMap<_, _> = founders.chain(&self.listed).collect();
        for (peer, urls) in peers.into_iter().filter(|(peer, _)| refreshes || !self.trusted.contains(peer)) {
            if self.asked.awaited().all(|id| id != peer) {
                self.asked.add(*peer, status::get(urls, members::MEMBERS_PATH, request_timeout_ms, cx, out));
            }
        }
    }

    /// Call this when a message of `sender` was dropped. Logs that if it keeps happening.
    pub fn report_wait(&mut self, sender: MemberId, member: &Member, now: Time) {
        let due_at = self.next_report_at.get_or_insert(now + member.settings().request_timeout_ms);
        if now >= *due_at {
            *due_at = now + REPORT_INTERVAL_MS;
            log::warn!(
                peer = members::names([sender], member),
                action = "if this lasts, start that peer, and check that this member reaches its peer URLs";
                "waiting for the member list of a peer; this member ignores its messages until then"
            );
        }
    }

    pub fn on_response(&mut self, token: u64, response: &Response, member: &Member, now: Time) {
        let Some(peer) = self.asked.take(token) else { return };
        let member::Settings { cluster_id, member_id, .. } = *member.settings();
        let Some(own) = members::listed(response, cluster_id, member_id) else { return };

        if own.client_urls.is_empty() {
            if now < *self.first_answers.entry(peer).or_insert(now) + RETRY_MS {
                return;
            }
            self.trusted.insert(peer);
            let listed: Vec<peer::Member> = status::parse(response).unwrap_or_default();
            for other in listed.into_iter().filter(|it| it.id != member_id) {
                // A peer that has just bootstrapped too lists only the URLs of the flags.
                let is_news =
                    member.state().members().get(other.id).is_none_or(|own| own.peer_urls != other.peer_urls);
                if is_news && self.listed.len() < LISTED_MAX {
                    self.listed.insert(other.id, other.peer_urls);
                }
            }
        } else {
            self.knowing.insert(peer);
        }
    }
}
