//! Returns the keys of a prefix to an earlier state, which comes from the cluster's history or from a backup.
//!
//! [`plan()`] and [`apply()`] each compare that state with the cluster at one revision, key by key, so their memory does not
//! grow with the number of keys. Only names are kept: of Kubernetes' objects and their owners, and of the keys that
//! [`Undo::keeps_later`] protects.
//!
//! Invariants:
//! - A write takes effect only if its key still has the mod revision that was compared. So a transaction can be sent
//!   again after a lost response, and an interrupted run can be repeated.
//! - A key never loses its lease. If the lease has ended, the key is not written.
//! - The rules of limits and moves are never written, and nothing is if a limit is known to lack room.

mod apply;
mod comparison;
mod order;
mod plan;
mod request;
mod rows;
mod warnings;
mod write;

pub use apply::{Applied, Reason, Skipped, apply};
pub use comparison::Action;
pub use plan::{Counts, Detail, Plan, Step, plan};
pub use request::{Past, Undo};
pub use warnings::Warning;
