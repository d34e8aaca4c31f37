//! Bugs planted to show that the simulation finds them.
//!
//! The code under test is unchanged. Each bug is imitated at the boundary between the server and the simulated world.

use crate::{listed::listed, rpc::Frame};
use backend::{Batch, Bucket, Op, meta};
use call::{Status, peer::Request};
use data_dir::{DataDir, Marker, Part};
use disk::OpenMode;
use member::{Fault, Member, comparison::Continuity, log_writer::LogJob, reader::ReadDone, restart::Opened};
use proto::{Message, etcdserverpb::WatchResponse, raftpb};
use server::{Exit, JobResult, Server};
use units::{Index, Term, Time};
use wal::Wal;

listed! {
    pub enum Bug {
        /// Log writes are reported as durable without an `fdatasync`.
        SkippedSync,
        /// The leader takes any heartbeat response as confirmation of its newest ReadIndex request, even if the heartbeat
        /// was sent before that request.
        ReusedReadContext,
        /// A member omits its vote from the hard state in its log, and so forgets the vote when it restarts.
        LostVote,
        /// A backend commit omits the consistent index, so a restart applies entries again.
        AppliedTwice,
        /// A former leader keeps expiring leases by its old deadlines.
        StaleLeaseExpiry,
        /// A progress notification does not wait for the events before it.
        HastyProgress,
        /// A proposal that runs out of time is answered `DEADLINE_EXCEEDED`, which makes its client send it again.
        InvitedRetry,
        /// A restarted member starts with too low a commit index. It ignores that the membership changes in its log prove
        /// some earlier entries to be committed.
        ForgottenCommit,
        /// A corruption check compares the peers' newest hashes instead of those at the leader's revision.
        HashOfWrongRevision,
        /// A long response ends after its first chunk.
        TruncatedResponse,
        /// A stream that requires a leader stays open although its member has no leader.
        UncutStream,
        /// A member keeps running after the cluster has removed it.
        IgnoredRemoval,
        /// A start takes a hole inside the log for its end.
        HoleTakenForEnd,
        /// A member votes for any candidate while it refills its damaged log.
        DamagedMemberVotes,
        /// A member removes its mark as soon as it has a new log.
        MarkClearedEarly,
        /// A failed read leaves a mark, so that no later start reads the files again.
        MarkAfterFailedRead,
        /// A damaged member copies a source without comparing it with the others.
        UnverifiedSource,
        /// A member replaces its database when a majority has another hash.
        RepairByVote,
        /// A member installs a snapshot whose keys differ from its own.
        UncheckedSnapshot,
        /// A member discards its database for a snapshot that it cannot compare.
        DiscardedDatabase,
        /// An empty member forgets that a peer has refused its start.
        ForgottenRefusal,
        /// A member that has just bootstrapped votes for a peer that knows it from an earlier run.
        TrustingFounder,
        /// `--force-new-cluster` counts as used even on an empty data directory.
        ForcedWhenEmpty,
        /// A sole founder serves before a former peer can call it.
        HastyFounder,
        /// A leader repeats none of a follower's committed entries, so equal terms hide another past.
        NoOverlap,
        /// A follower forwards a proposal again, although the first copy may be committed.
        RepeatedProposal,
        /// A member promises to honor the term tags of proposals, but appends and forwards them in any term.
        IgnoredTermTag,
        /// A leader hands over when its log has finished no sync for an election timeout, whatever the other disks do, and
        /// never for a hung database. Only liveness runs can find this.
        HandoverByLogAlone,

        // The bugs below are planted by `auto/plant.rs`.
        /// A newcomer takes the length of a partial list for the size of the cluster.
        PartialList,
        /// The leader removes a dead voter as soon as a successor is admitted.
        EarlyRemoval,
        /// A learner counts towards the quorum that must remain when a member stops.
        CountedLearner,
        /// A member gives up its data as soon as it meets a cluster that was recovered from its own.
        HastySurrender,
    }
}

impl Bug {
    /// True if the simulation of `auto` plants the bug, and false if `world` does.
    pub fn is_of_auto(self) -> bool {
        self >= Bug::PartialList
    }
}

/// Injects the planted bug, if there is one, into one machine's process. Each method is a hook at which the simulation
/// passes a value to or from the server.
#[derive(Debug, Default)]
pub struct Plant {
    pub bug: Option<Bug>,
    /// The last ReadIndex context that this member sent in a heartbeat.
    context: Option<bytes::Bytes>,
    /// Lease IDs and deadlines, saved while this member was the leader.
    deadlines: Vec<(i64, Time)>,
    /// The last durable entry, and the time since which the log has been waiting to store a later one.
    log_wait: (Index, Time),
    /// True if the bug has begun the current hand-over.
    hands_over: bool,
    /// True if the member lacked its database at the start of the turn.
    lacks_database: bool,
}

