//! Sends snapshots to lagging peers, and installs those received from the leader.
//!
//! Sending: if the WAL lacks the entries that a follower needs, the applied state is committed to the backend, and the snapshot
//! message is sent with exactly that state. The WAL entries after the snapshot are kept until the follower has caught up.
//!
//! Receiving: the database is checked and durable before raft sees the message. The snapshot's record is written to the
//! WAL. Then the caller of [`Member`] puts the database file in place, and the [`State`] opened from it replaces the
//! old one. Nothing is applied meanwhile. Watchers then catch up from history.
//!
//! The new state is fully built before it replaces the old one, so the order in which its parts are restored does not
//! matter. The server refuses further snapshots during an installation.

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

/// A snapshot that was received from a peer and is not installed yet.
#[derive(Debug)]
struct Received {
    /// The sequence number of the WAL write that records this snapshot.
    job: u64,
    index: Index,
    /// The job that installs the snapshot's database; `None` once it has been passed out in [`Outputs::installs`].
    install: Option<InstallJob>,
}

/// A snapshot message that waits until its state is committed to the backend.
#[derive(Debug)]
struct Outgoing {
    /// The snapshot is sent once the backend has committed this many batches in total.
    after_batch: u64,
    message: raftpb::Message,
}

#[derive(Debug, Default)]
pub(super) struct Snapshots {
    /// The `MsgSnap` messages to send, for which no snapshot of the applied state has been taken yet.
    wanted: VecDeque<raftpb::Message>,
    waiting: Vec<Outgoing>,
    /// Peers with a snapshot in flight. The value is true if the snapshot replaces the peer's corrupted database.
    sending: BTreeMap<MemberId, bool>,
    pub(super) pauses: SnapshotPauses,
    /// The validated database of a received snapshot that this member has accepted. It is kept here until the snapshot
    /// is queued for installation in `received`.
    checked: Option<Box<Checked>>,
    received: VecDeque<Received>,
    /// The number of snapshots that this process has installed.
    installed: u64,
    /// Set while this member takes part in raft without a database, because its own is corrupted. A snapshot from a
    /// peer ends this.
    pub(super) lack: Option<Lack>,
    /// True while this member must not send snapshots, because its data may differ from the majority's; see
    /// [`Member::withhold_database`].
    is_withheld: bool,
}

impl Snapshots {
    /// True while a received snapshot is about to replace the state. No entry may be applied meanwhile, and no backend
    /// commit started.
    pub(super) fn installing(&self) -> bool {
        !self.received.is_empty()
    }
}

impl Member {
    /// Stops or resumes sending this member's database to peers, so that data that differs from the majority's does not
    /// spread. A transfer that has already begun continues.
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

    /// Takes a snapshot of the applied state for the queued `MsgSnap` messages. They are sent once the backend has
    /// committed that state.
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

        // Snapshots are normally sent after a backend commit. If there is nothing to commit, none will follow, so try at once.
        self.send_snapshots(out);
    }

    /// Outputs the outgoing snapshots whose state the backend has committed. Call it after each backend commit, so that
    /// the database that is sent contains no later commit.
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

    /// The raft index of the received snapshot that is being installed, if there is one. It is waiting for its WAL
    /// record to be written, or for its database to be opened.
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
                action = "find the cause in the previous log line",
                see = "docs/members.md#if-snapshots-repeat";
                "pausing snapshots to a member after a failed transfer"
            );
        } else if was_offer {
            pauses.forget(peer);
        } else if !self.consensus.honors_tags(peer) {
            // The peer may be Go etcd, which after a snapshot considers itself overloaded until it applies an entry. An
            // idle cluster would produce no entry, so append an empty one.
            self.append_empty();
        }

        self.consensus.node_mut().report_snapshot(peer, delivered);
    }

    /// The number of snapshot transfers to `peer` that were begun since it was last up to date.
    pub fn snapshots_in_a_row(&self, peer: MemberId) -> u32 {
        self.snapshots.pauses.count(peer).saturating_add(self.is_sending_snapshot(peer).into())
    }

    /// Call this when the connections to `peer` have closed. It ends the backoff between snapshots to that peer, since
    /// an operator may be fixing it.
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

        // Keep the validated database of a received snapshot only if this member has accepted the snapshot. Otherwise
        // drop it, to free its memory.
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

    /// Queues the installation of a received snapshot. It starts once the WAL write with the sequence number `job` is durable.
    pub(super) fn queue_install(&mut self, job: u64, snapshot: &raftpb::Snapshot) {
        let index = snapshot.metadata.as_ref().map_or(Index::ZERO, |m| m.raft_index());
        let options = restart::of_snapshot(self.state.options(), snapshot);
        // If this member's database is corrupted and several snapshots are queued, only the first one replaces the
        // corrupted file.
        let replaces_damaged = self.lacks_database() && !self.snapshots.installing();

        if let Some(lack) = &mut self.snapshots.lack {
            lack.offer = None;
        }
        self.markers.received();

        let checked = self.snapshots.checked.take().filter(|checked| checked.index == index);
        let install = InstallJob { index, options, replaces_damaged, checked };
        self.snapshots.received.push_back(Received { job, index, install: Some(install) });
    }

    /// Issues install jobs for the received snapshots whose WAL record is durable.
    pub(super) fn open_received(&mut self, persisted: u64, out: &mut Outputs) {
        let durable = self.snapshots.received.iter_mut().filter(|received| received.job <= persisted);
        out.installs.extend(durable.filter_map(|received| received.install.take()));
    }

    /// Switches to the state opened from a received database.
    pub fn installed(&mut self, state: State, out: &mut Outputs) {
        let received = self.snapshots.received.pop_front().expect("a snapshot was being installed");
        // A snapshot normally lies beyond the applied index. But a member with a corrupted database advances its applied index
        // without storing the entries' writes, so it also accepts a replacement database at exactly that index.
        let is_replacement = self.lacks_database() && received.index == self.queue.applied_index;
        assert!(
            received.index > self.queue.applied_index || is_replacement,
            "a snapshot is beyond the applied index"
        );

        // The snapshot may skip the deletion of a user or a change of password, so invalidate all auth tokens if the
        // auth revision has changed.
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
        self.follow_moves();
        self.space.follow();
        self.hub.fall_behind(old_revision);

        self.consensus.node_mut().applied(received.index);
        // This member may have become the leader while its database was corrupted. It has then skipped the empty entry
        // that begins its term, at which a leader normally takes over lease expiry, so do that now.
        if let Some(term) = self.consensus.node().term_of(received.index) {
            self.reached_term(term);
        }

        // Publish this member's attributes again. The snapshot may cover the entry that carried them, whose result then
        // never arrives.
        self.versions.publish_again();
        out.notices.push(Notice::SnapshotInstalled { index: received.index });
    }
}
