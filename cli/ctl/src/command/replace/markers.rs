//! Records in the cluster that a replacement has begun.
//!
//! When the command is repeated, the old member may be gone, which would look like a mistyped name. A *marker* tells the two
//! cases apart: a lease without keys, whose ID is derived from the arguments. One marker names only the old member, so that a
//! command with corrected URLs finds it. The other also names the URLs, and so identifies the successor.

use client::{Client, method};
use cobra::{
    complain,
    exit::{self, Failure},
};
use proto::etcdserverpb as pb;
use sha2::{Digest, Sha256};

use super::plan::{Earlier, Options};
use crate::session::Session;

/// An interrupted replacement can be resumed for a week.
const TTL_S: i64 = 7 * 24 * 3600;

pub struct Markers<'a> {
    pub session: &'a Session,
    pub client: &'a Client,
    pub options: &'a Options,
}

impl Markers<'_> {
    fn id(&self, urls: &[String]) -> i64 {
        let digest = Sha256::digest(format!("member replace {} {}", self.options.target, urls.join(",")));
        i64::from_be_bytes(digest[..8].try_into().expect("a digest has 32 bytes")) & i64::MAX
    }

    async fn exists(&self, urls: &[String]) -> Result<bool, Failure> {
        let request = pb::LeaseTimeToLiveRequest { id: self.id(urls), keys: false };
        let lease = self.client.call(&method::LEASE_TIME_TO_LIVE, self.session.call(), request).await;
        Ok(lease.map_err(exit::with(exit::ERROR))?.ttl > 0)
    }

    pub async fn read<'m>(&self, members: &'m [pb::Member]) -> Result<Earlier<'m>, Failure> {
        let urls = &self.options.urls;
        let mut earlier = Earlier {
            has_begun: self.exists(&[]).await?,
            had_same_urls: self.exists(urls).await?,
            mistake: None,
        };
        for learner in members.iter().filter(|member| member.is_learner && member.name.is_empty()) {
            if learner.peer_ur_ls != *urls && self.exists(&learner.peer_ur_ls).await? {
                earlier.mistake = Some(learner);
            }
        }
        Ok(earlier)
    }

    /// Failure is only a warning: a cluster with an alarm grants no leases, but its members must remain replaceable.
    pub async fn set(&self, earlier: Earlier<'_>) {
        for (exists, urls) in [(earlier.had_same_urls, &self.options.urls[..]), (earlier.has_begun, &[])] {
            let request = pb::LeaseGrantRequest { id: self.id(urls), ttl: TTL_S };
            if !exists
                && let Err(error) = self.client.call(&method::LEASE_GRANT, self.session.call(), request).await
            {
                complain!(
                    "Warning: cannot record the replacement ({error}); if it is interrupted, repeat it with --force"
                );
                return;
            }
        }
    }

    pub async fn clear(&self, earlier: Earlier<'_>) {
        let mistaken = earlier.mistake.map(|learner| &learner.peer_ur_ls[..]);
        for urls in mistaken.into_iter().chain([&[][..], &self.options.urls]) {
            let request = pb::LeaseRevokeRequest { id: self.id(urls) };
            let _expires_anyway = self.client.call(&method::LEASE_REVOKE, self.session.call(), request).await;
        }
    }
}