impl Plant {
    pub fn new(bug: Option<Bug>) -> Plant {
        Plant { bug, ..Plant::default() }
    }

    pub fn before_start(&self, dir: &DataDir) {
        let DataDir { disk, layout } = dir;
        let has_note = || dir.has(Marker::FailedRead).unwrap_or(false);
        if self.bug == Some(Bug::MarkAfterFailedRead)
            && has_note()
            && !dir.has(Marker::Damaged).unwrap_or(true)
        {
            let mark =
                br#"{"damage":{"part":"log","evidence":"a failed read"},"stage":"found","admission":null}"#;
            _ = dir.write(Marker::Damaged, mark);
        }
        if self.bug == Some(Bug::ForgottenRefusal) {
            _ = dir.remove(Marker::EarlierCluster);
        }
        if self.bug != Some(Bug::HoleTakenForEnd) {
            return;
        }
        let snapshot = Wal::newest_snapshot(&**disk, &layout.wal_dir).ok().flatten().unwrap_or_default();
        if let Err(wal::Error::At { place, .. }) = Wal::read(&**disk, &layout.wal_dir, &snapshot)
            && let Ok(segment) = disk.open(&layout.wal_dir.join(place.file), OpenMode::ReadWrite)
        {
            // The bug also overlooks that the database is ahead of the log.
            _ = segment.set_len(place.offset).and(segment.set_len(layout.segment_bytes));
            _ = dir.write_applied_ahead(units::Index(999_999_999));
        }
    }

    pub fn findings(&self, findings: &mut upkeep::Findings, boot: &crate::boot::Boot) {
        findings.has_just_bootstrapped &= self.bug != Some(Bug::TrustingFounder);
        findings.was_forced |= self.bug == Some(Bug::ForcedWhenEmpty) && boot.forces_new_cluster;
    }

    pub fn opened(&self, opened: &mut Opened, dir: &DataDir) {
        if self.bug == Some(Bug::MarkClearedEarly) && !opened.restarted {
            _ = dir.remove(Marker::Damaged);
        }
        if self.bug == Some(Bug::ForgottenCommit) && opened.restarted {
            let logged = &mut opened.log.hard_state;
            logged.commit = Some(logged.commit_index().min(opened.state.consistent_index()).0);
        }
    }

    pub fn config(&self, config: &mut server::Config) {
        if self.bug == Some(Bug::HastyFounder) {
            config.upkeep.process.peer_urls.clear();
        }
    }

    pub fn job_result(&self, mut result: JobResult) -> JobResult {
        if let JobResult::Read(ReadDone::Compared(received)) = &mut result {
            match (self.bug, received.checked.continuity) {
                (Some(Bug::UncheckedSnapshot), _)
                | (Some(Bug::DiscardedDatabase), Some(Continuity::Unknown)) => {
                    received.checked.continuity = Some(Continuity::Related)
                }
                _ => {}
            }
        }
        result
    }

    /// Returns the frame to deliver to the client: `frame` itself, a faulty replacement, or `None` to drop it.
    pub fn frame(&self, frame: Frame) -> Option<Frame> {
        match (self.bug, frame) {
            (Some(Bug::InvitedRetry), Frame::Fail(status))
                if status.message.contains("request timed out") =>
            {
                Some(Frame::Fail(Status {
                    code: call::code::DEADLINE_EXCEEDED,
                    message: "context deadline exceeded".into(),
                }))
            }
            (Some(Bug::UncutStream), Frame::Fail(status)) if status.message.ends_with("no leader") => None,
            (Some(Bug::TruncatedResponse), Frame::Chunk { bytes, .. }) => {
                Some(Frame::Chunk { bytes, remaining: 0 })
            }
            (_, frame) => Some(frame),
        }
    }

    pub fn request(&self, mut request: Request) -> Request {
        if self.bug == Some(Bug::HashOfWrongRevision) && request.path == "/members/hashkv" {
            request.body = "{}".into();
        }
        if self.bug == Some(Bug::UnverifiedSource) && self.lacks_database && request.path == "/members/hashkv"
        {
            request.path = "/nowhere".into();
        }
        request
    }

    pub fn fault(&self, server: &Server) -> Option<Fault> {
        let gives_up = self.bug == Some(Bug::RepairByVote)
            && server.upkeep().is_outvoted()
            && server.member().is_published();
        gives_up.then(|| Fault::Damage { part: Part::Database, evidence: "outvoted".into() })
    }

