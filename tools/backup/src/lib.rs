//! `quorate backup`: ships a member's log to a store, and restores any moment of it. `README.md` has the format.
//!
//! A *chain* is a folder with one base snapshot and log objects. Each log object names its predecessor's digest, and a
//! path from the first to a last one is a *branch*. Objects never change, and no two have the same name, so writers
//! need no lock: two that continue one chain at once only make two branches.
//!
//! A *mark* ties a log index to a time. A *note* is an object whose name states a fact about its chain, such as which
//! chain it continues.
//!
//! The backup ships the log and not watch events, because entries hold leases and users too, and the state machine replays
//! them without a clock. Names hold the metadata and a digest of the content. So a host needs no local state, and a second
//! writer only costs space.
//!
//! Invariants:
//! - A branch holds only committed entries, of one history, without a gap.
//! - Two chains are of one history only on evidence, and nothing is deleted for the sake of another history.
//! - A restore reads only objects whose digest it has checked.
//! - Standing by, continuing a branch and retention need only the names, and so no private key.
//!
//! Start at [`writer`] and [`replay`].

mod archive;
mod candidate;
mod catalog;
mod commands;
mod error;
pub mod flags;
mod format;
mod inventory;
mod label;
mod location;
pub mod moment;
mod prospect;
mod provision;
mod replay;
mod retention;
mod source;
mod store;
mod writer;

#[cfg(test)]
mod tests;

pub use candidate::age;
pub use catalog::{Span, Target};
pub use commands::{COMMAND, DAMAGED, explain_damage, run};
pub use error::Error;
pub use inventory::{ChainSummary, Inventory, Period};
pub use location::StoreAccess;
pub use prospect::{LatestState, Prospect};
pub use provision::Provision;
pub use replay::Replayed;
pub use source::{REVISION_MARGIN, Rebuilt, ReplayOptions, Source, TargetOptions, Wanted, target};
