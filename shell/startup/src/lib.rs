//! Startup steps: checking and opening the data directory, listeners, TLS, and bootstrapping a member without data.

pub mod ban;
mod bootstrap;
pub mod credentials;
mod data_dir;
pub mod discovery;
mod error;
pub mod force_new_cluster;
mod identity;
mod in_use;
mod inconsistency;
mod joining;
mod listeners;
mod lost;
mod meant_dir;
pub mod memory;
mod new_cluster;
mod refusal;
pub mod security;
pub mod settings;
mod swap;

pub use bootstrap::Start;
pub use data_dir::{
    DirError, DirType, identify_data_dir, is_initialized, prepare_data_directory, prepare_directories,
};
pub use error::Error;
pub use in_use::wait_for_database;
pub use inconsistency::check_initial_hashes;
pub use joining::Remote;
pub use listeners::{Listener, bind, client_listeners, metrics_listeners, peer_listeners};
pub use meant_dir::check_meant_dir;
pub use swap::check_swap;
