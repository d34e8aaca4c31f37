//! `quorate ls`, `find`, `show`, `history`, `undo` and `usage`. They need only etcd's ordinary API, so the members may be Go etcd.
//!
//! Only [`commands`] prints. [`list()`], [`show()`], [`history()`], [`edit`], [`undo`] and [`usage`] return data.
//!
//! Invariants:
//! - A request names no key outside the key or prefix that the caller gave, so permission for that is enough. Only the
//!   search for an encryption key looks further, and does without.
//! - A stored value reaches a result only as a [`Value`], which hides Secrets, as a difference of two, or as bytes beside
//!   a [`Value`] that hides nothing. [`Pages`] is the exception: it gives other tools the stored rows.

mod cluster;
pub mod commands;
mod difference;
pub mod edit;
mod error;
mod events;
mod find;
mod history;
mod list;
mod pages;
mod progress;
pub mod revival;
mod room;
mod show;
pub mod undo;
pub mod usage;
mod value;
mod window;
pub mod writes;

pub use cluster::{Cluster, Lease};
pub use difference::Line;
pub use error::Error;
pub use find::{Found, Search, find};
pub use history::{Change, ChangeKind, Extent, History, history, versions};
pub use list::{Entry, ListOptions, Listing, folder_of, list, near_end};
pub use pages::{Pages, count_keys};
pub use progress::OnProgress;
pub use room::Room;
pub use show::{Stored, Version, mod_revision, show, stored};
pub use value::{Reveal, Value};

#[cfg(test)]
mod tests;
