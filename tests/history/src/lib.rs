//! Checks whether a correct cluster could have produced the responses that its clients received.
//!
//! The caller records operations with timestamps from one monotonic clock, in any unit, and runs the checkers
//! afterwards. Each checker returns `Ok` or a [`Violation`] that names a small set of conflicting operations.
//!
//! - [`Recorder`] records calls and their outcomes. A call without a response may take effect at any later time.
//! - [`Revisions`] holds the changes of each revision, as reported by watchers of the whole key space.
//! - [`order::check`] checks operations against those changes. It is fast because responses carry their revision.
//! - [`linear::check`] searches for a linearization of each key's operations, without using [`Revisions`].
//! - [`watch::check`], [`lease::check`], [`lock::check`] and [`Hashes`] check watchers, leases, locks and hashes.

mod hashes;
pub mod lease;
pub mod linear;
pub mod lock;
mod model;
mod operation;
pub mod order;
mod recorder;
mod revisions;
mod violation;
pub mod watch;

pub use hashes::Hashes;
pub use operation::{Call, Keys, Kv, Observed, Operation, Outcome, Response, Timestamp};
pub use recorder::{OperationId, Recorder};
pub use revisions::{Change, Revisions};
pub use violation::Violation;
