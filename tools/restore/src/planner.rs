//! Plans and carries out a restore, for the commands `quorate restore` and `backup seed`.
//!
//! A command reads each [`Source`], looks for members that are still [`running`], and lets [`choice`] pick one source.
//! The [`Plan`] then says which writes are lost, and replaces the data of the [`Host`].

pub mod choice;
mod directory;
mod host;
mod plan;
pub mod report;
pub mod running;
mod source;

pub use directory::Directory;
pub use host::Host;
pub use plan::Plan;
pub use source::{BackupInfo, Damage, Data, Kind, Source, salvage_advice};
