//! The settings of the member and the backup agent on this host, as the package's systemd units give them.
//!
//! They fill only what no flag or variable gives, and only for a command that is about this member's cluster. A file that
//! cannot be read is skipped. A command names each file whose settings it uses, on standard error.

mod agent;
mod connection;
mod directory;
mod file;
mod member;

pub use agent::Agent;
pub use connection::{Reach, connect, fill_credentials, open};
pub use directory::other_directory;
pub use file::{AGENT_FILE, MEMBER_FILE, assignment};
pub use member::Member;
