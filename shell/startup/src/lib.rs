//! The I/O of a start: the directories' permissions, listeners, TLS, discovery, and the answers that the crate `start` needs.

pub mod credentials;
mod directories;
pub mod discovery;
mod dropped_members;
mod error;
mod in_use;
mod inconsistency;
mod listeners;
pub mod memory;
mod opening;
mod questions;
pub mod security;
pub mod settings;

pub use directories::{DirError, DirType, identify_data_dir, is_initialized, prepare_data_directory};
pub use dropped_members::DroppedMembers;
pub use error::Error;
pub use in_use::wait_for_database;
pub use inconsistency::check_initial_hashes;
pub use listeners::{Listener, bind, client_listeners, metrics_listeners, peer_listeners};
pub use opening::{begin, open};
pub use questions::answer;
