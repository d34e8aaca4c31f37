//! The inputs and outputs of the server's state machine. They are exchanged with the *driver*, the code that does the I/O.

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

/// Work that the server's state machine hands to its driver, the code that does the I/O and runs background jobs.
#[derive(Debug)]
pub enum Output {
    /// Write to the WAL. The driver reports the result as [`JobResult::Logged`].
    Log(LogJob),
    /// Commit a batch of changes to the database. The driver reports the result as [`JobResult::Committed`].
    Commit(Batch),
    /// Install a received snapshot. The driver reports the result as [`JobResult::Installed`].
    Install(InstallJob),
    /// Defragment the database. The driver reports the result as [`JobResult::Defragmented`]. `requested` is true if a client has
    /// asked for the defragmentation and waits for it. `read_tx` is a read transaction on the database before the
    /// defragmentation. The new file must not exceed `bytes_max` or the size of the current file, whichever is larger.
    Defragment { requested: bool, bytes_max: u64, read_tx: ReadTx },
    /// Run a read-only job, such as a large range request, on a background thread. The driver reports the result as
    /// [`JobResult::Read`].
    Read(ReadJob),
    /// Hash or compare a password, or sign or verify a token. The driver reports the result as [`JobResult::Secret`].
    Secret(SecretJob),
    /// Delete the oldest WAL segments and snapshot files that exceed the configured maximum counts. The driver reports no result.
    Purge(Retention),
    /// Raft messages for other members. The list is not empty.
    Messages(Vec<Message>),
    /// Send a snapshot to a follower. The driver reports the outcome as [`PeerEvent::SnapshotSent`].
    Snapshot(SnapshotJob),
    /// Send an HTTP request to another member. The driver reports the outcome as [`PeerEvent::Response`], also if the
    /// request fails or times out.
    Request(Request),
    /// Send this HTTP response to a peer. It answers a [`PeerEvent::Request`], a [`PeerEvent::SnapshotAnnounced`] or a
    /// [`PeerEvent::SnapshotReceived`].
    Response(RequestId, HttpResponse),
    /// The server has dropped an incoming raft message, because no correctly working peer would have sent it.
    MessageRefused(Refused),
    /// An event of the autopilot, which manages the membership. The driver answers an [`auto::Event::LookUp`] with
    /// [`PeerEvent::Addresses`].
    Auto(auto::Event),
    /// An event of the background checks and repairs. The driver answers an [`upkeep::Event::MeasureDisks`] with
    /// [`JobResult::DiskSpace`].
    Upkeep(upkeep::Event),
    /// Start to accept clients: this member has published its name and URLs to the cluster, and its data can be trusted.
    /// The server emits this only once.
    AcceptClients,
}

/// The result of a job that the driver has run for an [`Output`].
#[derive(Debug)]
pub enum JobResult {
    Logged(Vec<LogDone>),
    Committed(ReadTx),
    Installed(Box<State>),
    /// A read transaction on the defragmented database. After an error the database is unchanged.
    Defragmented(Result<ReadTx, Abandoned>),
    Read(ReadDone),
    DiskSpace(upkeep::DiskSpace),
    Secret {
        ticket: u64,
        result: SecretResult,
    },
    /// The driver has started a job of its own and has already handled the result. It tells the server only so that the
    /// result counts towards the maximum number of job results in one iteration of the main loop.
    HandledByDriver,
}

/// Input from the transport between members.
#[derive(Debug)]
pub enum PeerEvent {
    /// Raft messages other than snapshots.
    Messages(Vec<Message>),
    /// A raft snapshot message has arrived, but not yet the database that follows it. The transport receives the
    /// database only if the server responds with the status 204.
    SnapshotAnnounced {
        id: RequestId,
        message: Box<Message>,
    },
    /// A raft snapshot message whose database has been received, and is durable on the local disk.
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
    /// The connections to this peer have closed, and the peer has refused a new one, so its process has probably died.
    /// Reported once each time that this happens.
    Refused(MemberId),
    Connected(MemberId),
    Disconnected(MemberId),
    /// Reports whether the peer `id` honors term tags. A term tag is an addition to a proposal that a follower forwards: it names
    /// the only raft term in which the leader may append that proposal. Go etcd ignores it. A driver that reports `true` must
    /// never deliver a tagged proposal twice, or to a process that ignores tags, even if the peer restarts with another binary.
    TermTags {
        id: MemberId,
        honored: bool,
    },
    /// A peer reports that the cluster has removed the local member.
    Removed,
    /// The transport has refused a connection from a process that is not a member of this cluster. `urls` are the peer
    /// URLs that the process claims to have.
    UnknownCaller {
        id: MemberId,
        urls: Vec<String>,
        /// True if the connecting process has sent a cluster ID that differs from the local member's.
        is_foreign: bool,
    },
    Addresses(auto::Addresses),
    /// The desired number of members, as read from `--quorate-cluster-size-file`.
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

/// The points in one iteration of the server's main loop at which the driver (the code that runs the loop) can take
/// measurements or inject faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// A heartbeat interval has passed, and the timers have run. Most iterations of the main loop skip this phase.
    Ticked,
    BeforeApply,
    /// Raft has run and entries are applied. The resulting outputs have not yet been passed to the driver.
    AfterApply {
        applied_entries: bool,
        changed_keys: bool,
    },
    /// The server has queued its responses to `calls` finished proposals and linearizable reads, but has not sent them yet.
    Answered {
        calls: usize,
    },
    /// All responses of this iteration of the main loop are queued, and are about to be sent to the clients.
    Delivering,
}

/// The reason why a server has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    ShutDown,
    Removed,
    /// Another process is running with this member's ID, and the local process was started on a copy of that process's data.
    Cloned,
    /// The member has bootstrapped a new cluster (for example after losing its data), while its original cluster still
    /// runs with the same cluster ID and lists it as a member.
    Stray,
    /// The member must be started again to continue the repair of its data.
    Restart,
    /// The member uses automatic membership (`auto`), and must move its data aside and join the cluster again without
    /// data. See [`auto::set_aside`].
    Rejoin(auto::Rejoin),
}
