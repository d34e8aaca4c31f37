//! Decides when the node campaigns, and who should lead after it.
//!
//! **Slow disks.** While there is no leader, the election timer pauses during the node's own WAL syncs. The timeout is also
//! extended, to allow for voters whose disks are equally slow.
//!
//! **A dead leader.** A follower with proof that its leader's process has ended forgets that leader and asks for pre-votes
//! at once. Members that still hear the leader ignore the request, so the election needs a majority with such proof. This
//! is safe for reads, because none depends on a leader's lease. All followers learn of the death together, so each
//! withdraws in favor of a candidate with a longer log. Between equal logs, the shorter election timeout decides, and then
//! the lower ID. A request for a pre-vote carries that timeout as an [`Extension`].
//!
//! **Reluctance.** A member that would be a poor leader campaigns only after the others have had their chance. Its
//! heartbeat responses carry its [`Reluctance`].
//!
//! `tests/models/succession.pml` and `tests/models/elections.pml` check these rules.

use super::{
    Node, NodeConfig,
    extension::{Extension, Reluctance},
};
use messages::log::EntryId;
use raft::{
    INVALID_ID, ProgressState, StateRole,
    eraftpb::{Message, MessageType},
};
use seeded::Rng;
use std::{cmp::Reverse, collections::BTreeMap};
use units::{Index, MemberId, Term};

/// Slow syncs lengthen the election timeout by at most this many times its configured value.
const SLOW_TIMEOUTS_MAX: usize = 5;

/// A request for a pre-vote that arrived while this node still had a leader.
#[derive(Debug)]
struct RecentRequest {
    request: Message,
    is_from_last_tick: bool,
}

/// A candidate's priority in the election after a leader's death. The greatest wins, and the fields are compared in this order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// The candidate's last log entry. It is compared first, because raft elects only a candidate whose log is up to date.
    last_entry: EntryId,
    timeout_ms: Reverse<u64>,
    id: Reverse<MemberId>,
}

#[derive(Debug)]
pub struct Election {
    /// The minimum election timeout, in ticks.
    ticks: usize,
    /// The random number generator for election timeouts.
    jitter: Rng,
    /// The term and role for which the current election timeout was chosen.
    jitter_for: Option<(Term, StateRole)>,
    /// Pre-vote requests that arrived in this tick or the previous one, while this node had a leader. Their senders may
    /// have noticed the leader's death earlier than this node. If this node notices it too, it passes the requests to raft
    /// again.
    recent_requests: BTreeMap<MemberId, RecentRequest>,
    /// Counts down from the moment at which this node learned of its leader's death. While it is above 0, this node
    /// withdraws its candidacy in favor of a pre-candidate with a higher [`Rank`].
    succession_ticks: usize,
    /// True while the node neither campaigns nor votes. See [`Node::postpone_elections`].
    is_postponed: bool,
    /// The configured election timeout, or 0 if it is unknown. It is in milliseconds because peers compare it with their
    /// own, and the length of a tick may differ between members.
    timeout_ms: u64,
    pub reluctance: Reluctance,
    reluctance_of_peers: BTreeMap<MemberId, Reluctance>,
}

impl Election {
    pub fn new(config: &NodeConfig) -> Election {
        Election {
            ticks: config.election_ticks,
            jitter: Rng::new(config.seed),
            jitter_for: None,
            recent_requests: BTreeMap::new(),
            succession_ticks: 0,
            is_postponed: false,
            timeout_ms: 0,
            reluctance: Reluctance::None,
            reluctance_of_peers: BTreeMap::new(),
        }
    }

    pub fn tick(&mut self) {
        self.succession_ticks = self.succession_ticks.saturating_sub(1);

        self.recent_requests.retain(|_, recent| !recent.is_from_last_tick);
        for recent in self.recent_requests.values_mut() {
            recent.is_from_last_tick = true;
        }
    }

    pub fn announced_timeout_ms(&self) -> u64 {
        // A member that prefers not to lead announces the longest timeout, which ranks it last among candidates with equal logs.
        if self.reluctance == Reluctance::None { self.timeout_ms } else { u64::MAX }
    }
}

impl Node {
    /// The minimum election timeout, in ticks.
    pub fn election_ticks(&self) -> usize {
        self.election.ticks
    }

    /// Keeps the node from campaigning and voting, or ends that delay. The election timer keeps running, so a short delay
    /// does not slow the election.
    pub fn postpone_elections(&mut self, is_postponed: bool) {
        self.election.is_postponed = is_postponed;
    }

