//! The transport between members: etcd's peer protocol (rafthttp) over HTTP/1.1. Messages in, messages out.
//!
//! It never knows what a raft message does, what a snapshot holds or who the leader is: the caller's loop steps what
//! arrives ([`Event`]) and says whom to reach ([`Transport`]). One thread, `peer`, owns every socket; a snapshot on
//! its way has a thread and a connection of its own, so that bulk never holds up heartbeats.
//!
//! Between two members there are four long-lived responses: each dials two (`msgapp`, `message`) and reads from them
//! what the other writes. Messages without a stream are posted one by one (the pipeline). Every queue is bounded, and
//! a full one drops: raft sends again. Start at [`Transport::start`].

mod batch;
mod blocking;
pub mod bootstrap;
mod dialer;
mod endpoint;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod identity;
mod mailbox;
mod node;
mod snapshot;
mod throttle;
mod totals;
mod transport;
mod verdict;
mod wire;

pub use batch::Batch;
pub use call::{
    HttpRequest, HttpResponse,
    peer::{Answer, Request, RequestError, RequestId},
};
pub use dialer::Dialer;
pub use link::Listener as Socket;
pub use totals::{PeerTotals, Totals};
pub use transport::Transport;

use proto::raftpb::Message;
use std::{
    io::Read,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// Who we are, and where received databases go.
#[derive(Clone, Debug)]
pub struct Config {
    pub member_id: u64,
    pub cluster_id: u64,
    /// `X.Y.Z`, announced to the other members; it must be a version of etcd's, or their streams to us stay closed.
    pub server_version: String,
    /// Our advertised peer URLs.
    pub peer_urls: Vec<String>,
    /// etcd: 1 s + the election timeout.
    pub dial_timeout: Duration,
    /// Where `<index>.snap.db` files are saved.
    pub snap_dir: PathBuf,
    pub sync_snap_dir: DirectorySync,
    /// Peer URLs of members that may be asked who the others are while the transport was told of none.
    pub introducers: Vec<String>,
    /// Connections open at once to those who are no members. Beyond it the slowest make room.
    pub strangers_max: usize,
    pub dialer: Dialer,
    /// A connection on which nothing moves for so long is lost: etcd's read and write deadlines.
    pub read_timeout: Duration,
    pub write_timeout: Duration,
}

/// A bound socket for the other members, and how those are met who connect: without an acceptor, in the clear.
#[derive(Debug)]
pub struct Listener {
    pub socket: Socket,
    pub acceptor: Option<Arc<tls::Acceptor>>,
}

/// Takes the events of one turn of the peer thread, in order. It must not block: heartbeats wait meanwhile.
pub type EventSink = Box<dyn FnMut(Vec<Event>) + Send>;

/// Makes the names in a directory durable. A received snapshot is refused if this fails.
pub type DirectorySync = fn(&Path) -> std::io::Result<()>;

/// Whether a received file is the database that its message tells of; why not, in words. Called on the thread that
/// received it, before anybody else hears of it.
pub type DatabaseCheck = Arc<dyn Fn(&Path, &Message) -> Result<(), String> + Send + Sync>;

/// What the world sent, or what became of what we sent.
#[derive(Debug)]
pub enum Event {
    /// Messages that one member sent or forwarded, addressed to us, none of them of a kind that raft keeps to itself, nor
    /// a `MsgSnap` that came without its database.
    Messages(Batch),
    /// Messages to this member were dropped. At most once a turn.
    Unreachable(u64),
    /// What became of a snapshot given to [`Transport::send_snapshot`]. Sent exactly once for each.
    SnapshotSent { to: u64, delivered: bool, took: Duration },
    /// A snapshot's database is durable as `<index>.snap.db`. Step the message, then answer 204 (or an error) with
    /// [`Transport::respond`].
    SnapshotReceived { message: Box<Message>, answer: RequestId },
    /// A received snapshot was answered 204, so long after its request began.
    SnapshotTaken { from: u64, took: Duration },
    /// A look at the smoothed round-trip time of one of a peer's two probes (zero: none succeeded yet).
    RoundTrip { id: u64, smoothed: Duration },
    /// A peer says that this member was removed from the cluster for good. Sent once.
    Removed,
    /// A stream, post or snapshot succeeded after none had.
    Active(u64),
    /// An active peer's stream, post or snapshot failed, or it was removed.
    Inactive { id: u64, reason: String },
    /// A request on a peer port for anything but raft; its body has at most [`BODY_BYTES_MAX`].
    Http { id: RequestId, request: HttpRequest },
    /// The end of a [`Request`].
    Response { token: u64, result: Result<Answer, RequestError> },
}

/// Largest body of a request that is handed up, in bytes. etcd's limit for lease requests.
pub const BODY_BYTES_MAX: usize = 64 << 10;

/// A database image and its exact length.
pub struct Image {
    pub bytes: u64,
    pub reader: Box<dyn Read + Send>,
}

/// Requests under way at once.
pub const REQUESTS_MAX: usize = 1024;
