//! `quorate trial`: applies a live member's traffic to Quorate's state machine, and compares the hashes.
//!
//! It takes one snapshot, reads the member's log files, and calls only `Status`, `Range`, `Snapshot` and `HashKV`. Joining
//! as a learner would test more, but a learner can raise an alarm for the whole cluster. A smaller quota, or one differing
//! byte, can be enough for that.

mod command;
mod coverage;
mod history;
mod trial;
mod verdict;

pub use command::{COMMAND, run};