    pub fn postpones_elections(&self) -> bool {
        self.election.is_postponed
    }

    /// Sets the election timeout that this node announces in pre-vote requests. After a leader's death, the shorter
    /// timeout wins between candidates with equal logs.
    pub fn set_election_timeout_ms(&mut self, timeout_ms: u64) {
        self.election.timeout_ms = timeout_ms;
    }

    pub fn set_reluctance(&mut self, reluctance: Reluctance) {
        self.election.reluctance = reluctance;
    }

    /// How strongly `peer` prefers not to lead, as it has last reported to this leader.
    pub fn reluctance_of(&self, peer: MemberId) -> Reluctance {
        self.election.reluctance_of_peers.get(&peer).copied().unwrap_or_default()
    }

    /// The voters that could take over from this leader at once, ordered by their willingness to lead, and then by the
    /// longest log.
    pub fn successors(&self, reluctance_max: Reluctance) -> Vec<MemberId> {
        let raft = &self.raw.raft;
        let is_voter = |id: MemberId| id != self.id() && raft.prs().conf().voters().contains(id.0);
        let fit = raft.prs().iter().map(|(id, peer)| (MemberId(*id), peer)).filter(|(id, peer)| {
            is_voter(*id)
                && self.reluctance_of(*id) <= reluctance_max
                && peer.recent_active
                && peer.state == ProgressState::Replicate
                && peer.matched >= raft.raft_log.committed
        });

        let mut fit: Vec<_> =
            fit.map(|(id, peer)| (self.reluctance_of(id), Reverse(peer.matched), id)).collect();
        fit.sort_unstable();
        fit.into_iter().map(|(.., id)| id).collect()
    }

    /// Handles proof that the process of `peer` has ended. If it was the leader, campaigns without waiting for the election
    /// timeout. Does nothing if pre-vote is disabled, because one mistaken follower could then depose a healthy leader.
    pub fn peer_died(&mut self, peer: MemberId) {
        let raft = &self.raw.raft;
        if raft.state != StateRole::Follower || self.leader() != peer || !raft.pre_vote {
            return;
        }

        log::info!(
            "local-member-id":% = notation::hex(self.id()), "leader-member-id":% = notation::hex(peer);
            "the leader has closed its connections and refuses new ones; not waiting for the election timeout"
        );
        self.raw.raft.leader_id = INVALID_ID;
        self.election.succession_ticks = self.election.ticks;

        if self.raw.raft.promotable() && self.may_campaign() && self.election.reluctance != Reluctance::Unfit
        {
            self.campaign();
        }

        // Replay the recent pre-vote requests. Raft has ignored them, because it still had a leader when they arrived.
        for RecentRequest { request, .. } in std::mem::take(&mut self.election.recent_requests).into_values()
        {
            if !self.withholds_vote(&request) && self.passes_election(&request) {
                self.step_validated(request);
                self.redraw_election_timeout();
            }
        }
    }

    /// True if this node follows a leader from which it has heard within half an election timeout.
    pub fn hears_leader(&self) -> bool {
        let raft = &self.raw.raft;
        raft.state == StateRole::Follower
            && raft.leader_id != INVALID_ID
            && raft.election_elapsed < self.election.ticks / 2
    }

    /// True during the first election timeout after this node has learned that its leader's process has ended.
    pub fn expects_successor(&self) -> bool {
        self.election.succession_ticks > 0
    }

    /// Records the election data in a validated message. Returns false if the message must be hidden from raft: a vote
    /// request while this node postpones elections, or a pre-vote request from a competing candidate with a lower [`Rank`]
    /// than this node.
    pub(super) fn passes_election(&mut self, message: &Message) -> bool {
        let raft = &self.raw.raft;
        let sender = MemberId(message.from);
        let is_member = || self.progress_of(sender).is_some();
        match message.msg_type {
            MessageType::MsgHeartbeatResponse if is_member() => {
                if let Some(Extension::HeartbeatResponse { reluctance, .. }) = Extension::read(message) {
                    self.election.reluctance_of_peers.insert(sender, reluctance);
                }
            }
            MessageType::MsgRequestPreVote if raft.leader_id != INVALID_ID && is_member() => {
                let request = Message { entries: Default::default(), ..message.clone() };
                let recent = RecentRequest { request, is_from_last_tick: false };
                self.election.recent_requests.insert(sender, recent);
            }
            MessageType::MsgRequestPreVote | MessageType::MsgRequestVote if self.election.is_postponed => {
                return false;
            }
            MessageType::MsgRequestPreVote if self.is_rival(message) => return self.gives_way_to(message),
            _ => {}
        }
        true
    }

