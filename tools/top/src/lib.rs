//! `quorate top`: the calls and bytes a second of a cluster, by client, prefix and method.
//!
//! Each member counts what it receives (`core/api/src/activity.rs`). [`survey()`] fetches these reports, and [`Load`] sums them.

mod command;
mod load;
mod screen;
mod survey;
mod text;

pub use command::{COMMAND, run};
pub use load::{Load, Named, Rates};
pub use survey::survey;
pub use text::client as client_name;
