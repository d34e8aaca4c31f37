//! Sends snapshots to lagging peers, and installs those received from the leader.
//!
//! Sending: when the WAL cannot serve a follower, the applied state is committed to the backend, and the message goes out with
//! exactly that state. The WAL after it is kept until the follower has caught up.
//!
//! Receiving: the database is checked and durable before raft sees the message. The snapshot's marker is logged, then
//! the driver puts the file in place, and its [`State`] replaces the old one. Nothing is applied meanwhile. Watchers
//! then catch up from history.
//!
//! The new state is complete before it replaces the old one, so no order of partial restores has to be right. The server
//! refuses further snapshots during an installation.

use super::{
    Member,
    snapshot_pauses::SnapshotPauses,
    without_database::{Lack, is_offer},
};
use crate::{
    outputs::{Notice, Outputs, SnapshotJob},
    raft::ReturnStage,
    restart::{self, Checked, InstallJob},
};
use proto::raftpb;
use state::State;
use std::collections::{BTreeMap, VecDeque};
use units::{Index, MemberId};

/// Maximum concurrent outgoing snapshots. Further ones wait.
const SENDS_MAX: usize = 16;

/// A snapshot that was received.
#[derive(Debug)]
struct Received {
    /// The persist job that logs its marker.
    job: u64,
    index: Index,
    /// `None` once the job has been issued.
    install: Option<InstallJob>,
}

/// A snapshot message that waits until its state is committed to the backend.
#[derive(Debug)]
struct Outgoing {
    /// The count of committed batches to wait for.
    after_batch: u64,
    message: raftpb::Message,
}

#[derive(Debug, Default)]
pub(super) struct Snapshots {
    /// Snapshot messages that have no state attached yet.
    wanted: VecDeque<raftpb::Message>,
    waiting: Vec<Outgoing>,
    /// Peers with a snapshot in flight, each with true if that is an offer.
    sending: BTreeMap<MemberId, bool>,
    pub(super) pauses: SnapshotPauses,
    /// The database of a snapshot or an offer that is accepted, and not yet among `received`.
    checked: Option<Box<Checked>>,
    received: VecDeque<Received>,
    /// The number of snapshots that this process has installed.
    installed: u64,
    /// Set until a snapshot has replaced a damaged database.
    pub(super) lack: Option<Lack>,
    /// See [`Member::withhold_database`].
    is_withheld: bool,
}

impl Snapshots {
    /// True while the state is about to be replaced: nothing may be applied or sealed.
    pub(super) fn installing(&self) -> bool {
        !self.received.is_empty()
    }
}

impl Member {
    /// Stops or resumes snapshots and offers for all peers. Only a transfer that the driver has begun goes on.
    #[inline]
    pub fn withhold_database(&mut self, is_withheld: bool, out: &mut Outputs) {
        self.snapshots.is_withheld = is_withheld;
        if is_withheld {
            self.cancel_queued_snapshots(out);
        }
    }

    fn cancel_queued_snapshots(&mut self, out: &mut Outputs) {
        let mut queued = std::mem::take(&mut self.snapshots.wanted);
        queued.extend(self.snapshots.waiting.drain(..).map(|outgoing| outgoing.message));
        queued.extend(out.snapshots.drain(..).map(|job| job.message));

        for message in queued {
            self.snapshot_sent(message.receiver(), false);
        }
    }

    pub(super) fn may_send_snapshot(&self, peer: MemberId) -> bool {
        !self.lacks_database()
            && !self.snapshots.is_withheld
            && !self.is_sending_snapshot(peer)
            && !self.snapshots.pauses.is_paused(peer, self.now)
            && self.snapshots.sending.len() < SENDS_MAX
    }

    pub(super) fn queue_snapshot(&mut self, peer: MemberId, context: Option<bytes::Bytes>) {
        let message = raftpb::Message {
            r#type: Some(raftpb::MessageType::MsgSnap as i32),
            to: Some(peer.0),
            from: Some(self.settings.member_id.0),
            term: Some(self.consensus.status().term.0),
            context,
            ..Default::default()
        };

        self.snapshots.sending.insert(peer, is_offer(&message));
        self.snapshots.wanted.push_back(message);
    }

    fn queue_awaited_snapshots(&mut self) {
        let awaiting = self.consensus.node().returns().filter(|it| it.stage == ReturnStage::AwaitsSnapshot);
        for peer in awaiting.map(|it| it.peer).collect::<Vec<_>>() {
            if self.may_send_snapshot(peer)
                && self.consensus.node_mut().begin_transfer(peer, self.queue.applied_index)
            {
                self.queue_snapshot(peer, None);
            }
        }
    }

    /// Attaches the currently applied state to the requested snapshots.
    pub(super) fn prepare_snapshots(&mut self, out: &mut Outputs) {
        if self.consensus.node().has_returns() {
            self.queue_awaited_snapshots();
        }
        if self.snapshots.wanted.is_empty() || self.snapshots.installing() {
            return;
        }

        let snapshot = self.snapshot_at(self.queue.applied_index);
        let after_batch = self.force_commit(out);
        for mut message in std::mem::take(&mut self.snapshots.wanted) {
            message.snapshot = Some(Box::new(snapshot.clone()));
            self.snapshots.waiting.push(Outgoing { after_batch, message });
        }

        // If no batch is in flight, no commit will follow to send them.
        self.send_snapshots(out);
    }

    /// Outputs the snapshots whose state is now durable. Call it after each backend commit, so that the database sent
    /// with a message contains no later batch.
    pub(super) fn send_snapshots(&mut self, out: &mut Outputs) {
        let committed = self.batches.committed();
        for outgoing in std::mem::take(&mut self.snapshots.waiting) {
            if outgoing.after_batch > committed {
                self.snapshots.waiting.push(outgoing);
            } else {
                let read_tx = self.state.read_tx().clone();
                out.snapshots.push(SnapshotJob { message: outgoing.message, read_tx });
            }
        }
    }

