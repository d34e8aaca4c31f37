//! Keeps a member that was restored from a backup from serving until its data agrees with a majority of the voters.
//!
//! A restore derives the IDs from the flags, and writes a log that ends in a snapshot of term 1. Raft therefore cannot
//! tell apart members that were restored from different backups. Nor does raft notice a running cluster with the same
//! IDs that was not restored. [`crate::identity::PriorRunCheck`] detects such a cluster before the member accepts any message from it.
//!
//! Once that check has passed, the member takes part in raft, because only applying the log shows a difference. It writes no
//! snapshot of its own meanwhile, so a restart repeats the comparison. If a majority differs, it exits, and keeps its data.
//!
//! A backup of the same cluster has equal hashes at old revisions, so an equal hash is not enough. A peer agrees if its
//! *current* hash is also this member's at that revision, and the revision is at least this member's after catching up.
//! Two backups can also differ only in leases or users, so a peer that reports its [`Counts`] must agree on those too.

use crate::{
    Context, Outputs, Response,
    hash_checks::peer_hashes::{self, RequestOptions},
    members,
    poll::Poll,
    status,
};
use call::peer::RequestError;
use member::{
    Fault, InternalRequester, Member,
    reader::{Pace, ReadJob},
};
use messages::process::{Counts, Status};
use mvcc::{HashJob, HashKv};
use std::collections::BTreeMap;
use units::{Index, MemberId, Term, Time};

/// Identifies the hash job and the linearizable read by which a restored member compares its data with its peers'.
const TOKEN: u64 = InternalRequester::RestoreCheck.token();

/// Election timeouts for which a peer may have a lower revision than this restored member, counted from when this member
/// caught up with the log. After that, the lower revision is taken as different data rather than as lag.
const LAG_TIMEOUTS: u64 = 5;
/// A restored member concludes that a peer has different data once this many consecutive comparisons with it show a difference.
const DIFFERENCES_MIN: u32 = 2;
/// A peer's lease count and auth state cannot be compared with this member's if this member's have changed since the peer
/// answered. The peer is then asked again, at most this many times.
const RECOUNTS_MAX: u32 = 3;
/// Maximum election timeouts between two requests for a peer's key hash. The pause grows over time, since each request
/// makes the peer read its whole database.
const PAUSE_TIMEOUTS_MAX: u64 = 30;
/// Election timeouts after which a restored member first logs that it is not serving, because no majority agrees with its data.
const FIRST_REPORT_TIMEOUTS: u64 = 15;
/// Election timeouts between two log lines that say why a restored member is not serving yet.
const REPORT_TIMEOUTS: u64 = 60;

/// A peer's hash at its current revision.
#[derive(Clone, Copy, Debug)]
struct Answer {
    hash: HashKv,
    /// The number of linearizable reads that this member had begun when the peer's hash arrived. A read with a higher
    /// number began later, and so covers everything that the peer had applied.
    reads_before: u64,
}

#[derive(Debug, Default)]
struct Peer {
    hash_request: Poll<()>,
    asked_at: Time,
    next_ask_at: Time,
    /// The number of hash requests that have timed out. Each lengthens the next timeout, because the peer may have far more data.
    timeouts: u64,
    unjudged: Option<Answer>,
    agrees: bool,
    /// The number of consecutive comparisons in which the peer's data differed.
    differences: u32,
    status_request: Poll<()>,
    /// The peer's latest status; `None` for Go etcd, which serves none.
    status: Option<Status>,
    recounts: u32,
}

