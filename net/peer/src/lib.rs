//! The transport between members: etcd's peer protocol (rafthttp) over HTTP/1.1. Start at [`Transport::start`].
//!
//! The main loop sends messages through [`Transport`] and receives [`Event`]s. One thread, `peer`, runs all sockets in
//! a poll loop. The exception is a snapshot transfer, which gets its own thread and connection so that it cannot delay
//! heartbeats. On a small machine, the main loop does most of the thread's work itself ([`Transport::run_inline`]).
//!
//! Two members share four streams, which are long-lived HTTP responses: each member dials two (`msgapp` and `message`)
//! and reads from them. While no stream is open, each message is sent as a POST request (the pipeline). All message
//! queues are bounded. A full queue drops messages, and raft retransmits them.
//!
//! The peer port reveals the cluster ID to any client, so knowing the ID does not prove membership. Therefore:
//! - raft requests must name a known member as their sender (`node/server.rs`, `node/inbound.rs`);
//! - new members are learned from known members, never from the unknown sender (`node/member_lookup.rs`);
//! - non-members and each member have separate connection limits (`node/slots.rs`);
//! - a received database must pass [`DatabaseCheck`] before raft sees its snapshot.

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
mod post_error;
mod runner;
mod snapshot;
mod throttle;
mod totals;
mod transport;
mod wire;

pub use batch::Batch;
pub use call::{
    HttpRequest, HttpResponse,
    peer::{ReceivedResponse, Request, RequestError, RequestId},
};
pub use dialer::Dialer;
pub use dns::host::{LookupError, Resolver, resolve};
pub use link::Listener as Socket;
pub use totals::{DialFault, PeerTotals, Totals};
pub use transport::Transport;

use proto::raftpb::Message;
use std::{
    any::Any,
    io::Read,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use units::MemberId;

/// The local member's identity and the transport's settings.
#[derive(Clone, Debug)]
pub struct Config {
    pub member_id: MemberId,
    pub cluster_id: u64,
    pub mode: Mode,
    /// A digest of the cluster's token, under `auto`. A member with another one is heard only at its registered URLs.
    pub token_digest: Option<u64>,
    /// The `X.Y.Z` version announced to other members. It must be an etcd version, or they refuse to open streams.
    pub server_version: String,
    /// Our advertised peer URLs.
    pub peer_urls: Vec<String>,
    /// Time limit for connecting to another member. etcd uses 1 s plus the election timeout.
    pub dial_timeout: Duration,
    /// The directory in which received databases are saved as `<index>.snap.db`.
    pub snap_dir: PathBuf,
    pub sync_snap_dir: DirectorySync,
    /// Called with `snap_dir` after each chunk of a received database. It may delete old files there.
    pub make_room: fn(&Path),
    /// Peer URLs from which to fetch the member list while the transport knows no other member.
    pub seed_urls: Vec<String>,
    /// Limit on the bytes of entries that wait in one stream to a member, and on those from one member that wait for the main
    /// loop. Beyond it, messages with entries are dropped.
    pub queued_bytes_max: usize,
    /// Limit on open connections from non-members. At the limit, the connection with the oldest request is evicted.
    pub non_member_connections_max: usize,
    pub dialer: Dialer,
    /// etcd's read deadline: a connection is closed if expected input does not arrive for this long.
    pub read_timeout: Duration,
    /// etcd's write deadline: a connection is closed if writing its output makes no progress for this long.
    pub write_timeout: Duration,
}

/// How the local host becomes a member. This decides how the transport refuses raft requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// An operator manages the membership. All responses are etcd's.
    Manual,
    /// The member may have the address of a dead member. A message for another member gets 503 instead of etcd's 403,
    /// which a Go sender would take for its own removal.
    Auto,
    /// The host is not a member yet, and the IDs in [`Config`] are unused. All of raft's paths get 503.
    Newcomer,
}

/// A bound peer port. Without an acceptor, it serves plaintext.
#[derive(Debug)]
pub struct Listener {
    pub socket: Socket,
    pub acceptor: Option<Arc<tls::Acceptor>>,
}

