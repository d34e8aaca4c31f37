//! Compares the hash of this member's keys with its peers' at a regular interval.
//!
//! Every member runs its own comparisons (*rounds*) and judges only itself, so the check also works under a Go leader.
//! A round first asks the peers for their status, and then for their hashes at a revision that a majority has reached.
//!
//! A mismatch counts only if the next round, which follows soon, shows it too. If a majority agrees on another hash,
//! the member is *outvoted* until a majority has the same hash as the member. Nothing is repaired automatically,
//! because the majority may be the one that is wrong. No CORRUPT alarm is raised, so writes continue.

use super::peer_hashes::{self, HashPoll, RequestOptions};
use crate::{
    Context, Event, Outputs, Response, members,
    poll::Poll,
    status::{self, Process},
};
use member::{
    InternalRequester, Member,
    reader::{Pace, ReadJob},
};
use messages::process::Status;
use mvcc::{HashJob, HashKv};
use seeded::Rng;
use std::collections::{BTreeMap, BTreeSet};
use units::{MemberId, Time};

/// Identifies the reader job that computes this member's hash.
const TAG: u64 = InternalRequester::SelfCheck.token();

/// Election timeouts before this member repeats an inconclusive comparison of its key hash with its peers'. A lagging
/// peer usually catches up in that time.
const RETRY_TIMEOUTS: u64 = 2;
/// Maximum retries of an inconclusive hash comparison. Each makes all members read their whole database.
const RETRIES_MAX: u32 = 3;
/// While this member's key hash differs from a peer's, the interval between hash comparisons is divided by this number,
/// so that the alert ends soon after a repair. After a snapshot is installed, the next comparison is also due within this
/// shorter interval.
const ROUNDS_PER_INTERVAL_AFTER_MISMATCH: u64 = 12;
/// The maximum share of its time that a member may spend hashing its keys, for its own periodic hash comparisons and for
/// those of its peers. With a large database, this limit lengthens the interval between comparisons.
const BUSY_PERCENT_MAX: u64 = 2;

#[derive(Debug)]
struct Round {
    /// This member's status when it began this comparison of its key hash with its peers'.
    own: Status,
    /// The peers whose status is awaited.
    pending: Poll<MemberId>,
    /// The members' statuses by ID, this member's included. Go members serve no status, and are missing.
    statuses: BTreeMap<MemberId, Status>,
    /// The number of raft snapshots that this member had installed when it began to compare hashes. If it installs
    /// another meanwhile, the result is discarded, because the database has been replaced.
    snapshots_installed: u64,
    poll: Option<HashPoll>,
    hashing_since: Time,
    own_hash: Option<HashKv>,
}

impl Round {
    fn start(process: &Process, cx: &Context<'_>, out: &mut Outputs) -> Round {
        let own = status::describe(process, cx);
        let timeout_ms = cx.member.settings().election_ms;
        let mut pending = Poll::default();
        for peer in members::peers(cx.member) {
            pending.ask_status(peer.id, &peer.peer_urls, timeout_ms, cx, out);
        }

        let statuses = [(own.member_id, own.clone())].into();
        let snapshots_installed = cx.member.snapshots_installed();
        Round {
            own,
            pending,
            statuses,
            snapshots_installed,
            poll: None,
            hashing_since: Time::ZERO,
            own_hash: None,
        }
    }

    fn on_status(&mut self, peer: MemberId, response: &Response) {
        let is_peer = |status: &Status| (status.cluster_id, status.member_id) == (self.own.cluster_id, peer);
        self.statuses.extend(status::parse(response).filter(is_peer).map(|status| (peer, status)));
    }

    /// Chooses the revision at which all members hash their keys: one that this member and a majority have reached. A
    /// peer that has sent no status is assumed to have reached this member's revision, since it has had a heartbeat
    /// interval to do so.
    fn revision(&self, member: &Member) -> i64 {
        let state = member.state();
        let reached = |id| self.statuses.get(&id).unwrap_or(&self.own).revision;
        let mut revisions: Vec<i64> = state.members().voters().map(|voter| reached(voter.id)).collect();
        revisions.sort_unstable_by(|a, b| b.cmp(a));
        let common =
            revisions.get(members::quorum(member) - 1).map(|revision| self.own.revision.min(*revision));

        let can_hash =
            |revision: &i64| *revision > state.mvcc().compact_revision() && *revision <= state.revision();
        common.filter(can_hash).unwrap_or(state.revision())
    }

