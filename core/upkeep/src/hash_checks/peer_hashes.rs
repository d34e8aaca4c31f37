//! Asks peers for the hash of their keys, with the request that Go etcd answers too.
//!
//! Two hashes are comparable only at equal revision and compact revision.

use crate::{Context, Outputs, Response, members::quorum, status};
use call::peer::HashKvResponse;
use member::Member;
use messages::process::Status;
use mvcc::HashKv;
use std::{
    collections::BTreeMap,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
};
use units::MemberId;

/// A peer is assumed to hash at least this many bytes of its database per millisecond, also on a slow and busy disk.
const HASHED_BYTES_PER_MS_MIN: u64 = 10_000;

/// The time that a peer with a database like this member's may take for a hash.
pub fn timeout_ms(member: &Member) -> u64 {
    timeout_for_ms(member.state().read_tx().size(), member)
}

/// The time that a peer may take for the hash of a database of this size.
pub fn timeout_for_ms(database_bytes: u64, member: &Member) -> u64 {
    member.settings().request_timeout_ms + database_bytes / HASHED_BYTES_PER_MS_MIN
}

/// How long a request for a hash waits, and whether the peer may pause between the slices of its work.
#[derive(Clone, Copy, Debug)]
pub struct RequestOptions {
    timeout_ms: u64,
    rests: bool,
}

impl RequestOptions {
    pub fn prompt(timeout_ms: u64) -> RequestOptions {
        RequestOptions { timeout_ms, rests: false }
    }

    pub fn resting(member: &Member) -> RequestOptions {
        RequestOptions { timeout_ms: timeout_ms(member) + slowest_hash_ms(member), rests: true }
    }
}

/// The longest time that the slices of a hash of this member's database are assumed to take.
pub fn slowest_hash_ms(member: &Member) -> u64 {
    member.state().read_tx().size() / HASHED_BYTES_PER_MS_MIN
}

/// Asks for the hash at `revision`, or at the peer's current revision if that is 0. Returns the request's token.
pub fn ask(
    urls: &[String],
    revision: i64,
    options: RequestOptions,
    cx: &Context<'_>,
    out: &mut Outputs,
) -> u64 {
    let RequestOptions { timeout_ms, rests } = options;
    let body = format!(r#"{{"revision":{revision},"rests":{rests}}}"#);
    status::get_with_body(urls, "/members/hashkv", body, timeout_ms, cx, out)
}

/// Decodes the response to [`ask`] with this revision. etcd before 3.6 does not state the revision that it has hashed.
pub fn parse(response: &Response, revision: i64) -> Option<HashKv> {
    let HashKvResponse { header, hash, compact_revision, hash_revision } = status::parse(response)?;
    let hash_revision =
        [hash_revision, revision, header.revision].into_iter().find(|revision| *revision != 0)?;
    Some(HashKv { hash, hash_revision, compact_revision, current_revision: header.revision })
}

/// Returns the hash that occurs at least `quorum` times.
pub fn majority(hashes: &[u32], quorum: usize) -> Option<u32> {
    hashes.iter().copied().find(|hash| hashes.iter().filter(|other| *other == hash).count() >= quorum)
}

/// The requests to several peers for their hashes at one revision.
#[derive(Debug, Default)]
pub struct HashRequests {
    revision: i64,
    /// The peers that have not responded, by the token of their request.
    pending: BTreeMap<u64, MemberId>,
}

impl HashRequests {
    /// Asks the members with these IDs and peer URLs.
    pub fn send<'a>(
        peers: impl Iterator<Item = (MemberId, &'a [String])>,
        revision: i64,
        options: RequestOptions,
        cx: &Context<'_>,
        out: &mut Outputs,
    ) -> HashRequests {
        let pending = peers.map(|(id, urls)| (ask(urls, revision, options, cx, out), id)).collect();
        HashRequests { revision, pending }
    }

    /// If the response belongs to one of these requests, returns the peer's ID and the hash, if it has sent one.
    pub fn on_response(&mut self, token: u64, response: &Response) -> Option<(MemberId, Option<HashKv>)> {
        let peer = self.pending.remove(&token)?;
        Some((peer, parse(response, self.revision)))
    }

    pub fn is_complete(&self) -> bool {
        self.pending.is_empty()
    }
}

/// The comparable hashes of several peers at one revision.
#[derive(Debug)]
pub struct HashPoll {
    pub revision: i64,
    pub compact_revision: i64,
    requests: HashRequests,
    /// The comparable hashes, by member ID.
    pub hashes: BTreeMap<MemberId, u32>,
    /// True if a peer has responded without a comparable hash.
    pub has_gaps: bool,
}

impl HashPoll {
    /// Asks the members with these IDs and peer URLs.
    pub fn start<'a>(
        peers: impl Iterator<Item = (MemberId, &'a [String])>,
        revision: i64,
        compact_revision: i64,
        options: RequestOptions,
        cx: &Context<'_>,
        out: &mut Outputs,
    ) -> HashPoll {
        // For the revision of a compaction, a member would return that compaction's own hash, which has the previous
        // compact revision.
        let asked_revision = if revision == compact_revision { 0 } else { revision };
        let requests = HashRequests::send(peers, asked_revision, options, cx, out);
        HashPoll { revision, compact_revision, requests, hashes: BTreeMap::new(), has_gaps: false }
    }

    /// The revision that the requests name; 0 stands for the current one.
    pub fn asked_revision(&self) -> i64 {
        self.requests.revision
    }

    pub fn on_response(&mut self, token: u64, response: &Response) {
        let Some((peer, hash)) = self.requests.on_response(token, response) else { return };
        match hash {
            Some(hash)
                if (hash.hash_revision, hash.compact_revision) == (self.revision, self.compact_revision) =>
            {
                self.hashes.insert(peer, hash.hash);
            }
            _ => self.has_gaps |= response.is_ok(),
        }
    }

    pub fn is_complete(&self) -> bool {
        self.requests.is_complete()
    }

    /// Changes the hash of a peer that had applied the same entries as `reference`, but with another result. The hashes
    /// alone do not show that: they cover only keys, only up to the lower revision, and are not comparable at all if
    /// the compact revisions differ. `hash` is that of `reference`.
    pub fn mix_in(&mut self, statuses: &BTreeMap<MemberId, Status>, reference: &Status, hash: u32) {
        for (id, peer) in
            statuses.iter().filter(|(_, peer)| peer.index == reference.index && !peer.is_repairing)
        {
            let digest = |status: &Status| {
                let compact_revision = peer.compact_revision.and(status.compact_revision);
                let facts = (status.revision, compact_revision, status.counts);
                BuildHasherDefault::<DefaultHasher>::new().hash_one(facts) as u32
            };
            let difference = digest(peer) ^ digest(reference);

            // An earlier build does not say whether it is under repair, with an empty scratch database.
            if difference != 0 && (peer.compact_revision.is_some() || self.hashes.contains_key(id)) {
                *self.hashes.entry(*id).or_insert(hash) ^= difference;
            }
        }
    }

    /// Returns the hash that a majority of all voters has reported.
    pub fn majority_hash(&self, member: &Member) -> Option<u32> {
        let voters = member.state().members().voters();
        let hashes: Vec<u32> = voters.filter_map(|voter| self.hashes.get(&voter.id).copied()).collect();
        majority(&hashes, quorum(member))
    }
}
