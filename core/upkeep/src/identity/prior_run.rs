//! Keeps restored data away from a cluster that has gone on without the restore.
//!
//! A restore lists its members without client URLs. So a peer that has some for this member has another past. The member
//! hears only the peers that have shown a list without them. Go etcd serves that list too.
//! An earlier run that never published its URLs passes this check; [`crate::Upkeep::check_log`] finds that one.
//!
//! The operator has chosen the restored data, so no such cluster may overwrite it. Each start checks the peers again.

use crate::{Context, Outputs, Response, members, status};
use member::{Fault, Member};
use std::collections::{BTreeMap, BTreeSet};
use units::{MemberId, Time};

#[derive(Debug, Default)]
pub struct PriorRunCheck {
    /// The peers by the token of their request.
    pending: BTreeMap<u64, MemberId>,
    next_ask_at: Time,
    /// The peers in whose cluster this member has never run.
    unused_at: BTreeSet<MemberId>,
    /// The peers in whose cluster it has run before the restore.
    used_at: BTreeSet<MemberId>,
}

impl PriorRunCheck {
    /// True if raft may get the messages of this peer.
    /// A member that was added after the restore is known only through the other peers.
    pub fn accepts_from(&self, id: MemberId, member: &Member) -> bool {
        self.unused_at.contains(&id)
            || !self.unused_at.is_empty() && member.state().members().get(id).is_none()
    }

    pub fn advance(&mut self, cx: &Context<'_>, out: &mut Outputs) -> Result<(), Fault> {
        if !self.used_at.is_empty() {
            return Err(Fault::RestoredBesideOthers {
                peers: members::names(self.used_at.clone(), cx.member),
            });
        }

        let member::Settings { member_id, election_ms, request_timeout_ms, .. } = *cx.member.settings();
        if cx.now < self.next_ask_at {
            return Ok(());
        }
        self.next_ask_at = cx.now + election_ms / 10;

        for peer in cx.member.state().members().iter().filter(|peer| peer.id != member_id) {
            if !self.unused_at.contains(&peer.id) && self.pending.values().all(|id| *id != peer.id) {
                let token = status::get(&peer.peer_urls, members::MEMBERS_PATH, request_timeout_ms, cx, out);
                self.pending.insert(token, peer.id);
            }
        }
        Ok(())
    }

    pub fn on_response(&mut self, token: u64, response: &Response, member: &Member) {
        let Some(peer) = self.pending.remove(&token) else { return };
        let member::Settings { cluster_id, member_id, .. } = *member.settings();
        if let Some(own) = members::listed(response, cluster_id, member_id) {
            let peers = if own.client_urls.is_empty() { &mut self.unused_at } else { &mut self.used_at };
            peers.insert(peer);
        }
    }
}
