//! The peers that one member's transport knows.

use crate::schedule::Micros;
use auto::Urls;
use std::collections::BTreeMap;
use units::MemberId;

#[derive(Debug, Default)]
pub(super) struct Peer {
    pub url: String,
    /// The URL in the membership. It differs from `url` after a redirection.
    pub registered_url: String,
    /// False for a peer that was only introduced. Such a peer has no streams.
    pub is_listed: bool,
    /// While the peer counts as connected, the last time at which its stream worked.
    pub connected_at: Option<Micros>,
    /// The time from which the next attempt to dial the peer is refused.
    pub refused_at: Option<Micros>,
}

#[derive(Debug, Default)]
pub(super) struct Transport {
    pub peers: BTreeMap<MemberId, Peer>,
    pub next_lookup: Micros,
    /// The peer that was last asked for the member list.
    pub last_asked: MemberId,
}

impl Transport {
    /// Adds the members that are not known yet.
    pub fn introduce<'a>(&mut self, members: impl Iterator<Item = (MemberId, &'a Urls)>) {
        for (id, urls) in members {
            self.peers.entry(id).or_insert_with(|| Peer { url: urls[0].clone(), ..Peer::default() });
        }
    }

    pub fn redirect(&mut self, id: MemberId, urls: &Urls) {
        self.peers.entry(id).and_modify(|peer| peer.url = urls[0].clone());
    }

    pub fn listed(&self, id: MemberId) -> Option<&Peer> {
        self.peers.get(&id).filter(|peer| peer.is_listed)
    }
}
