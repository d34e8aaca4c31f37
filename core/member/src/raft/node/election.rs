//! Decides when the node campaigns, and who should lead after it.
//!
//! **Slow disks.** Without a leader, the election timer stands still during the node's own syncs, and then allows for
//! equally slow voters.
//!
//! **A dead leader.** A follower with proof that its leader's process has ended forgets that leader and asks for
//! pre-votes at once. Members that still hear the leader ignore it, so the election needs a majority with such proof. No
//! read depends on a leader's lease. All followers learn of the death together, so each gives way to a rival with a
//! longer log. Between equal logs, the shorter election timeout decides, and then the lower ID. A request for a pre-vote
//! carries that timeout as an [`Extension`].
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
use seeded::Xorshift;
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

/// A candidate's claim to succeed a dead leader. The greatest wins, and the fields are compared in this order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    /// Comes first, because raft elects only a candidate whose log is up to date.
    last_entry: EntryId,
    timeout_ms: Reverse<u64>,
    id: Reverse<MemberId>,
}

#[derive(Debug)]
pub struct Election {
    /// The minimum election timeout.
    ticks: usize,
    /// The random number generator for election timeouts.
    jitter: Xorshift,
    /// The term and role for which the current election timeout was chosen.
    jitter_for: Option<(Term, StateRole)>,
    /// Requests for a pre-vote that arrived in this tick or the last. Their senders may have noticed a death first.
    recent_requests: BTreeMap<MemberId, RecentRequest>,
    /// The ticks for which rivals are still compared after the leader's death.
    succession_ticks: usize,
    /// The ticks for which the node neither campaigns nor votes. See [`Node::postpone_elections`].
    postponed_ticks: usize,
    /// The configured election timeout in milliseconds, since the members' ticks may differ. 0 if it is unknown.
    timeout_ms: u64,
    pub reluctance: Reluctance,
    reluctance_of_peers: BTreeMap<MemberId, Reluctance>,
}

impl Election {
    pub fn new(config: &NodeConfig) -> Election {
        Election {
            ticks: config.election_ticks,
            jitter: Xorshift::new(config.seed),
            jitter_for: None,
            recent_requests: BTreeMap::new(),
            succession_ticks: 0,
            postponed_ticks: 0,
            timeout_ms: 0,
            reluctance: Reluctance::None,
            reluctance_of_peers: BTreeMap::new(),
        }
    }

    pub fn tick(&mut self) {
        self.succession_ticks = self.succession_ticks.saturating_sub(1);
        self.postponed_ticks = self.postponed_ticks.saturating_sub(1);

        self.recent_requests.retain(|_, recent| !recent.is_from_last_tick);
        for recent in self.recent_requests.values_mut() {
            recent.is_from_last_tick = true;
        }
    }

    pub fn announced_timeout_ms(&self) -> u64 {
        // The longest timeout ranks a reluctant member last among equal logs.
        if self.reluctance == Reluctance::None { self.timeout_ms } else { u64::MAX }
    }
}

impl Node {
    /// The minimum election timeout.
    pub fn election_ticks(&self) -> usize {
        self.election.ticks
    }

    /// Keeps the node from campaigning and voting for this many ticks; 0 ends that, and so does a leader. The
    /// election timer runs, so that a short delay costs no time.
    pub fn postpone_elections(&mut self, ticks: usize) {
        self.election.postponed_ticks = ticks;
    }

    /// Sets the timeout by which rivals are compared after a leader's death.
    pub fn set_election_timeout_ms(&mut self, timeout_ms: u64) {
        self.election.timeout_ms = timeout_ms;
    }

    pub fn set_reluctance(&mut self, reluctance: Reluctance) {
        self.election.reluctance = reluctance;
    }

    /// The reluctance that `peer` has last reported to this leader.
    pub fn reluctance_of(&self, peer: MemberId) -> Reluctance {
        self.election.reluctance_of_peers.get(&peer).copied().unwrap_or_default()
    }

    /// The voters that could take over from this leader at once: the least reluctant first, and then the longest log.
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

    /// Takes proof that the process of `peer` has ended. Without pre-votes nothing happens, because one mistaken
    /// follower could then depose a healthy leader.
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

        // Raft has ignored these requests, because it still had a leader when they arrived.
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

    /// True for an election timeout after this node has had proof of its leader's death.
    pub fn expects_successor(&self) -> bool {
        self.election.succession_ticks > 0
    }

    /// Looks at a validated message. Returns false if raft must not see it now.
    pub(super) fn passes_election(&mut self, message: &Message) -> bool {
        let raft = &self.raw.raft;
        if raft.leader_id != INVALID_ID {
            self.election.postponed_ticks = 0;
        }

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
            MessageType::MsgRequestPreVote | MessageType::MsgRequestVote
                if self.election.postponed_ticks > 0 =>
            {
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

    /// Ends this node's own campaign if the rival comes first.
    fn gives_way_to(&mut self, request: &Message) -> bool {
        let own_ms = self.election.announced_timeout_ms();
        let rival_ms = match Extension::read(request) {
            Some(Extension::ElectionTimeoutMs(timeout_ms)) => timeout_ms,
            // A rival that names no timeout compares only the IDs, and both must come to the same result.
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
            // Raft votes only after a timeout without a leader's message.
            self.raw.raft.election_elapsed += 1;
        }

        let waits_for_own_sync = is_leaderless && self.pace.oldest().is_some();
        if !self.may_campaign() || waits_for_own_sync {
            return;
        }

        let ticks = self.election.ticks;
        // A voter may have to finish another sync before it can begin that of its vote.
        let for_voters = if is_leaderless { 2 * self.sync_ticks() as usize } else { 0 };
        let for_others = self.election.reluctance.timeouts() * ticks;
        let raft = &mut self.raw.raft;
        let timeout =
            raft.randomized_election_timeout() + for_voters.min(SLOW_TIMEOUTS_MAX * ticks) + for_others;

        // Raft's own tick would campaign at its shorter timeout, so it runs only once this one is over.
        if raft.election_elapsed + 1 < timeout {
            raft.election_elapsed += 1;
        } else if self.election.postponed_ticks == 0 {
            raft.tick();
        }
    }

    /// False while a received snapshot is unapplied, or while a sole voter has unpersisted entries. A sole voter wins
    /// as soon as it campaigns, and the raft crate requires a new leader's log to be fully persisted.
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
