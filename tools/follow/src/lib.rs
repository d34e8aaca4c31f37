//! Follows a running member from outside, for `quorate backup` and `quorate trial`. The member may be Go etcd.
//!
//! [`Base::take`] saves a snapshot through the client port, and returns the [`Tail`] of committed entries after it, which
//! come from the member's log files. A [`Replica`] applies them to the snapshot. Nothing here writes to the member's
//! files, locks them, or proposes an entry.

mod base;
mod commits;
mod error;
mod event_loop;
pub mod flags;
mod held;
mod interrupt;
mod member;
mod remote;
mod replica;
mod scratch;
pub mod snapshot;
mod tail;

pub use ::member::committed::Position;
pub use ::member::restart::recover::Remains;
pub use base::{Base, CHECKSUM_BYTES};
pub use error::{Error, Lost};
pub use event_loop::event_loop;
pub use interrupt::{Interrupt, run_blocking};
pub use member::{Hash, Member, Probe, Sink, Witness};
pub use messages::log::EntryId;
pub use remote::Remote;
pub use replica::{Kind, Replica, working_copy_options};
pub use scratch::Scratch;
pub use state::ApplyChecks;
pub use tail::{Log, LogEnd, Tail};
