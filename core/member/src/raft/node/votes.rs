//! Decides which votes a candidate counts, and when.
//!
//! A candidate sends its vote requests while its own vote is still being synced, so an election takes one sync instead of
//! two. The responses count only once its own vote is durable.
//!
//! After a power cut, a candidate may therefore campaign for the same term again. A vote from the first campaign must not
//! count then: the voter may have lost its log meanwhile, and been readmitted to the cluster in the earlier term. So a
//! request carries a number that identifies the candidate's process, as an [`Extension`], and the vote repeats it. Go etcd
//! does not repeat the number, and its votes always count.
//!
//! `tests/models/elections.pml`, `tests/models/barrier.pml` and `tests/models/replacement.pml` check these rules.

use super::{Node, NodeConfig, extension::Extension};
use raft::{
    StateRole,
    eraftpb::{Message, MessageType},
};
use std::collections::BTreeMap;
use units::{MemberId, Term};

#[derive(Debug)]
pub struct Votes {
    /// A number that distinguishes this process from earlier runs of the member. Vote requests carry it, and it is never 0.
    pub process: u64,
    /// The latest vote of each voter that arrived before this candidate's own vote was durable.
    early: BTreeMap<MemberId, Message>,
}

impl Votes {
    pub fn new(config: &NodeConfig) -> Votes {
        Votes { process: config.seed.max(1), early: BTreeMap::new() }
    }

    fn answers_earlier_process(&self, vote: &Message) -> bool {
        matches!(Extension::read(vote), Some(Extension::CandidateProcess(process)) if process != self.process)
    }
}

/// If the message is a vote request, returns the number that identifies this run of the candidate's process. The response
/// must repeat it, so that a restarted candidate can discard votes for its earlier run.
pub fn asking_process(message: &Message) -> Option<u64> {
    if message.msg_type == MessageType::MsgRequestVote
        && let Some(Extension::CandidateProcess(process)) = Extension::read(message)
    {
        return Some(process);
    }
    None
}

impl Node {
    /// Returns whether raft may count this vote response at once. A vote that arrives before the candidate's own vote
    /// is durable is kept for [`Node::count_early_votes`].
    pub(super) fn counts_vote_now(&mut self, vote: &Message) -> bool {
        if self.ignores_votes() || self.votes.answers_earlier_process(vote) {
            return false;
        }

        let is_early =
            self.is_syncing_own_vote(Term(vote.term)) && self.raw.raft.prs().get(vote.from).is_some();
        if is_early {
            self.votes.early.insert(MemberId(vote.from), vote.clone());
        }
        !is_early
    }

    fn is_syncing_own_vote(&self, term: Term) -> bool {
        let raft = &self.raw.raft;
        let is_syncing =
            self.logged.term != term || self.pace.oldest().is_some_and(|job| job <= self.logged.job);
        raft.state == StateRole::Candidate && self.term() == term && is_syncing
    }

    /// Passes raft the votes that arrived early, once this candidate's own vote is durable.
    pub(super) fn count_early_votes(&mut self) {
        if self.votes.early.is_empty() || self.is_syncing_own_vote(self.term()) {
            return;
        }

        for vote in std::mem::take(&mut self.votes.early).into_values() {
            if !self.ignores_votes() {
                self.step_validated(vote);
                self.redraw_election_timeout();
            }
        }
    }

    /// True if vote responses must be ignored. A candidate sends vote requests only after its entries are persisted, so a
    /// response before that is stale or forged. Also, a node must not win an election if it is not a voter, or is being
    /// repaired after data loss.
    pub(super) fn ignores_votes(&self) -> bool {
        !self.has_persisted_all() || !self.raw.raft.promotable() || self.is_barred()
    }

    /// Lets the raft crate raise this node's commit index to the one in a candidate's vote request.
    ///
    /// A member's log may contain a learner's promotion without the member knowing that the entry is committed. If it
    /// also has the longest log, it rejects every candidate. But it cannot win either: if it is the promoted learner,
    /// it never campaigns, and if it is a voter, it does not ask the promoted member for its vote. A cluster that needs
    /// the votes of both then stays without a leader.
    ///
    /// The raft crate adopts a candidate's commit index only if `commit_term` is set, and etcd's messages lack that
    /// field. This function fills it in from the local log. That is safe if the local log contains the candidate's last
    /// entry, because both logs are then equal up to that entry.
    pub(super) fn adopt_commit_of_candidate(&self, request: &mut Message) {
        use MessageType::{MsgRequestPreVote, MsgRequestVote};
        let log = &self.raw.raft.raft_log;
        if matches!(request.msg_type, MsgRequestVote | MsgRequestPreVote)
            && (request.commit..=log.last_index()).contains(&request.index)
            && log.match_term(request.index, request.log_term)
        {
            request.commit_term = log.term(request.commit).unwrap_or(0);
        }
    }
}