    /// Starts to hash this member's keys, and asks the peers for their hashes at the same revision. Returns false if this
    /// member cannot compute a fresh hash at that revision. That includes the case in which the store returns the hash
    /// that it saved during a compaction, as it does after a compaction at revision 0 (in Go etcd too).
    fn start_hashing(&mut self, cx: &mut Context<'_>, out: &mut Outputs) -> bool {
        let revision = self.revision(cx.member);
        let compact_revision = cx.member.state().mvcc().compact_revision();
        let peers = members::peers(cx.member).map(|peer| (peer.id, &peer.peer_urls[..]));
        let poll =
            HashPoll::start(peers, revision, compact_revision, RequestOptions::resting(cx.member), cx, out);

        let Ok(HashJob::Work(work)) = cx.member.state_mut().hash_kv(poll.asked_revision()) else {
            return false;
        };
        cx.jobs.reads.push(ReadJob::HashKv { tag: TAG, work, pace: Pace::Resting });
        self.hashing_since = cx.now;
        self.poll = Some(poll);
        true
    }
}

#[derive(Debug)]
pub struct SelfCheck {
    interval_ms: u64,
    /// `None` until the first tick.
    next_round_at: Option<Time>,
    round: Option<Round>,
    retries: u32,
    /// The time that this member has spent hashing its keys for the current hash comparison and its retries. The pauses
    /// that a hash job makes to limit its load are not counted.
    busy_ms: u64,
    /// The peers whose key hash differed from this member's the last time that the two could be compared.
    suspects: BTreeSet<MemberId>,
    /// The peers whose hash differed from this member's in two consecutive comparisons. A subset of `suspects`.
    differing: BTreeSet<MemberId>,
    /// True if, when key hashes were last compared, a majority of the voters shared a hash that differs from this member's.
    was_minority: bool,
    is_outvoted: bool,
    /// The number of snapshots that the member had installed at the last tick.
    snapshots_installed: u64,
}

impl SelfCheck {
    /// `is_outvoted` is true if this member's data was known to differ from the majority's before this process started.
    /// The first hash comparison then runs at once.
    pub fn new(interval_ms: u64, is_outvoted: bool) -> SelfCheck {
        SelfCheck {
            interval_ms,
            next_round_at: is_outvoted.then_some(Time::ZERO),
            round: None,
            retries: 0,
            busy_ms: 0,
            suspects: BTreeSet::new(),
            differing: BTreeSet::new(),
            was_minority: false,
            is_outvoted,
            snapshots_installed: 0,
        }
    }

    pub fn is_outvoted(&self) -> bool {
        self.is_outvoted
    }

    fn set_outvoted(&mut self, is_outvoted: bool, out: &mut Outputs) {
        if self.is_outvoted != is_outvoted {
            self.is_outvoted = is_outvoted;
            out.events.push(Event::Outvoted(is_outvoted));
        }
    }

    /// Schedules the next hash comparison for `at`, unless it is due earlier.
    pub fn compare_by(&mut self, at: Time) {
        self.next_round_at = Some(self.next_round_at.map_or(at, |planned_at| planned_at.min(at)));
    }

    pub fn tick(&mut self, process: &Process, cx: &mut Context<'_>, out: &mut Outputs) {
        // Randomize the time of the first hash comparison, so that members that start together do not all hash at the same time.
        let first_at = || cx.now + Rng::new(process.number).between(self.interval_ms / 2, self.interval_ms);
        let is_due = cx.now >= *self.next_round_at.get_or_insert_with(first_at);

        // If a raft snapshot has replaced the database, forget the results of earlier hash comparisons, which were about
        // the old one.
        let installed = cx.member.snapshots_installed();
        if self.snapshots_installed != installed {
            self.snapshots_installed = installed;
            self.was_minority = false;
            self.set_outvoted(false, out);
            self.compare_by(cx.now + self.interval_ms / ROUNDS_PER_INTERVAL_AFTER_MISMATCH);
        }

        // A cluster's only member has no peer to compare hashes with. It still runs a comparison if a mismatch with a
        // since removed peer is on record, because that clears the alert.
        let has_work = cx.member.state().members().len() > 1 || self.has_mismatch();
        match &mut self.round {
            None if is_due && has_work && cx.member.is_published() => {
                self.round = Some(Round::start(process, cx, out));
            }
            Some(round @ Round { poll: None, .. }) if round.pending.is_complete() => {
                let has_started = round.start_hashing(cx, out);
                if !has_started {
                    self.round = None;
                    self.plan_next_round(true, cx);
                }
            }
            Some(Round { own_hash: Some(own_hash), poll, .. }) => {
                if let Some(poll) = poll.take_if(|poll| poll.is_complete()) {
                    let own_hash = *own_hash;
                    let round = self.round.take().expect("matched above");
                    self.conclude(&round, poll, own_hash, cx, out);
                }
            }
            _ => {}
        }
    }

