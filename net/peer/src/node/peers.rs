//! The other members: their URLs, whether they are active, and which were removed.
//!
//! A member is *listed* if the local state has it in its member list. As in etcd, a known member that is not listed yet
//! is a *remote*. A remote gets its messages as POST requests (the pipeline), and has no streams or probes.

use super::outbox::Outbox;
use crate::{
    batch::Backlog,
    endpoint::{Endpoint, Picker},
    identity::hex,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Instant,
};
use units::MemberId;

/// Limit on the number of remotes. It bounds how many entries another member's member list can add.
const REMOTES_MAX: usize = 128;

pub(super) struct Peers {
    local_id: MemberId,
    known: BTreeMap<MemberId, Peer>,
    removed: BTreeSet<MemberId>,
}

struct Peer {
    urls: Picker,
    is_remote: bool,
    active: bool,
    mismatch: Option<Mismatch>,
    backlog: Arc<Backlog>,
}

/// The foreign cluster ID with which a peer responds, and when the mismatch began.
#[derive(Clone, Copy)]
struct Mismatch {
    cluster_id: u64,
    since: Instant,
}

/// The listed members, counted by the cluster to which they belong.
pub(super) struct PeerCounts {
    pub(super) total: usize,
    /// The active members that have the local cluster ID.
    pub(super) agreeing: usize,
    /// The members that share one foreign cluster ID.
    pub(super) disagreeing: usize,
}

impl Peer {
    fn new(urls: Picker, is_remote: bool) -> Peer {
        Peer { urls, is_remote, active: false, mismatch: None, backlog: Arc::default() }
    }
}

