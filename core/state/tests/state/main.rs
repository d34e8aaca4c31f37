//! The state machine through its public interface, on a real backend file in memory.

#![expect(clippy::disallowed_methods, reason = "tests keep files of their own; the core does not")]

mod admission;
mod auth;
mod depth;
mod golden;
mod lease;
mod legacy;
mod limits;
mod lists;
mod long_ranges;
mod parse;
mod print;
mod properties;
mod reads;
mod scripts;
mod status;
mod stream_sizes;
mod world;