/// Receives the events of one iteration of the peer thread, in order. It must not block, or heartbeats are delayed.
pub type EventSink = Box<dyn FnMut(Vec<Event>) + Send>;

/// Syncs a directory, so that the names of its files survive a crash. A received snapshot is refused if this fails.
pub type DirectorySync = fn(&Path) -> std::io::Result<()>;

/// Checks that a received file is the database that the snapshot message describes. It runs on the receiving thread,
/// before the file gets its final name and the main loop is notified.
pub type DatabaseCheck = Arc<dyn Fn(&Path, &Message) -> Result<CheckResult, String> + Send + Sync>;

/// The result of a passed [`DatabaseCheck`]. The transport only carries it to the main loop.
pub type CheckResult = Box<dyn Any + Send>;

/// Input from other members, or the result of sending to them.
#[derive(Debug)]
pub enum Event {
    /// Raft messages that one member sent or forwarded to the local member. They never include `MsgSnap`, or a type
    /// that raft uses only internally, such as `MsgHup`.
    Messages(Batch),
    /// Messages to the member with this ID were dropped. Reported at most once per member and iteration of the peer
    /// thread.
    Unreachable(MemberId),
    /// Both streams from the member with this ID have closed, and it has refused a new connection. So its process has
    /// most likely ended. Reported once until a stream is open again.
    Refused(MemberId),
    /// The result of [`Transport::send_snapshot`]. Reported exactly once for each call.
    SnapshotSent { to: MemberId, delivered: bool, took: Duration },
    /// A snapshot's message has arrived. Its database is read only if the caller sends 204 with [`Transport::respond`]. Any
    /// other response goes to the sender.
    SnapshotAnnounced { message: Box<Message>, request_id: RequestId },
    /// A received database is durable as `<index>.snap.db`. The caller must pass the message to raft, then send 204 or
    /// an error with [`Transport::respond`].
    SnapshotReceived { message: Box<Message>, checked: CheckResult, request_id: RequestId },
    /// A received snapshot was acknowledged with 204. `took` is measured from the start of its request.
    SnapshotAccepted { from: MemberId, took: Duration },
    /// A periodic report of the smoothed round-trip time to the member `id`; zero until a probe succeeds. As in etcd,
    /// each peer has two probers, and each of them reports separately.
    RoundTrip { id: MemberId, smoothed: Duration },
    /// A peer reports that the local member was permanently removed from the cluster. Reported once.
    Removed,
    /// A caller has asked for a stream, but is no member. `urls` are the peer URLs that it claims. A caller with another
    /// cluster ID `is_foreign`, and is reported only to a member without peers. At most a few calls per second are reported.
    UnknownCaller { id: MemberId, urls: Vec<String>, is_foreign: bool },
    /// The peer with this ID has become active: a stream, POST request or snapshot transfer to it succeeded.
    Active(MemberId),
    /// The peer `id` is no longer active: a stream, POST request or snapshot transfer to it failed, or it was removed.
    Inactive { id: MemberId, reason: String },
    /// The peer `id` has shown whether it honors the term tag of a proposal. A tagged proposal never reaches the raft of
    /// a process that does not.
    TermTags { id: MemberId, honored: bool },
    /// A request on the peer port for a path other than raft's. Its body has at most [`BODY_BYTES_MAX`] bytes.
    Http { id: RequestId, request: HttpRequest },
    /// The result of a [`Request`].
    Response { token: u64, result: Result<ReceivedResponse, RequestError> },
}

/// Maximum body size of an [`Event::Http`] request, in bytes. This is etcd's limit for lease requests.
pub const BODY_BYTES_MAX: usize = 64 << 10;

/// A database image and its exact length.
pub struct Image {
    pub bytes: u64,
    pub reader: Box<dyn Read + Send>,
}

/// Limit on [`Request`]s in flight.
pub const REQUESTS_MAX: usize = 1024;
