//! Keeps a restored member from joining a cluster with the same IDs that has kept running, and was not restored.
//!
//! A restore registers its members without client URLs. So a peer that lists client URLs for this member belongs to a
//! cluster in which this member ran before the restore. The member accepts raft messages only from peers whose member
//! list, which Go etcd serves too, has none. An earlier run that never published its URLs passes this check;
//! [`crate::Upkeep::check_log`] detects that case.
//!
//! The operator has chosen the restored data, so the running cluster must not overwrite it. Each start checks the peers again.

use crate::{Context, Outputs, Response, members, status};
use member::{Fault, Member};
use std::collections::{BTreeMap, BTreeSet};
use units::{MemberId, Time};

#[derive(Debug, Default)]
pub struct PriorRunCheck {
    /// The peers whose member list is awaited, by the token of the request.
    pending: BTreeMap<u64, MemberId>,
    next_ask_at: Time,
    /// The peers whose member list has this restored member without client URLs. That shows that it has never run in
    /// their cluster.
    unused_at: BTreeSet<MemberId>,
    /// The peers whose member list has this restored member with client URLs. That shows that it ran in their cluster
    /// before the restore, so their cluster was not restored.
    used_at: BTreeSet<MemberId>,
}

impl PriorRunCheck {
    /// True if this restored member may receive raft messages from peer `id`, because the peer's member list shows that
    /// this member has never run in the peer's cluster. A peer that was added after the restore is not in the local
    /// membership and cannot be asked, so it is accepted once any other peer is.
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
