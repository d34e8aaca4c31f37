//! The process and its operating system: the clock, limits on descriptors and memory, signals, and systemd.

pub mod clock;
pub mod descriptors;
pub mod init;
pub mod memory;
pub mod priority;
pub mod restart;
pub mod signals;
