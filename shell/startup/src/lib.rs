//! Startup steps: checking and opening the data directory, listeners, TLS, and bootstrapping a member without data.

mod bootstrap;
pub mod clone_marker;
mod data_dir;
pub mod discovery;
pub mod force_new_cluster;
mod identity;
mod in_use;
mod inconsistency;
mod joining;
mod listeners;
mod lost;
mod new_cluster;
pub mod security;
pub mod settings;

pub use bootstrap::{Start, begin};
pub use data_dir::{DirType, identify_data_dir, is_initialized, prepare_directories, prepare_directory};
pub use in_use::wait_for_database;
pub use inconsistency::check_initial_hashes;
pub use joining::Remote;
pub use listeners::{Listener, bind, client_listeners, metrics_listeners, peer_listeners};
