//! Launches members for all tests and for `bench`. A member is any program with etcd's flags: Quorate, or Go etcd 3.4
//! to 3.7.
//!
//! | a test needs | it uses |
//! |---|---|
//! | members that serve | [`Cluster`], from a [`Setup`] |
//! | one member, or its own names and URLs | [`Member`] |
//! | an exact command line | [`Invocation`] |
//! | elections, or etcd's own timeouts | [`Timing::Etcd`] |
//! | a request, or a metric | [`http`], [`Member::metrics`] |
//! | cut, lossy or slow links | [`Network`], inside the [`sandbox`] |
//! | peers that are far apart | [`Link`] |
//! | proof that no acknowledged write is lost | [`ledger`] |
//! | options of its own | the crate `arguments` |
//!
//! Every process is a [`Process`], which ends with its owner, and every wait has a limit. The kit blocks the calling
//! thread, and imports none of the server's crates: it observes members from outside.

pub mod certificates;
mod cluster;
mod election;
mod error;
pub mod http;
mod invocation;
mod layout;
pub mod ledger;
mod link;
mod member;
pub mod memory;
mod metrics;
pub mod network;
pub mod ports;
mod process;
pub mod sandbox;
pub mod usage;
pub mod wait;

pub use certificates::{Certificates, Side};
pub use cluster::{Addresses, Cluster, Setup};
pub use error::{Error, Result};
pub use invocation::{Finished, Invocation};
pub use layout::Layout;
pub use link::Link;
pub use member::{Member, Timing};
pub use metrics::{Family, Metrics};
pub use network::Network;
pub use nix::sys::signal::Signal;
pub use process::Process;