    fn has_mismatch(&self) -> bool {
        self.is_outvoted || !self.suspects.is_empty()
    }

    pub fn on_response(&mut self, token: u64, response: &Response) {
        let Some(round) = &mut self.round else { return };
        if let Some(peer) = round.pending.take(token) {
            round.on_status(peer, response);
        } else if let Some(poll) = &mut round.poll {
            poll.on_response(token, response);
        }
    }

    pub fn on_own_hash(&mut self, hash: HashKv, cx: &Context<'_>) {
        if let Some(round) = &mut self.round {
            round.own_hash = Some(hash);
            // Count half of the elapsed time as work, because the hash job pauses for the other half. Cap that time: the
            // next hash comparison is delayed in proportion to it, and a stall of the process must not cause a long
            // delay.
            self.busy_ms += ((cx.now - round.hashing_since) / 2).min(peer_hashes::slowest_hash_ms(cx.member));
        }
    }

    fn conclude(
        &mut self,
        round: &Round,
        mut poll: HashPoll,
        own: HashKv,
        cx: &Context<'_>,
        out: &mut Outputs,
    ) {
        if round.snapshots_installed != cx.member.snapshots_installed()
            || cx.member.installing_index().is_some()
        {
            self.plan_next_round(true, cx);
            return;
        }

        let own_hash = own.hash;
        if own.depends_on_compaction {
            poll.drop_unsettled(&round.statuses, round.own.member_id, Some(own_hash));
        }
        poll.mix_in(&round.statuses, &round.own, own_hash);
        self.record(&poll, own_hash, cx.member);

        let compared = poll.hashes.len();
        poll.hashes.insert(round.own.member_id, own_hash);
        let majority = poll.majority_hash(cx.member);
        let is_undecided = majority.is_none() && !self.differing.is_empty();
        out.events.push(Event::HashesCompared { compared, differing: self.differing.len(), is_undecided });

        let is_minority = majority.is_some_and(|hash| hash != own_hash);
        let is_confirmed = is_minority && self.was_minority;
        let needs_confirmation = is_minority && !self.was_minority;
        let stays_outvoted = self.is_outvoted && majority != Some(own_hash);
        self.was_minority = is_minority;
        self.set_outvoted(is_confirmed || stays_outvoted, out);
        self.plan_next_round(poll.has_gaps || needs_confirmation, cx);

        let differing = poll.hashes.keys().copied().filter(|id| self.differing.contains(id));
        let peers = members::names(differing, cx.member);
        if !peers.is_empty() {
            log::error!(
                peers, revision = poll.revision, "compact-revision" = poll.compact_revision, hash = own_hash,
                action = "every member keeps its data; `quorate doctor --compare` shows which keys differ, and how to keep \
                          either copy of the data",
                see = "docs/split-brain.md#the-members-data-differs"; "this member's keys differ from a peer's"
            );
        }
    }

    fn record(&mut self, poll: &HashPoll, own_hash: u32, member: &Member) {
        for (&peer, &hash) in &poll.hashes {
            if hash == own_hash {
                self.suspects.remove(&peer);
            } else if !self.suspects.insert(peer) {
                self.differing.insert(peer);
            }
        }

        self.suspects.retain(|peer| member.state().members().get(*peer).is_some());
        self.differing.retain(|peer| self.suspects.contains(peer));
    }

    fn plan_next_round(&mut self, is_inconclusive: bool, cx: &Context<'_>) {
        let repeats = (is_inconclusive || self.suspects != self.differing) && self.retries < RETRIES_MAX;
        self.retries = if repeats { self.retries + 1 } else { 0 };

        let retry_ms = RETRY_TIMEOUTS * cx.member.settings().election_ms;
        let pause_ms = match repeats {
            true => retry_ms,
            false if !self.has_mismatch() => self.interval_ms,
            false => retry_ms.max(self.interval_ms / ROUNDS_PER_INTERVAL_AFTER_MISMATCH),
        };

        // Delay the next hash comparison enough to limit the share of time spent hashing. This member hashes its keys
        // whenever any member compares hashes, so multiply its own hashing time by the number of members.
        let own_busy_ms = if repeats { 0 } else { std::mem::take(&mut self.busy_ms) };
        let busy_ms = own_busy_ms * cx.member.state().members().len() as u64;
        self.next_round_at =
            Some(cx.now + pause_ms.min(self.interval_ms).max(busy_ms * 100 / BUSY_PERCENT_MAX));
    }
}
