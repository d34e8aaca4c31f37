//! Plans and carries out a restore. `quorate restore`, `backup seed` and `cluster recover` are its fronts.
//!
//! A front reads each [`Source`], asks who is still [`running`], and lets [`choice`] pick one. The [`Plan`] then says what
//! is given up, and writes the data of the [`Host`]. It lives here because `etcdctl` links nothing of `tools/`.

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
pub use source::{Damage, Data, Kind, Shipped, Source, salvage};

use cobra::exit::{self, Failure};

pub fn refused(cause: impl std::fmt::Display) -> Failure {
    Failure::new(exit::ERROR, format!("nothing was changed: {cause}"))
}
