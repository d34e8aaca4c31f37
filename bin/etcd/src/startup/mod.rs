//! The steps of a start that need no storage: what kind of directory the data lies in, whether it can be written,
//! which addresses to listen on, and how a member without data begins.
//! Opens no data file.

mod bootstrap;
mod data_dir;
pub mod discovery;
pub mod force_new_cluster;
mod in_use;
mod inconsistency;
mod joining;
mod listeners;
mod lost;
mod new_cluster;
pub mod security;
pub mod settings;
mod tokens;

pub use bootstrap::{Start, begin};
pub use data_dir::{DirType, identify_data_dir, is_initialized, prepare_directories, prepare_directory};
pub use in_use::wait_for_database;
pub use inconsistency::check_initial_hashes;
pub use joining::Remote;
pub use listeners::{Listener, bind, client_listeners, metrics_listeners, peer_listeners};
pub use tokens::tokens;