impl Peer {
    /// Compares a peer's lease count and auth state with this member's (`own`), once their key hashes have matched. `own`
    /// has been unchanged since log index `own_index`.
    fn judge_counts(&mut self, own: Counts, own_index: Index) -> Verdict {
        match &self.status {
            Some(status) if status.index < own_index && self.recounts < RECOUNTS_MAX => {
                self.recounts += 1;
                Verdict::Incomparable
            }
            Some(status) if status.index >= own_index && status.counts != own => Verdict::Differs,
            _ => Verdict::Agrees,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Agrees,
    Differs,
    /// The peer's answer cannot be compared with the local data, so the peer must be asked again.
    Incomparable,
}

/// The time at which this restored member first caught up with the raft log, and its revision and compact revision then.
#[derive(Clone, Copy, Debug)]
struct CaughtUp {
    at: Time,
    revision: i64,
    compact_revision: i64,
}

/// The local member's key hashes, lease count and auth state, with which those of the peers are compared.
#[derive(Debug, Default)]
struct Local {
    hashes: Vec<HashKv>,
    is_hashing: bool,
    is_reading: bool,
    reads_begun: u64,
    /// The sequence number, as counted by `reads_begun`, of the last linearizable read that succeeded.
    read_confirmed: u64,
    counts: Counts,
    /// The log index since which this member's lease count and auth state (`counts`) are unchanged.
    counts_index: Index,
}

impl Local {
    /// Starts a job that hashes the local keys at `revision`, unless a job is running. Returns false if the revision
    /// cannot be hashed.
    fn hash(&mut self, revision: i64, cx: &mut Context<'_>) -> bool {
        let revision = if revision == cx.member.state().revision() { 0 } else { revision };
        if !self.is_hashing
            && let Ok(HashJob::Work(work)) = cx.member.state_mut().hash_kv(revision)
        {
            cx.jobs.reads.push(ReadJob::HashKv { tag: TOKEN, work, pace: Pace::Prompt });
            self.is_hashing = true;
        }
        self.is_hashing
    }

    fn read(&mut self, member: &mut Member) {
        if !self.is_reading {
            self.is_reading = true;
            self.reads_begun += 1;
            member.read(TOKEN);
        }
    }

    /// If the linearizable read that [`Local::read`] started has finished, takes its outcome out of the member's outputs.
    fn take_read(&mut self, jobs: &mut member::Outputs) {
        let Some(is_confirmed) = jobs.take_read(TOKEN) else { return };
        self.is_reading = false;
        if is_confirmed {
            self.read_confirmed = self.reads_begun;
        }
    }

    /// Compares a peer's key hash with this member's. Returns `None` if the result has to wait for a linearizable read,
    /// or for the local hash to be computed.
    fn judge(
        &mut self,
        answer: Answer,
        peer: &Peer,
        caught_up: CaughtUp,
        cx: &mut Context<'_>,
    ) -> Option<Verdict> {
        let HashKv { hash, hash_revision: revision, compact_revision, .. } = answer.hash;
        let mvcc = cx.member.state().mvcc();

        // Check whether the peer is behind the revisions that this member had when it caught up with the log. Use this
        // member's current revisions if they are lower, as they can be after a snapshot from the leader.
        if revision < caught_up.revision.min(mvcc.revision())
            || compact_revision < caught_up.compact_revision.min(mvcc.compact_revision())
        {
            let may_lag = peer.asked_at < caught_up.at + LAG_TIMEOUTS * cx.member.settings().election_ms;
            return Some(if may_lag { Verdict::Incomparable } else { Verdict::Differs });
        }

        // The peer has a higher revision or compact revision than this member, which may merely be lagging. A
        // linearizable read that begins after the peer's answer rules that out: if the peer is still ahead then, its data
        // differs.
        if revision > mvcc.revision() || compact_revision > mvcc.compact_revision() {
            if self.read_confirmed > answer.reads_before {
                return Some(Verdict::Differs);
            }
            self.read(cx.member);
            return None;
        }

        let is_settled = mvcc.compactions_queued() == 0
            && peer_hashes::has_compacted(peer.status.as_ref(), compact_revision);
        let is_comparable =
            |own: &&HashKv| (own.hash_revision, own.compact_revision) == (revision, compact_revision);
        match self.hashes.iter().find(is_comparable) {
            Some(own) if own.hash == hash => Some(Verdict::Agrees),
            Some(own) if own.depends_on_compaction && !is_settled => {
                // The local hash changes too as the compaction proceeds.
                self.hashes.clear();
                Some(Verdict::Incomparable)
            }
            Some(_) => Some(Verdict::Differs),
            None if compact_revision < mvcc.compact_revision() => Some(Verdict::Incomparable),
            None => {
                let is_hashing = self.hash(revision, cx);
                if is_hashing { None } else { Some(Verdict::Incomparable) }
            }
        }
    }
}

#[derive(Debug, Default)]
pub struct RestoreCheck {
    /// The other voters, by ID.
    peers: BTreeMap<MemberId, Peer>,
    local: Local,
    caught_up: Option<CaughtUp>,
    next_report_at: Time,
}

impl RestoreCheck {
    /// If the member was freshly restored from a backup, returns the check that compares its data with its peers'. Call
    /// this before the server loop first runs the member.
    pub fn start(member: &mut Member, now: Time) -> Option<RestoreCheck> {
        let index = member.applied_index();
        let is_restored = index > Index::ZERO && member.consensus().node().term_of(index) == Some(Term(1));
        if !is_restored {
            return None;
        }

        member.hold_disk_snapshots();
        let next_report_at = now + FIRST_REPORT_TIMEOUTS * member.settings().election_ms;
        Some(RestoreCheck { next_report_at, ..RestoreCheck::default() })
    }

    /// Call this in every iteration of the server loop, after entries were applied. Returns true once the member may serve.
    pub fn advance(&mut self, cx: &mut Context<'_>, out: &mut Outputs) -> Result<bool, Fault> {
        if cx.now >= self.next_report_at {
            self.next_report_at = cx.now + REPORT_TIMEOUTS * cx.member.settings().election_ms;
            self.report(cx.member);
        }

        self.local.take_read(cx.jobs);
        let counts = status::counts(cx.member);
        if counts != self.local.counts {
            self.local.counts = counts;
            self.local.counts_index = cx.member.state().consistent_index();
        }

        if self.caught_up.is_none() && cx.member.is_published() {
            let mvcc = cx.member.state().mvcc();
            self.caught_up = Some(CaughtUp {
                at: cx.now,
                revision: mvcc.revision(),
                compact_revision: mvcc.compact_revision(),
            });
            for peer in self.peers.values_mut() {
                peer.next_ask_at = Time::ZERO;
            }
        }

        self.ask_peers(cx, out);
        let Some(caught_up) = self.caught_up else {
            // This member has not caught up with the log yet. Hash its keys already, during the first election, so that
            // comparing them with the peers' does not delay the start of a correctly restored cluster.
            if self.local.hashes.is_empty() && !self.peers.is_empty() {
                self.local.hash(0, cx);
            }
            return Ok(false);
        };
        self.judge_answers(caught_up, cx);

        let own = cx.member.settings().member_id;
        let agrees = |id| id == own || self.peers.get(&id).is_some_and(|peer| peer.agrees);
        let agreeing = cx.member.state().members().voters().filter(|voter| agrees(voter.id)).count();
        if agreeing >= members::quorum(cx.member) {
            cx.member.release_disk_snapshots();
            return Ok(true);
        }

        if self.differing().len() >= members::quorum(cx.member) {
            return Err(Fault::RestoredBesideOthers { peers: members::names(self.differing(), cx.member) });
        }
        Ok(false)
    }

    pub fn on_response(&mut self, token: u64, response: &Response, cx: &Context<'_>) {
        let next_ask_at = self.next_attempt_at(cx);
        let reads_before = self.local.reads_begun;
        for peer in self.peers.values_mut() {
            if peer.status_request.take(token).is_some() {
                peer.status = status::parse(response);
            } else if peer.hash_request.take(token).is_some() {
                peer.next_ask_at = next_ask_at;
                peer.timeouts += u64::from(matches!(response, Err(RequestError::TimedOut)));
                peer.unjudged = peer_hashes::parse(response, 0).map(|hash| Answer { hash, reads_before });
            }
        }
    }

    pub fn on_own_hash(&mut self, hash: HashKv) {
        self.local.is_hashing = false;
        self.local.hashes.push(hash);
    }

    /// When to ask a peer for its hash again. The pause grows with the time since this member caught up with the log.
    fn next_attempt_at(&self, cx: &Context<'_>) -> Time {
        let waited_ms = self.caught_up.map_or(0, |caught_up| cx.now - caught_up.at);
        let election_ms = cx.member.settings().election_ms;
        cx.now + (waited_ms / 4).clamp(election_ms / 10, PAUSE_TIMEOUTS_MAX * election_ms)
    }

    fn ask_peers(&mut self, cx: &Context<'_>, out: &mut Outputs) {
        let members = cx.member.state().members();
        let own = cx.member.settings().member_id;
        self.peers.retain(|id, _| members.get(*id).is_some());

        for voter in members.voters().filter(|voter| voter.id != own) {
            let peer = self.peers.entry(voter.id).or_default();
            let is_idle = peer.hash_request.is_complete() && peer.unjudged.is_none();
            if !peer.agrees && is_idle && cx.now >= peer.next_ask_at {
                let timeout_ms = peer_hashes::timeout_ms(cx.member) * (1 + peer.timeouts);
                let options = RequestOptions::prompt(timeout_ms);
                peer.hash_request.add((), peer_hashes::ask(&voter.peer_urls, 0, options, cx, out));
                peer.asked_at = cx.now;
                peer.status_request.clear();
                peer.status_request.ask_status((), &voter.peer_urls, timeout_ms, cx, out);
            }
        }
    }

    fn judge_answers(&mut self, caught_up: CaughtUp, cx: &mut Context<'_>) {
        let mut has_judged = false;
        for peer in self.peers.values_mut() {
            if !peer.status_request.is_complete() {
                continue;
            }
            let Some(answer) = peer.unjudged else { continue };
            let Some(verdict) = self.local.judge(answer, peer, caught_up, cx) else { continue };

            // The peer's lease count and auth state can be compared with this member's only once this member has applied
            // as many entries as the peer had when it reported them.
            let is_behind = |status: &Status| cx.member.state().consistent_index() < status.index;
            if verdict == Verdict::Agrees && peer.status.as_ref().is_some_and(is_behind) {
                continue;
            }

            let verdict = match verdict {
                Verdict::Agrees => peer.judge_counts(self.local.counts, self.local.counts_index),
                other => other,
            };

            peer.unjudged = None;
            peer.agrees = verdict == Verdict::Agrees;
            has_judged = true;
            peer.differences = match verdict {
                Verdict::Agrees => 0,
                Verdict::Differs => peer.differences + 1,
                Verdict::Incomparable => peer.differences,
            };
            if verdict == Verdict::Differs {
                // Discard the cached local hashes before this peer is compared again, because a snapshot from the leader
                // may have replaced the local keys.
                self.local.hashes.clear();
            }
        }

        if has_judged && self.peers.values().all(|peer| peer.unjudged.is_none()) {
            self.local.hashes.retain(|own| own.hash_revision == cx.member.state().revision());
        }
    }

    fn differing(&self) -> Vec<MemberId> {
        self.peers.iter().filter(|(_, peer)| peer.differences >= DIFFERENCES_MIN).map(|(id, _)| *id).collect()
    }

    fn report(&self, member: &Member) {
        let differing = self.differing();
        let is_unknown = |id: &MemberId| !differing.contains(id) && !self.peers[id].agrees;
        let unknown = members::names(self.peers.keys().copied().filter(is_unknown), member);
        let action = match differing.is_empty() {
            true => "start the other members, and check that this member reaches their peer URLs",
            false => {
                "start any stopped members; if that does not help, stop all members, and restore each of them from the \
                 same file with `etcdutl snapshot restore`"
            }
        };

        log::error!(
            revision = member.state().revision(), "differing-peers" = members::names(differing, member),
            "peers-without-answer" = unknown, action,
            see = "docs/split-brain.md#a-restored-member-exits";
            "not serving: this member was restored from a backup, and no majority of the voters has the same data"
        );
    }
}