    /// The index of the received snapshot that waits for the log or the committer, if there is one.
    pub fn installing_index(&self) -> Option<Index> {
        self.snapshots.received.front().map(|received| received.index)
    }

    pub fn snapshots_installed(&self) -> u64 {
        self.snapshots.installed
    }

    pub fn is_sending_snapshot(&self, peer: MemberId) -> bool {
        self.snapshots.sending.contains_key(&peer)
    }

    /// Records the end of a snapshot transfer to `peer`.
    pub fn snapshot_sent(&mut self, peer: MemberId, delivered: bool) {
        let was_offer = self.snapshots.sending.remove(&peer).unwrap_or(false);
        let pauses = &mut self.snapshots.pauses;
        let pause_ms = pauses.add(peer, was_offer, self.now, self.settings.election_ms);

        if !delivered {
            log::warn!(
                "remote-peer-id":% = notation::hex(peer), failures = pauses.count(peer), "pause-ms" = pause_ms,
                see = "docs/errors.md"; "pausing snapshots to a member after a failed transfer"
            );
        } else if was_offer {
            pauses.forget(peer);
        } else if !self.consensus.honors_tags(peer) {
            // After a snapshot, Go etcd counts itself as overloaded until it applies an entry. An idle cluster has none.
            self.append_empty();
        }

        self.consensus.node_mut().report_snapshot(peer, delivered);
    }

    /// The snapshots that were begun for `peer` since it was last up to date.
    pub fn snapshots_in_a_row(&self, peer: MemberId) -> u32 {
        self.snapshots.pauses.count(peer).saturating_add(self.is_sending_snapshot(peer).into())
    }

    /// Ends a long pause between snapshots, because the connections to `peer` have closed.
    pub fn resume_snapshots(&mut self, peer: MemberId) {
        self.snapshots.pauses.on_disconnected(peer, self.now, self.settings.election_ms);
    }

    pub(super) fn forget_transfers(&mut self) {
        let node = self.consensus.node();
        let Snapshots { pauses, sending, .. } = &mut self.snapshots;
        let is_served = |peer| sending.contains_key(&peer) || node.returns().any(|it| it.peer == peer);
        pauses.expire(|peer| node.is_behind_memory(peer), is_served, self.now, self.settings.election_ms);
    }

    /// Handles a snapshot message whose database is durable. `checked` is the result of [`restart::check_received`].
    pub fn step_snapshot(
        &mut self,
        message: &raftpb::Message,
        checked: Option<Box<Checked>>,
    ) -> Result<(), crate::raft::Refused> {
        self.step(message)?;

        // The state of an ignored snapshot must not stay in memory.
        let offer = self.snapshots.lack.as_ref().and_then(Lack::offer_index);
        let accepted = self.consensus.node().accepted_snapshot().or(offer);
        let mut candidates = self.snapshots.checked.take().into_iter().chain(checked);
        self.snapshots.checked = candidates.find(|checked| Some(checked.index) == accepted);
        Ok(())
    }

    /// Starts to install a snapshot that raft has accepted. Empties the apply queue, whose entries the snapshot covers.
    pub(super) fn begin_install(&mut self, job: u64, snapshot: &raftpb::Snapshot) {
        self.queue.discard_entries();
        self.queue_install(job, snapshot);
    }

    /// Plans to install a snapshot once the persist job with this number is durable.
    pub(super) fn queue_install(&mut self, job: u64, snapshot: &raftpb::Snapshot) {
        let index = snapshot.metadata.as_ref().map_or(Index::ZERO, |m| m.raft_index());
        let options = restart::of_snapshot(self.state.options(), snapshot);
        // Only the first installation replaces the damaged file.
        let keeps_old = self.lacks_database() && !self.snapshots.installing();

        if let Some(lack) = &mut self.snapshots.lack {
            lack.offer = None;
        }
        self.markers.received();

        let checked = self.snapshots.checked.take().filter(|checked| checked.index == index);
        let install = InstallJob { index, options, keeps_old, checked };
        self.snapshots.received.push_back(Received { job, index, install: Some(install) });
    }

    /// Issues install jobs for the snapshots whose marker is durable.
    pub(super) fn open_received(&mut self, persisted: u64, out: &mut Outputs) {
        let durable = self.snapshots.received.iter_mut().filter(|received| received.job <= persisted);
        out.installs.extend(durable.filter_map(|received| received.install.take()));
    }

    /// Switches to the state opened from a received database.
    pub fn installed(&mut self, state: State, out: &mut Outputs) {
        let received = self.snapshots.received.pop_front().expect("a snapshot was being installed");

        // The snapshot may skip the deletion of a user or a change of password, so no token can be trusted.
        if state.auth().revision() != self.state.auth().revision() {
            out.logins.push(state::auth::Event::AllLoggedOut);
        }
        self.stats.totals.operations = self.operations();

        let old_revision = self.state.revision();
        self.state = state;
        self.snapshots.lack = None;
        self.queue.applied_index = received.index;
        self.snapshots.installed += 1;
        self.markers.installed(received.index, self.consensus.node().log_bytes(received.index));

        self.restart_compaction(out);
        self.space.follow();
        self.hub.fall_behind(old_revision);

        self.consensus.node_mut().applied(received.index);
        // A member that won an election without a database has skipped the first entry of its term.
        if let Some(term) = self.consensus.node().term_of(received.index) {
            self.reached_term(term);
        }

        // The snapshot may cover the entry with the attributes, whose result then never arrives.
        self.versions.publish_again();
        out.notices.push(Notice::SnapshotInstalled { index: received.index });
    }
}
