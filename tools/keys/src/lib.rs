//! `quorate ls`, `show`, `history` and `undo`. They use only etcd's ordinary API, so the members may be Go etcd.
//!
//! Only [`commands`] prints. [`list()`], [`show()`], [`history()`] and [`undo`] return data that can be serialized.
//!
//! Invariants:
//! - A request names no key outside the key or prefix that the caller gave, so permission for that is enough.
//! - A stored value reaches a result only as a [`Value`], which hides Secrets, or as a difference of two.

mod cluster;
pub mod commands;
mod difference;
mod error;
mod events;
mod history;
mod list;
mod pages;
mod progress;
mod show;
pub mod undo;
mod value;
mod window;

pub use cluster::Cluster;
pub use difference::Line;
pub use error::Error;
pub use history::{Change, ChangeKind, History, history};
pub use kube::Secrets;
pub use list::{Entry, ListOptions, Listing, list};
pub use progress::OnProgress;
pub use show::{Version, show};
pub use value::Value;
