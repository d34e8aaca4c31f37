//! `quorate ls`, `show`, `history` and `undo`. They use only etcd's ordinary API, so the members may be Go etcd.
//!
//! Only [`commands`] prints. The other modules return data that can be serialized.
//!
//! Invariants:
//! - A request names no key outside the key or prefix that the caller gave, so permission for that is enough.
//! - A stored value reaches a result only as a [`Value`], which hides Secrets.

mod cluster;
pub mod commands;
mod error;
mod show;
mod value;

pub use cluster::Cluster;
pub use error::Error;
pub use kube::Secrets;
pub use show::{Version, show};
pub use value::Value;
