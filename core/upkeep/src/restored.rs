//! Keeps a member that was restored from a backup from serving until its data agrees with a majority of the voters.
//!
//! A restore gives a member the IDs of its flags and a log that ends in a snapshot of term 1. Raft therefore cannot tell
//! members that were restored from different backups apart. Nor does it notice a cluster with those IDs that was not restored;
//! [`PriorRunCheck`] does, before the member takes anything from it.
//!
//! After that the member takes part in raft, because only applying the log shows a difference. It logs no snapshot of its
//! own, so a restart repeats the check. If a majority differs, it exits, and keeps its data.
//!
//! A backup of the same cluster has equal hashes at old revisions, so an equal hash is not enough. A peer agrees if its
//! *current* hash is also this member's at that revision, and the revision is at least this member's after catching up.
//! Two backups can also differ only in leases or users, so a peer that reports its [`Counts`] must agree on those too.

use crate::{
    Context, Outputs, Response,
    hash_checks::peer_hashes::{self, RequestOptions},
    identity::PriorRunCheck,
    members, status,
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

/// Identifies the reader job that computes this member's hash, and its linearizable read.
const TOKEN: u64 = InternalRequester::RestoreCheck.token();

/// Election timeouts for which a peer may lag behind this member. After that, its lower revision is a difference.
const LAG_TIMEOUTS: u64 = 5;
/// Differences in a row after which a peer counts as different.
const DIFFERENCES_MIN: u32 = 2;
/// Maximum repetitions of a request because leases or users have changed since the peer's answer.
const RECOUNTS_MAX: u32 = 3;
/// Maximum election timeouts between two requests to a peer, which reads its whole database for each.
const PAUSE_TIMEOUTS_MAX: u64 = 30;
/// Election timeouts from the start to the first log line about the wait.
const FIRST_REPORT_TIMEOUTS: u64 = 15;
/// Election timeouts between two log lines about the wait.
const REPORT_TIMEOUTS: u64 = 60;

/// A peer's hash at its current revision.
#[derive(Clone, Copy, Debug)]
struct Answer {
    hash: HashKv,
    /// The number of linearizable reads that had begun when it arrived.
    reads_before: u64,
}

#[derive(Debug, Default)]
struct Peer {
    token: Option<u64>,
    asked_at: Time,
    next_ask_at: Time,
    /// Requests that have timed out. Each adds to the time for the next, because the peer may have far more data.
    timeouts: u64,
    unjudged: Option<Answer>,
    agrees: bool,
    /// The number of differences in a row.
    differences: u32,
    status_token: Option<u64>,
    /// Go etcd and earlier builds have none.
    status: Option<Status>,
    recounts: u32,
}

impl Peer {
    /// Judges a peer whose keys agree. This member has had the `own` counts from `own_index` on.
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
    /// The peer must be asked again.
    Incomparable,
}

/// This member's position when it had caught up with the log.
#[derive(Clone, Copy, Debug)]
struct CaughtUp {
    at: Time,
    revision: i64,
    compact_revision: i64,
}

/// This member's side of the comparisons.
#[derive(Debug, Default)]
struct Local {
    hashes: Vec<HashKv>,
    is_hashing: bool,
    is_reading: bool,
    reads_begun: u64,
    /// The number of the last linearizable read that was confirmed.
    read_confirmed: u64,
    counts: Counts,
    /// The index since which `counts` are unchanged.
    counts_index: Index,
}

impl Local {
    /// Starts hashing unless a job runs. Returns false if the rows of this revision cannot be hashed.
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

    /// Removes the outcome of the read from the member's outputs.
    fn take_read(&mut self, jobs: &mut member::Outputs) {
        let take = |tokens: &mut Vec<u64>| tokens.extract_if(.., |token| *token == TOKEN).count() > 0;
        if take(&mut jobs.readable) {
            self.is_reading = false;
            self.read_confirmed = self.reads_begun;
        }
        if take(&mut jobs.cut_off) {
            self.is_reading = false;
        }
    }

    /// Returns `None` while the verdict waits for a read or a hash of this member.
    fn judge(
        &mut self,
        answer: Answer,
        asked_at: Time,
        caught_up: CaughtUp,
        cx: &mut Context<'_>,
    ) -> Option<Verdict> {
        let HashKv { hash, hash_revision: revision, compact_revision, .. } = answer.hash;
        let mvcc = cx.member.state().mvcc();

        // A snapshot from the leader can lower this member's revisions.
        if revision < caught_up.revision.min(mvcc.revision())
            || compact_revision < caught_up.compact_revision.min(mvcc.compact_revision())
        {
            let may_lag = asked_at < caught_up.at + LAG_TIMEOUTS * cx.member.settings().election_ms;
            return Some(if may_lag { Verdict::Incomparable } else { Verdict::Differs });
        }

        // The peer is ahead. After a linearizable read that began later than its answer, lag no longer explains that.
        if revision > mvcc.revision() || compact_revision > mvcc.compact_revision() {
            if self.read_confirmed > answer.reads_before {
                return Some(Verdict::Differs);
            }
            self.read(cx.member);
            return None;
        }

        let is_comparable =
            |own: &&HashKv| (own.hash_revision, own.compact_revision) == (revision, compact_revision);
        match self.hashes.iter().find(is_comparable) {
            Some(own) if own.hash == hash => Some(Verdict::Agrees),
            // If no key is left, a hash includes the rows that a running compaction has yet to delete.
            Some(_) if mvcc.compactions_queued() > 0 => Some(Verdict::Incomparable),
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
    prior_run: PriorRunCheck,
    next_report_at: Time,
}

impl RestoreCheck {
    /// Returns a check if the member is freshly restored. Call this before the member's first turn.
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

    /// Returns false if raft must get no message from this peer.
    pub fn accepts_from(&self, id: MemberId, member: &Member) -> bool {
        !member.is_as_restored() || self.prior_run.accepts_from(id, member)
    }

    /// Call this in every turn, after entries were applied. Returns true once the member may serve.
    pub fn advance(&mut self, cx: &mut Context<'_>, out: &mut Outputs) -> Result<bool, Fault> {
        if cx.member.is_as_restored() {
            self.prior_run.advance(cx, out)?;
        }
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
            // All members hash during the election, so that a correct restore does not serve later for this check.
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
        self.prior_run.on_response(token, response, cx.member);
        if let Some(peer) = self.peers.values_mut().find(|peer| peer.status_token == Some(token)) {
            peer.status_token = None;
            peer.status = status::parse(response);
        }

        let next_ask_at = self.next_attempt_at(cx);
        let reads_before = self.local.reads_begun;
        let Some(peer) = self.peers.values_mut().find(|peer| peer.token == Some(token)) else { return };
        peer.token = None;
        peer.next_ask_at = next_ask_at;
        peer.timeouts += u64::from(matches!(response, Err(RequestError::TimedOut)));
        peer.unjudged = peer_hashes::parse(response, 0).map(|hash| Answer { hash, reads_before });
    }

    pub fn on_own_hash(&mut self, hash: HashKv) {
        self.local.is_hashing = false;
        self.local.hashes.push(hash);
    }

    /// The pauses between attempts grow with the time since the member has caught up.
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
            let is_idle = peer.token.is_none() && peer.unjudged.is_none();
            if !peer.agrees && is_idle && cx.now >= peer.next_ask_at {
                let timeout_ms = peer_hashes::timeout_ms(cx.member) * (1 + peer.timeouts);
                peer.token =
                    Some(peer_hashes::ask(&voter.peer_urls, 0, RequestOptions::prompt(timeout_ms), cx, out));
                peer.asked_at = cx.now;
                peer.status_token =
                    Some(status::get(&voter.peer_urls, messages::process::PATH, timeout_ms, cx, out));
            }
        }
    }

    fn judge_answers(&mut self, caught_up: CaughtUp, cx: &mut Context<'_>) {
        let mut has_judged = false;
        for peer in self.peers.values_mut() {
            if peer.status_token.is_some() {
                continue;
            }
            let Some(answer) = peer.unjudged else { continue };
            let Some(verdict) = self.local.judge(answer, peer.asked_at, caught_up, cx) else { continue };

            // The counts are comparable only once this member has applied as much as the peer had.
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
                // The next verdict needs evidence of its own. A snapshot from the leader may have replaced the keys.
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
            "peers-without-answer" = unknown, action, see = "docs/errors.md";
            "not serving: this member was restored from a backup, and no majority of the voters has the same data"
        );
    }
}
