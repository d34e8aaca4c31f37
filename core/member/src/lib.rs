//! One member as a deterministic state machine: raft, the log, the applied state and the watchers.
//!
//! The crate uses no sockets, threads, clocks or unseeded randomness. The caller, called the *driver*, passes the time
//! in, runs the stages and moves jobs between them. The stages are [`consensus`] and applying entries (both inside
//! [`Member`]), writing the WAL ([`log_writer`]), committing to the backend, and long reads ([`reader`]).
//!
//! An entry is applied only after it is committed, and its result is returned only after it is applied. A snapshot
//! record (a *marker*) is written to the WAL only when the backend is durable up to its index.
//!
//! Start at [`Member`]. [`restart`] loads its parts from a data directory.

pub mod auto_compaction;
pub mod committed;
pub mod comparison;
pub mod consensus;
mod demand;
pub mod fault;
pub mod journal;
pub mod log_reader;
pub mod log_writer;
mod member;
pub mod outputs;
pub mod proposal;
pub mod raft;
pub mod reader;
pub mod request_id;
mod requester;
pub mod restart;
pub mod retention;
mod space;
pub mod timeline;
pub mod times;

pub use backend::{Abandoned, ReadTx};
pub use demand::Demand;
pub use fault::{Cause, Fault};
pub use member::{ApplyRule, Confirmation, LongEntry, LongEntryApplied, Member, RaftHalf, Settings};
pub use outputs::{Notice, Outputs, SnapshotJob, Totals};
pub use requester::InternalRequester;
pub use restart::InstallJob;
pub use space::DefragJob;
