//! Imitates other hosts for the members that `kit` launches.
//!
//! | a test needs | it uses |
//! |---|---|
//! | a disk with caps, counters or power cuts | [`Volume`], inside [`in_sandbox`] |
//! | peers that are far apart | [`Link`] |
//! | a database that has been in use | [`aged`] |

pub mod aged;
pub mod gateway;
mod link;
mod system;
mod volume;

pub use link::Link;
pub use system::{copy, in_sandbox, list, mount_memory, occupied_bytes};
pub use volume::{Caps, Counters, FileSystem, Volume};
