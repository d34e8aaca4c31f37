//! Wraps the `raft` crate, which no other module uses. Start at [`Node`].
//!
//! The wire and the log use only [`proto::raftpb`], never the crate's `eraftpb`. `convert` translates the differences:
//! configuration change types, message fields 13 to 16, and message types above 18. The module does no I/O, and
//! election jitter comes from a seed.

mod convert;
mod guard;
#[cfg(test)]
mod hostile;
mod log_window;
mod node;
mod slog_bridge;

pub use convert::Refused;
pub use guard::check_snapshot;
pub use node::{
    Conflict, LostEntries, Node, NodeConfig, NodeLog, Output, PeerProgress, Persist, RaftStatus, ReadIndex,
    Reluctance, Return, ReturnStage, Role, WalPolicy,
};
