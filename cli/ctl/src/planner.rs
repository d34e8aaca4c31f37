//! Plans and carries out a restore, for the commands `quorate restore`, `backup seed` and `cluster recover`.
//!
//! A command reads each [`Source`], looks for members that are still [`running`], and lets [`choice`] pick one source.
//! The [`Plan`] then says which writes are lost, and replaces the data of the [`Host`].
//!
//! The planner is in this crate because `etcdctl` links nothing of `tools/`.

pub mod choice;
mod directory;
mod host;
mod plan;
pub mod report;
pub mod running;
pub(crate) mod scheme;
mod source;

pub use directory::Directory;
pub use host::Host;
pub use plan::Plan;
pub use source::{BackupInfo, Damage, Data, Kind, Source, salvage_advice};

use cobra::exit::{self, Failure};

/// The failure of a command that has not changed any data yet.
pub fn refused(cause: impl std::fmt::Display) -> Failure {
    Failure::new(exit::ERROR, format!("nothing was changed: {cause}"))
}
