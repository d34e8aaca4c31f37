//! A whole etcd member as one deterministic state machine: the client API, raft and the replicated state, the timers, the
//! background checks and repairs (`upkeep`), and the requests to other members.
//!
//! A [`Driver`] does the I/O of a [`Server`] and runs its main loop, of which one iteration is a *turn*. `bin/etcd`
//! drives the server with threads and sockets, `tests/sim` with simulated ones, and [`inline`] runs every job on the
//! caller's thread. A driver must:
//!
//! 1. Call [`Server::turn`] when an input has arrived, and at the latest at [`Server::wake_at`].
//! 2. Hand over inputs when the turn asks for them, each kind in the order of arrival. The turn decides the order of
//!    the kinds.
//! 3. Start each [`Output`] without blocking. Log jobs run in order. Commits, installs and defragmentations share a
//!    second ordered queue. Other jobs may finish in any order, and raft messages may be lost.
//! 4. Report the end of every job, snapshot transfer and peer request as its [`Output`] describes.
//! 5. End the process at once if a turn or a job returns a [`Fault`]. If its cause is corruption, record that first and start
//!    again; see [`upkeep::repair`].
//! 6. When a turn returns an [`Exit`], let the queued log jobs and commits finish, then end the process.

mod config;
pub mod inline;
mod io;
mod leaderless;
mod peer_requests;
mod root_password;
mod server;
mod shutdown;
mod standing;
mod timers;

pub use config::Config;
pub use io::{Exit, JobResult, Output, PeerEvent, Phase};
pub use leaderless::{LeaderNotice, NoLeader, SilentVoter};
pub use member::Fault;
pub use root_password::{OpenCluster, RootPassword};
pub use server::{
    Driver, Port, ROUTES, RaftOnly, Route, RouteReply, RouteRequest, Server, verdict_response, versions,
};
pub use standing::Standing;