    fn is_rival(&self, request: &Message) -> bool {
        let raft = &self.raw.raft;
        self.expects_successor() && raft.state == StateRole::PreCandidate && request.term == raft.term + 1
    }

    /// Ends this node's own campaign, and returns true, if the sender of this pre-vote request has the higher [`Rank`].
    fn gives_way_to(&mut self, request: &Message) -> bool {
        let own_ms = self.election.announced_timeout_ms();
        let rival_ms = match Extension::read(request) {
            Some(Extension::ElectionTimeoutMs(timeout_ms)) => timeout_ms,
            // The other candidate announces no election timeout, so it breaks ties by member ID alone. Do the same, so that
            // both agree on the winner.
            _ => own_ms,
        };

        let own = Rank { last_entry: self.last_entry(), timeout_ms: Reverse(own_ms), id: Reverse(self.id()) };
        let rival = Rank {
            last_entry: EntryId { term: Term(request.log_term), index: Index(request.index) },
            timeout_ms: Reverse(rival_ms),
            id: Reverse(MemberId(request.from)),
        };

        let gives_way = rival > own;
        if gives_way {
            self.raw.raft.become_follower(self.raw.raft.term, INVALID_ID);
        }
        gives_way
    }

    /// Advances the election timer of a node that does not lead.
    pub(super) fn tick_election(&mut self) {
        let is_leaderless = self.raw.raft.leader_id == INVALID_ID;
        if self.is_barred() && self.raw.raft.election_elapsed < self.election.ticks {
            // This node may not campaign, but its timer must run: raft grants votes only after a timeout without a
            // leader's message.
            self.raw.raft.election_elapsed += 1;
        }

        let waits_for_own_sync = is_leaderless && self.pace.oldest().is_some();
        if !self.may_campaign() || waits_for_own_sync {
            return;
        }

        let ticks = self.election.ticks;
        // Allow for two syncs on each voter: it may have to finish one in progress before it can sync its vote.
        let for_voters = if is_leaderless { 2 * self.sync_ticks() as usize } else { 0 };
        let for_others = self.election.reluctance.timeouts() * ticks;
        let raft = &mut self.raw.raft;
        let timeout =
            raft.randomized_election_timeout() + for_voters.min(SLOW_TIMEOUTS_MAX * ticks) + for_others;

        // Raft's tick would campaign at raft's own, shorter timeout, so call it only once the extended timeout is over.
        if raft.election_elapsed + 1 < timeout {
            raft.election_elapsed += 1;
        } else if !self.election.is_postponed {
            raft.tick();
        }
    }

    /// True if the node may start an election. It may not while it is being repaired after data loss, while a received
    /// snapshot is unapplied, or while it is the sole voter and has unpersisted entries. A sole voter wins as soon as it
    /// campaigns, and the raft crate requires a new leader's log to be fully persisted.
    pub(super) fn may_campaign(&self) -> bool {
        let is_ready = !self.is_barred() && !self.awaits_snapshot();
        is_ready && (!self.raw.raft.prs().is_singleton() || self.has_persisted_all())
    }

    /// Campaigns immediately. The raft crate ignores this while a committed configuration change is unapplied.
    pub fn campaign(&mut self) {
        if !self.is_barred() {
            // An error only means that no campaign started.
            let _ = self.raw.campaign();
        }
        self.redraw_election_timeout();
    }

    /// Ends this node's leadership without a successor, as the loss of its quorum would. It keeps its term and its vote.
    pub fn step_down(&mut self) {
        self.raw.raft.become_follower(self.raw.raft.term, INVALID_ID);
        self.redraw_election_timeout();
    }

    /// Replaces the raft crate's random election timeout with a seeded one, so that simulations are reproducible.
    ///
    /// Call this after every operation that may change the term or role. It compares both with their values at the
    /// previous call, so it would miss a role that changed and changed back.
    pub(super) fn redraw_election_timeout(&mut self) {
        let election = &mut self.election;
        let raft = &mut self.raw.raft;
        let now = Some((Term(raft.term), raft.state));
        if now == election.jitter_for {
            return;
        }

        election.jitter_for = now;
        let ticks = election.ticks + election.jitter.below(election.ticks as u64) as usize;
        raft.set_randomized_election_timeout(ticks);
    }
}