    pub fn exit(&self, exit: Option<Exit>) -> Option<Exit> {
        exit.filter(|exit| self.bug != Some(Bug::IgnoredRemoval) || *exit != Exit::Removed)
    }

    pub fn log_job(&mut self, mut job: LogJob) -> LogJob {
        if self.bug == Some(Bug::LostVote)
            && let LogJob::Persist(persist) = &mut job
            && let Some(state) = &mut persist.hard_state
        {
            state.vote = Some(0);
        }
        job
    }

    pub fn batch(&mut self, mut batch: Batch) -> Batch {
        if self.bug == Some(Bug::AppliedTwice) {
            let index = |op: &Op| matches!(op, Op::Put { bucket: Bucket::Meta, key, .. } if key[..] == *meta::CONSISTENT_INDEX);
            batch.ops.retain(|op| !index(op));
        }
        batch
    }

    /// True if the message never leaves the process.
    pub fn withholds(&self, message: &raftpb::Message) -> bool {
        self.bug == Some(Bug::HandoverByLogAlone)
            && message.r#type() == raftpb::MessageType::MsgTimeoutNow
            && !self.hands_over
    }

    fn hand_over_by_log_alone(&mut self, member: &mut Member, now: Time) {
        member.node_mut().set_reluctance(member::raft::Reluctance::None);
        let node = member.consensus().node();
        let settings = member.settings();
        if node.log_wait_ticks() == 0 || node.persisted_index() != self.log_wait.0 {
            self.log_wait = (node.persisted_index(), now);
        }
        self.hands_over &= node.transferee().is_some();
        if node.transferee().is_some() || now < self.log_wait.1 + settings.election_ms {
            return;
        }
        let peers = node.progress().into_iter();
        let replicating =
            peers.filter(|peer| peer.id != settings.member_id && peer.state == "StateReplicate");
        if let Some(peer) = replicating.max_by_key(|peer| peer.matched) {
            self.hands_over = true;
            member.transfer_leader(peer.id);
        }
    }

    pub fn sent(&mut self, message: &raftpb::Message) {
        if message.r#type() == raftpb::MessageType::MsgHeartbeat
            && let Some(context) = message.context.as_ref().filter(|context| !context.is_empty())
        {
            self.context = Some(context.clone());
        }
    }

    pub fn received(&mut self, message: &mut raftpb::Message) {
        if self.bug == Some(Bug::NoOverlap) && message.r#type() == raftpb::MessageType::MsgAppResp {
            message.commit = None;
        }
        if self.bug == Some(Bug::IgnoredTermTag) && message.term_tag().is_some() {
            message.log_term = Some(0);
        }
        if self.bug == Some(Bug::ReusedReadContext)
            && message.r#type() == raftpb::MessageType::MsgHeartbeatResp
            && let Some(context) = &self.context
        {
            message.context = Some(context.clone());
        }
    }

    /// True if the network may deliver this message twice.
    pub fn may_repeat(&self, message: &raftpb::Message) -> bool {
        message.r#type() != raftpb::MessageType::MsgProp || self.bug == Some(Bug::RepeatedProposal)
    }

    /// True if this frame may reach the client before earlier ones.
    pub fn overtakes(&self, frame: &Frame) -> bool {
        let Frame::Message(message) = frame else { return false };
        let is_progress = |response: WatchResponse| {
            !response.created && !response.canceled && response.events.is_empty() && response.watch_id == -1
        };
        self.bug == Some(Bug::HastyProgress) && WatchResponse::decode(&message[..]).is_ok_and(is_progress)
    }

    pub fn before_turn(&mut self, member: &mut Member, now: Time) {
        if self.bug == Some(Bug::DamagedMemberVotes) && member.consensus().status().term > Term::ZERO {
            member.node_mut().set_vote_floor(Default::default());
        }
        self.lacks_database = member.lacks_database();
        if self.bug == Some(Bug::HandoverByLogAlone) {
            self.hand_over_by_log_alone(member, now);
        }
        if self.bug != Some(Bug::StaleLeaseExpiry) {
            return;
        }
        if member.deadlines().is_primary() {
            let ids: Vec<i64> = member.state().leases().iter().map(|lease| lease.id).collect();
            let left = |id| member.remaining(id).map(|left_s| (id, now + 1000 * left_s.max(0) as u64));
            self.deadlines = ids.into_iter().filter_map(left).collect();
            return;
        }
        for (id, _) in self.deadlines.extract_if(.., |(_, ends_ms)| *ends_ms <= now) {
            let request = proto::etcdserverpb::LeaseRevokeRequest { id };
            let _ = member.propose(member::proposal::Payload::LeaseRevoke(&request));
        }
    }
}
