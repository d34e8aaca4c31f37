//! The values that pass between a server and its driver.

use api::auth::secret::{SecretJob, SecretResult};
use backend::{Abandoned, Batch, ReadTx};
use call::{
    HttpRequest, HttpResponse,
    peer::{ReceivedResponse, Request, RequestError, RequestId},
};
use member::{
    InstallJob, SnapshotJob,
    log_writer::{LogDone, LogJob},
    raft::Refused,
    reader::{ReadDone, ReadJob},
    restart::Checked,
    retention::Retention,
};
use proto::raftpb::Message;
use state::State;
use units::MemberId;

/// Work that the server hands to its driver.
#[derive(Debug)]
pub enum Output {
    /// Reported with [`JobResult::Logged`].
    Log(LogJob),
    /// Reported with [`JobResult::Committed`].
    Commit(Batch),
    /// Reported with [`JobResult::Installed`].
    Install(InstallJob),
    /// Reported with [`JobResult::Defragmented`]. `requested` is true if a client waits for it; `read_tx` is a read
    /// transaction on the database before the defragmentation. The copy may outgrow the file only up to `bytes_max`.
    Defragment { requested: bool, bytes_max: u64, read_tx: ReadTx },
    /// Reported with [`JobResult::Read`].
    Read(ReadJob),
    /// Reported with [`JobResult::Secret`].
    Secret(SecretJob),
    /// Delete the oldest log segments and snapshot files beyond the configured counts. The driver reports no result.
    Purge(Retention),
    /// Raft messages for other members. The list is not empty.
    Messages(Vec<Message>),
    /// Reported with [`PeerEvent::SnapshotSent`].
    Snapshot(SnapshotJob),
    /// Reported with [`PeerEvent::Response`], also if it fails or times out.
    Request(Request),
    /// The response to a [`PeerEvent::Request`], a [`PeerEvent::SnapshotAnnounced`] or a [`PeerEvent::SnapshotReceived`].
    Response(RequestId, HttpResponse),
    /// A raft message was dropped because a correct member would not send it.
    MessageRefused(Refused),
    /// [`auto::Event::LookUp`] is reported with [`PeerEvent::Addresses`].
    Auto(auto::Event),
    /// [`upkeep::Event::MeasureDisks`] is reported with [`JobResult::DiskSpace`].
    Upkeep(upkeep::Event),
    /// The cluster knows this member's name and URLs, and its data can be trusted. This is output once.
    AcceptClients,
}

/// The result of a job.
#[derive(Debug)]
pub enum JobResult {
    Logged(Vec<LogDone>),
    Committed(ReadTx),
    Installed(Box<State>),
    /// After an error the database is unchanged.
    Defragmented(Result<ReadTx, Abandoned>),
    Read(ReadDone),
    DiskSpace(upkeep::DiskSpace),
    Secret {
        ticket: u64,
        result: SecretResult,
    },
    /// The driver has itself handled the result of a job that it started. This counts towards the turn's limit on job
    /// results.
    HandledByDriver,
}

/// Input from the transport between members.
#[derive(Debug)]
pub enum PeerEvent {
    /// Raft messages other than snapshots.
    Messages(Vec<Message>),
    /// A snapshot message whose database has not been read yet. It is read only after a response with the status 204.
    SnapshotAnnounced {
        id: RequestId,
        message: Box<Message>,
    },
    /// A snapshot message whose database is already durable here.
    SnapshotReceived {
        id: RequestId,
        message: Box<Message>,
        checked: Option<Box<Checked>>,
    },
    SnapshotSent {
        to: MemberId,
        delivered: bool,
    },
    /// Messages to the peer with this ID were dropped.
    Unreachable(MemberId),
    /// The connections to this peer have closed, and it has refused a new one. Reported once for each such loss.
    Refused(MemberId),
    Connected(MemberId),
    Disconnected(MemberId),
    /// A peer has shown whether it honors the term tag of a proposal. A driver that reports `true` must never deliver a
    /// tagged proposal twice, or to a process that ignores the tag, even if the peer restarts as another program.
    TermTags {
        id: MemberId,
        honored: bool,
    },
    /// A peer reports that the cluster has removed the local member.
    Removed,
    /// A caller with this cluster's ID was refused because it is no member. `urls` are the peer URLs that it claims.
    UnknownCaller {
        id: MemberId,
        urls: Vec<String>,
    },
    Addresses(auto::Addresses),
    /// The number in `--quorate-cluster-size-file`.
    ClusterSize(usize),
    /// An HTTP request on the peer port that is not part of raft.
    Request {
        id: RequestId,
        request: HttpRequest,
    },
    Response {
        token: u64,
        result: Result<ReceivedResponse, RequestError>,
    },
}

/// The points of a turn at which a driver can take measurements or inject faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// A heartbeat interval has passed. Most turns skip this phase.
    Ticked,
    BeforeApply,
    /// Raft has run and entries are applied. The resulting outputs have not been handed over.
    AfterApply {
        applied_entries: bool,
        changed_keys: bool,
    },
    /// The responses to this many proposals and reads are in the outbox.
    Answered {
        calls: usize,
    },
    /// The outbox is complete, and is delivered next.
    Delivering,
}

/// The reason why a server has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    ShutDown,
    Removed,
    /// Another process is this member, and this one runs on a copy of its data.
    Cloned,
    /// The member has founded a cluster of its own, while the cluster with the same IDs runs and counts on it.
    Stray,
    /// The member's repair goes on after another start.
    Restart,
    /// The member runs under `auto`, and must start over as a newcomer. See [`auto::set_aside`].
    Rejoin(auto::Rejoin),
}
