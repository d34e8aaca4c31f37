//! Connects a command to a cluster, in the same way for `etcdctl` and for the tools of `quorate`.
//!
//! A command inherits the flags [`GLOBAL`], opens a [`Session`] from them and from the `ETCDCTL_*` variables, and runs
//! under [`block_on`]. [`Shell`] writes further commands that connect as the caller did.

mod advertised;
pub mod confirm;
mod discovery;
mod flags;
mod hints;
pub mod logging;
pub mod members;
pub mod prompt;
pub mod reports;
mod runtime;
mod session;
mod shell;
mod signals;

pub use self::session::{Session, WATCH_END, WATCH_KEY, refuse_secrets, variable, without_logins};
pub use advertised::check_advertised;
pub use flags::{GLOBAL, options};
pub use runtime::{block_on, block_on_logged};
pub use shell::Shell;
pub use signals::Signals;
