//! Tells the active writers of this cluster from those of other clusters. An emptied cluster has its old ID again, so
//! the test is whether the local member's log holds the last entry that the writer has stored.

use std::{collections::HashMap, time::Duration};

use follow::{Lost, Probe, Tail};
use jiff::Timestamp;
use units::MemberId;

use super::listing::{Listing, Scope};
use crate::{
    catalog::MARK_GAP_MAX,
    error::Error,
    format::name::{ChainName, Note, Object},
    writer::context::Context,
};

/// A writer that was found to be of this cluster is checked again after this time. A check reads an entire log segment.
const RECHECK_INTERVAL: Duration = Duration::from_secs(600);

/// The cluster whose entries a branch holds.
enum ChainOwner {
    ThisCluster,
    OtherCluster,
    /// The member's log lacks the branch's last entry.
    Unknown,
}

/// An active writer beside another member of this cluster.
#[derive(Clone, Copy)]
pub struct PeerWriter {
    pub chain: ChainName,
    pub member_id: MemberId,
    /// True if the chain can be restored.
    pub is_sound: bool,
    /// True if the chain names a predecessor in its own timeline.
    pub is_linked: bool,
}

/// The active writers other than this host.
#[derive(Default)]
pub struct ActiveWriters {
    pub peers: Vec<PeerWriter>,
    /// The latest time that the peers can restore. A time in the future counts only if its object has just appeared.
    pub shipped: Option<Timestamp>,
    /// True if another cluster may be writing.
    pub has_foreign: bool,
    /// The oldest foreign chain that has just got a new object.
    pub growing_foreign: Option<ChainName>,
    /// True if a branch is of [`ChainOwner::Unknown`].
    pub has_unknown: bool,
}

#[derive(Default)]
pub struct ChainClassifier {
    /// The writers, by chain and member ID, that are known to be of this cluster, and until when.
    trusted: HashMap<(ChainName, MemberId), Duration>,
}

impl ChainClassifier {
    pub fn active_writers(
        &mut self,
        cx: &Context,
        listing: &Listing,
        probe: &Probe,
        own: Option<ChainName>,
    ) -> Result<ActiveWriters, Error> {
        let now = cx.host.uptime();
        // In a first listing, only an object's own timestamp tells its age, so a writer with a slow clock looks stale.
        // The chain that ends last is therefore classified in any case.
        let maybe_active = if listing.scope == Scope::Recent { None } else { listing.furthest() };
        self.trusted.retain(|_, until| now < *until);

        let mut active = ActiveWriters::default();
        let tips = listing.chains.values().flat_map(|watched| watched.tips.values());
        for tip in tips.filter(|tip| now < tip.stale_at || maybe_active == Some(tip.object.chain)) {
            let name = tip.object.chain;
            let end = tip.object.range();
            let is_own_member = end.writer == probe.member_id;
            if is_own_member && own == Some(name) {
                continue;
            }

            match self.owner(cx, tip.object, probe)? {
                ChainOwner::OtherCluster => {
                    active.has_foreign = true;
                    active.growing_foreign = active.growing_foreign.or(tip.is_new.then_some(name));
                }
                // Neither this host's own earlier objects nor a stale writer are a reason to stand by.
                _ if is_own_member || now >= tip.stale_at => {}
                ChainOwner::Unknown => active.has_unknown = true,
                ChainOwner::ThisCluster => {
                    let chain = &listing.chains[&name].chain;
                    let is_sound = chain.base().is_ok() && chain.unsound().is_none();
                    let is_linked = chain.notes().any(|note| matches!(note, Note::Follows(_)));
                    active.peers.push(PeerWriter { chain: name, member_id: end.writer, is_sound, is_linked });
                    if is_sound && (tip.is_new || end.until.duration_since(probe.time) <= MARK_GAP_MAX) {
                        active.shipped = active.shipped.max(Some(end.until));
                    }
                }
            }
        }
        Ok(active)
    }

    fn owner(&mut self, cx: &Context, tip: Object, probe: &Probe) -> Result<ChainOwner, Error> {
        let last = tip.range().last;
        let key = (tip.chain, tip.range().writer);
        if tip.chain.cluster_id != probe.cluster_id || last.index > probe.commit {
            self.trusted.remove(&key);
            return Ok(ChainOwner::OtherCluster);
        }

        if self.trusted.contains_key(&key) {
            return Ok(ChainOwner::ThisCluster);
        }

        match Tail::after(&cx.log, last) {
            Ok(_) => {
                self.trusted.insert(key, cx.host.uptime() + RECHECK_INTERVAL);
                Ok(ChainOwner::ThisCluster)
            }
            Err(follow::Error::Lost(Lost::Diverged(_))) => Ok(ChainOwner::OtherCluster),
            Err(follow::Error::Lost(_)) => Ok(ChainOwner::Unknown),
            Err(error) => Err(error.into()),
        }
    }
}
