//! `quorate restore`: turns whatever is left of a cluster into a member that is ready to start.
//!
//! It is a front door. `backup` rebuilds a state, `member::restart::recover` reads and switches the files, and `ctl` asks and
//! changes the cluster.
//!
//! On the first host, `first` reads each `source`, asks who is still `running`, makes the `choice`, and prints the `report`.
//! On the other hosts, `join` takes the data of the restored cluster. `host` is this host's member and its directory.
//! `unattended` takes the first host's steps before a member's start, where nobody answers a question.

mod choice;
mod command;
mod dialogue;
mod first;
mod host;
mod join;
mod report;
mod running;
mod source;
mod unattended;

pub use command::{COMMAND, run};
