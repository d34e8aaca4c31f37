//! Imitates other hosts for the members that `kit` launches.
//!
//! | a test needs | it uses |
//! |---|---|
//! | a disk with caps, counters or power cuts | [`Volume`], inside [`in_sandbox`] |
//! | a database that has been in use | [`aged`] |

pub mod aged;
pub mod gateway;
mod system;
mod volume;

pub use system::{copy, in_sandbox, list, mount_memory, occupied_bytes};
pub use volume::{Caps, Counters, FileSystem, Volume};
