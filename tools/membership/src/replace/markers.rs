//! Records in the cluster that a replacement has begun.
//!
//! When the command is repeated, the old member may be gone, which would look like a mistyped name. A *marker* tells the two
//! cases apart: a lease without keys, whose ID is derived from the old member's name and one more fact.
//!
//! One marker names the successor's URLs, and so identifies the successor. The other names the voters that stay, so that a
//! command with corrected URLs finds it. That one is void once the voters change, as when an operator fills the place by hand.

use client::method;
use cobra::{
    complain,
    exit::{self, Failure},
};
use proto::etcdserverpb as pb;
use sha2::{Digest, Sha256};

use super::{
    connection::Connection,
    plan::{Earlier, Options},
};

/// An interrupted replacement can be resumed for a week.
const TTL_S: i64 = 7 * 24 * 3600;

pub struct Markers<'a> {
    pub connection: &'a Connection,
    pub options: &'a Options,
}

impl Markers<'_> {
    fn id(&self, fact: &str) -> i64 {
        let digest = Sha256::digest(format!("member replace {} {fact}", self.options.target));
        i64::from_be_bytes(digest[..8].try_into().expect("a digest has 32 bytes")) & i64::MAX
    }

    fn of_successor(&self, urls: &[String]) -> i64 {
        self.id(&urls.join(","))
    }

    fn of_vacancy(&self, staying: &[pb::Member]) -> i64 {
        let voters = staying.iter().filter(|member| !member.is_learner);
        let mut ids: Vec<String> = voters.map(|voter| format!("{:x}", voter.id)).collect();
        ids.sort();
        self.id(&format!("beside {}", ids.join(",")))
    }

    async fn exists(&self, id: i64) -> Result<bool, Failure> {
        let request = pb::LeaseTimeToLiveRequest { id, keys: false };
        let lease = self.connection.call(&method::LEASE_TIME_TO_LIVE, request).await;
        Ok(lease.map_err(exit::with(exit::ERROR))?.ttl > 0)
    }

    pub async fn read<'m>(&self, members: &'m [pb::Member]) -> Result<Earlier<'m>, Failure> {
        let urls = &self.options.urls;
        let mut earlier = Earlier {
            has_left_vacancy: self.exists(self.of_vacancy(members)).await?,
            had_same_urls: self.exists(self.of_successor(urls)).await?,
            mistake: None,
        };
        for learner in members.iter().filter(|member| member.is_learner && member.name.is_empty()) {
            if learner.peer_ur_ls != *urls && self.exists(self.of_successor(&learner.peer_ur_ls)).await? {
                earlier.mistake = Some(learner);
            }
        }
        Ok(earlier)
    }

    /// Failure is only a warning: a cluster with an alarm grants no leases, but its members must remain replaceable.
    pub async fn set(&self, staying: &[pb::Member]) {
        for id in [self.of_successor(&self.options.urls), self.of_vacancy(staying)] {
            // An earlier command may have granted the lease, or an attempt whose response was lost.
            let is_missing = async || !self.exists(id).await.unwrap_or(false);
            let request = pb::LeaseGrantRequest { id, ttl: TTL_S };
            if is_missing().await
                && let Err(error) = self.connection.call(&method::LEASE_GRANT, request).await
                && is_missing().await
            {
                complain!(
                    "Warning: cannot record the replacement ({error}); if it is interrupted, repeat it with --force"
                );
                return;
            }
        }
    }

    /// Tries only once, because the only endpoint may have been the old member.
    pub async fn clear(&self, staying: &[pb::Member], earlier: Earlier<'_>) {
        let mistaken = earlier.mistake.map(|learner| self.of_successor(&learner.peer_ur_ls));
        let client = self.connection.client();
        for id in
            mistaken.into_iter().chain([self.of_vacancy(staying), self.of_successor(&self.options.urls)])
        {
            let call = self.connection.session().call();
            let _expires_anyway =
                client.call(&method::LEASE_REVOKE, call, pb::LeaseRevokeRequest { id }).await;
        }
    }
}