impl Peers {
    pub(super) fn new(local_id: MemberId) -> Peers {
        Peers { local_id, known: BTreeMap::new(), removed: BTreeSet::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    /// True for any known member, including a remote.
    pub(super) fn contains(&self, id: MemberId) -> bool {
        self.known.contains_key(&id)
    }

    /// True for a member that the local state lists.
    pub(super) fn is_listed(&self, id: MemberId) -> bool {
        self.known.get(&id).is_some_and(|peer| !peer.is_remote)
    }

    pub(super) fn is_active(&self, id: MemberId) -> bool {
        self.known.get(&id).is_some_and(|peer| peer.active)
    }

    pub(super) fn is_removed(&self, id: MemberId) -> bool {
        self.removed.contains(&id)
    }

    pub(super) fn backlog(&self, id: MemberId) -> Option<Arc<Backlog>> {
        self.known.get(&id).map(|peer| peer.backlog.clone())
    }

    /// True if one of these URLs, which commas separate, is the member's.
    pub(super) fn is_at(&self, id: MemberId, urls: &str) -> bool {
        self.known.get(&id).is_some_and(|peer| urls.split(',').any(|url| peer.urls.contains(url)))
    }

    /// Returns the member's current URL.
    pub(super) fn endpoint(&self, id: MemberId) -> Option<Endpoint> {
        self.known.get(&id).map(|peer| peer.urls.pick().clone())
    }

    /// Switches to the member's next URL if `endpoint` is still the current one.
    pub(super) fn endpoint_failed(&mut self, id: MemberId, endpoint: &Endpoint) {
        if let Some(peer) = self.known.get_mut(&id) {
            peer.urls.unreachable(endpoint);
        }
    }

    /// Returns the member with the next higher ID, wrapping around, and its current URL.
    pub(super) fn next_after(&self, id: MemberId) -> Option<(MemberId, Endpoint)> {
        let (id, peer) = self.known.range(MemberId(id.0.saturating_add(1))..).chain(&self.known).next()?;
        Some((*id, peer.urls.pick().clone()))
    }

    /// Adds a listed member, replacing a remote with the same ID. Returns false if nothing changed.
    pub(super) fn add(&mut self, id: MemberId, urls: &[String]) -> bool {
        if id == self.local_id || self.is_listed(id) {
            return false;
        }
        let Some(picker) = parse_urls(id, urls) else { return false };

        log::info!("remote-peer-id":% = hex(id); "starting remote peer");
        self.known.insert(id, Peer::new(picker, false));
        log::info!(
            "local-member-id":% = hex(self.local_id), "remote-peer-id":% = hex(id),
            "remote-peer-urls":serde = urls; "added remote peer"
        );
        true
    }

    pub(super) fn add_remote(&mut self, id: MemberId, urls: &[String]) {
        let remotes = self.known.values().filter(|peer| peer.is_remote).count();
        if id == self.local_id || self.contains(id) || remotes >= REMOTES_MAX {
            return;
        }
        let Some(picker) = parse_urls(id, urls) else { return };

        self.known.insert(id, Peer::new(picker, true));
        log::info!(
            "local-member-id":% = hex(self.local_id), "remote-peer-id":% = hex(id),
            "remote-peer-urls":serde = urls; "added new remote peer"
        );
    }

    /// Replaces the URLs of a listed member. Returns false if it is not listed or the URLs are invalid.
    pub(super) fn update(&mut self, id: MemberId, urls: &[String]) -> bool {
        let Some(peer) = self.known.get_mut(&id).filter(|peer| !peer.is_remote) else { return false };
        let Some(picker) = parse_urls(id, urls) else { return false };

        peer.urls = picker;
        peer.mismatch = None;
        log::info!(
            "local-member-id":% = hex(self.local_id), "updated-remote-peer-id":% = hex(id),
            "updated-remote-peer-urls":serde = urls; "updated remote peer"
        );
        true
    }

    pub(super) fn mark_removed(&mut self, ids: Vec<MemberId>) {
        self.removed.extend(ids);
    }

    pub(super) fn remove(&mut self, outbox: &mut Outbox, id: MemberId) {
        self.removed.insert(id);
        let Some(peer) = self.known.remove(&id) else {
            log::warn!(
                "local-member-id":% = hex(self.local_id), "removed-remote-peer-id":% = hex(id);
                "skipped removing already removed peer"
            );
            return;
        };

        if peer.active {
            outbox.active_peer_removed(id);
        }
        log::info!(
            "local-member-id":% = hex(self.local_id), "removed-remote-peer-id":% = hex(id);
            "removed remote peer"
        );
    }

    pub(super) fn activate(&mut self, outbox: &mut Outbox, id: MemberId) {
        let Some(peer) = self.known.get_mut(&id) else { return };
        peer.mismatch = None;
        if !std::mem::replace(&mut peer.active, true) {
            log::info!("peer-id":% = hex(id); "peer became active");
            outbox.peer_active(id);
        }
    }

    pub(super) fn deactivate(
        &mut self,
        outbox: &mut Outbox,
        id: MemberId,
        source: &str,
        action: &str,
        reason: &str,
    ) {
        let Some(peer) = self.known.get_mut(&id) else { return };
        let error = format!("failed to {action} {id:x} on {source} ({reason})");
        if std::mem::replace(&mut peer.active, false) {
            log::warn!("peer-id":% = hex(id), error = error; "peer became inactive (message send to peer failed)");
            outbox.peer_disconnected(id, error);
        } else {
            log::debug!("peer-id":% = hex(id), error = error; "peer deactivated again");
        }
    }

    /// Records that a member responds with another cluster's ID. Returns the time at which the mismatch began.
    pub(super) fn record_mismatch(&mut self, id: MemberId, cluster_id: u64, now: Instant) -> Option<Instant> {
        let peer = self.known.get_mut(&id)?;
        let since = peer.mismatch.map_or(now, |mismatch| mismatch.since);
        peer.mismatch = Some(Mismatch { cluster_id, since });
        Some(since)
    }

    /// A member counts as disagreeing only if it responds with `other_cluster_id`.
    pub(super) fn count_by_cluster(&self, other_cluster_id: u64) -> PeerCounts {
        let listed = || self.known.values().filter(|peer| !peer.is_remote);
        let local = listed().filter(|peer| peer.active && peer.mismatch.is_none());
        let other = listed().filter_map(|peer| peer.mismatch).filter(|m| m.cluster_id == other_cluster_id);
        PeerCounts { total: listed().count(), agreeing: local.count(), disagreeing: other.count() }
    }
}

fn parse_urls(id: MemberId, urls: &[String]) -> Option<Picker> {
    let parsed = Picker::parse(urls);
    if let Err(error) = &parsed {
        log::error!("remote-peer-id":% = hex(id), urls:? = urls, error = error.as_str(); "failed NewURLs");
    }
    parsed.ok()
}
