//! Deterministic simulation of a cluster. The `history` crate checks the results that its clients observe.
//!
//! Each member is the production server (`core/server`) with its real log writer, committer and readers. Disks, the
//! network, clocks and clients are simulated on one thread. The seed determines the whole run, so a failure can be
//! replayed: `cargo run -p sim -- --seed N --trace`.
//!
//! There are two simulations. In `world`, an operator manages the members, and the actors `client`, `watcher`, `keeper`
//! and `operator` use the whole API. In a [`liveness`] run some of its faults stay, and a `probe` on each healthy member
//! must make progress. In `auto`, the hosts found and repair their cluster themselves.
//!
//! Both build on `simulation`, which has the event loop, every [`Fault`] and the closing. `process` is one run of a
//! member, and `plant` injects each [`Bug`] that the simulations must find. [`Mode::run`] runs one seed.

mod auto;
mod backup;
mod boot;
mod client;
mod evidence;
mod exemption;
mod form;
mod hardship;
mod keeper;
pub mod lie;
mod listed;
pub mod liveness;
mod machine;
mod mistake;
mod mode;
mod network;
mod operator;
mod plan;
mod plant;
mod probe;
mod process;
mod promise;
mod report;
mod rpc;
mod scene;
mod schedule;
mod simulation;
mod stages;
mod starting;
mod trace;
mod transfer;
mod unsynced;
mod users;
pub mod watchdog;
mod watcher;
mod world;

pub use self::{
    auto::Scenario,
    exemption::Exemption,
    hardship::Hardship,
    mistake::Mistake,
    mode::Mode,
    plant::Bug,
    report::{Count, Measure, Report},
    simulation::fault::{Fault, Weights},
    trace::Print,
    world::WorldScenario,
};
