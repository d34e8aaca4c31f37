//! Asks peers for the hash of their keys with `GET /members/hashkv`, which Go etcd serves too.
//!
//! Two hashes are comparable only at equal revision and compact revision. If no key exists at that revision, different
//! hashes also prove nothing unless both members are known to have finished that compaction ([`has_compacted`]).

use crate::{Context, Outputs, Response, members::quorum, poll::Poll, status};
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

/// The timeout of a hash request to a peer whose database is as large as this member's.
pub fn timeout_ms(member: &Member) -> u64 {
    timeout_for_ms(member.state().read_tx().size(), member)
}

/// The timeout of a hash request to a peer whose database has `database_bytes`.
pub fn timeout_for_ms(database_bytes: u64, member: &Member) -> u64 {
    member.settings().request_timeout_ms + database_bytes / HASHED_BYTES_PER_MS_MIN
}

/// The timeout of a hash request, and whether the peer may pause while it hashes, to limit the load.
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

/// The longest time that hashing this member's database is assumed to take, excluding pauses.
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

/// Decodes a peer's response to a request for its hash at `revision` ([`ask`]). etcd before 3.6 does not state the
/// revision that it has hashed, so the requested one is assumed.
pub fn parse(response: &Response, revision: i64) -> Option<HashKv> {
    let HashKvResponse { header, hash, compact_revision, hash_revision } = status::parse(response)?;
    let hash_revision =
        [hash_revision, revision, header.revision].into_iter().find(|revision| *revision != 0)?;
    Some(HashKv {
        hash,
        hash_revision,
        compact_revision,
        current_revision: header.revision,
        depends_on_compaction: false,
    })
}

/// True if a member's status shows that it has deleted all rows of the compaction at `compact_revision`. Without a
/// status that is unknown: Go etcd serves none.
pub fn has_compacted(status: Option<&Status>, compact_revision: i64) -> bool {
    status.is_some_and(|status| status.compact_revision == compact_revision && !status.is_compacting)
}

/// Returns the hash that occurs at least `quorum` times.
pub fn majority(hashes: &[u32], quorum: usize) -> Option<u32> {
    hashes.iter().copied().find(|hash| hashes.iter().filter(|other| *other == hash).count() >= quorum)
}

/// The requests to several peers for their hashes at one revision.
#[derive(Debug, Default)]
pub struct HashRequests {
    revision: i64,
    /// The peers that have not responded.
    pending: Poll<MemberId>,
}

impl HashRequests {
    /// Sends a request for the hash at `revision` to each peer, given as its ID and its peer URLs.
    pub fn send<'a>(
        peers: impl Iterator<Item = (MemberId, &'a [String])>,
        revision: i64,
        options: RequestOptions,
        cx: &Context<'_>,
        out: &mut Outputs,
    ) -> HashRequests {
        let mut pending = Poll::default();
        for (id, urls) in peers {
            pending.add(id, ask(urls, revision, options, cx, out));
        }
        HashRequests { revision, pending }
    }

    /// If the response belongs to one of these requests, returns the peer's ID and the hash, if it has sent one.
    pub fn on_response(&mut self, token: u64, response: &Response) -> Option<(MemberId, Option<HashKv>)> {
        let peer = self.pending.take(token)?;
        Some((peer, parse(response, self.revision)))
    }

    pub fn is_complete(&self) -> bool {
        self.pending.is_complete()
    }
}

/// Collects the key hashes of several peers. It keeps only those taken at this `revision` and `compact_revision`, because
/// others cannot be compared.
#[derive(Debug)]
pub struct HashPoll {
    pub revision: i64,
    pub compact_revision: i64,
    requests: HashRequests,
    /// The hashes that peers have reported for the expected revision and compact revision, by member ID.
    pub hashes: BTreeMap<MemberId, u32>,
    /// True if a peer has responded, but with no hash, or with one for another revision or compact revision.
    pub has_gaps: bool,
}

impl HashPoll {
    /// Asks each peer, given as its ID and its peer URLs, for its hash at `revision`.
    pub fn start<'a>(
        peers: impl Iterator<Item = (MemberId, &'a [String])>,
        revision: i64,
        compact_revision: i64,
        options: RequestOptions,
        cx: &Context<'_>,
        out: &mut Outputs,
    ) -> HashPoll {
        // If asked for exactly its compact revision, a member returns the hash that it stored during that compaction.
        // That hash is based on the previous compact revision, and so cannot be compared. Ask for the current revision
        // (0) instead.
        let asked_revision = if revision == compact_revision { 0 } else { revision };
        let requests = HashRequests::send(peers, asked_revision, options, cx, out);
        HashPoll { revision, compact_revision, requests, hashes: BTreeMap::new(), has_gaps: false }
    }

    /// The revision that the hash requests ask for; 0 stands for each peer's current revision.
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

    /// Drops each hash that differs from `hash`, which is that of the member `reference`, unless both members have finished
    /// the last compaction. Call this if the hashes depend on it ([`HashKv::depends_on_compaction`]).
    pub fn drop_unsettled(
        &mut self,
        statuses: &BTreeMap<MemberId, Status>,
        reference: MemberId,
        hash: Option<u32>,
    ) {
        let is_settled = |id| has_compacted(statuses.get(&id), self.compact_revision);
        let count = self.hashes.len();
        self.hashes.retain(|id, other| Some(*other) == hash || is_settled(reference) && is_settled(*id));
        self.has_gaps |= self.hashes.len() < count;
    }

    /// Makes a peer's hash differ if its status proves that its data differs from that of the member `reference`. That is
    /// the case if both have the same applied index, but another revision, compact revision, lease count or auth state.
    /// `hash` is the key hash of `reference`.
    ///
    /// The key hashes alone would miss such a peer: they cover only keys, only up to the lower revision, and are not
    /// comparable at all if the compact revisions differ.
    pub fn mix_in(&mut self, statuses: &BTreeMap<MemberId, Status>, reference: &Status, hash: u32) {
        for (id, peer) in
            statuses.iter().filter(|(_, peer)| peer.index == reference.index && !peer.is_repairing)
        {
            let digest = |status: &Status| {
                let facts = (status.revision, status.compact_revision, status.counts);
                BuildHasherDefault::<DefaultHasher>::new().hash_one(facts) as u32
            };
            let difference = digest(peer) ^ digest(reference);
            if difference != 0 {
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
