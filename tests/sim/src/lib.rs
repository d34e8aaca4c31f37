//! Deterministic simulation of a cluster. The `history` crate checks the results that its clients observe.
//!
//! Each member is the production server (`core/server`) with its real log writer, committer and readers. Disks, the
//! network, clocks and clients are simulated on one thread. The seed determines the whole run, so a failure can be
//! replayed: `cargo run --profile test -p sim -- --seed N --trace`.
//!
//! `world` is the event loop, `process` is one run of a member, and [`plan`] holds a seed's parameters. The actors are
//! `client`, `watcher`, `keeper` and `operator`. [`plant`] injects bugs that the simulation must find.
//!
//! In a [`liveness`] run some faults stay, and a `probe` on each healthy member must make progress.
//!
//! [`auto`](mod@crate::auto) is a second event loop over the same processes, for clusters that assemble and repair themselves.

pub mod auto;
mod backup;
mod boot;
mod client;
mod evidence;
mod form;
mod keeper;
pub mod lie;
pub mod liveness;
mod machine;
mod network;
mod operator;
pub mod plan;
pub mod plant;
mod probe;
mod process;
mod promise;
mod rpc;
mod scene;
mod schedule;
mod stages;
mod trace;
mod transfer;
mod unsynced;
mod users;
mod watcher;
mod world;

pub use trace::Print;
pub use world::{Ending, Report, run, run_liveness, run_lying};
