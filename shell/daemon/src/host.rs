//! The operating-system side of a member: worker threads, clock, signals, the peer transport, and the log lines and
//! metrics that describe them. The `Shell` in `server/shell.rs` uses these to carry out the server's decisions.

pub mod advice;
pub mod clock;
pub mod damage;
pub mod defragment;
pub mod descriptors;
pub mod gateway;
pub mod heartbeats;
pub mod init;
pub mod jwt;
pub mod memory;
pub mod notices;
pub mod observe;
pub mod peers;
pub mod profiler;
pub mod readers;
pub mod requests;
pub mod scraper;
pub mod secrets;
pub mod signals;
pub mod slow;
pub mod stages;
pub mod tokens;

pub use logging::fault;
