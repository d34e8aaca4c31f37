//! Integration tests of the bolt crate.

#![expect(clippy::disallowed_methods, reason = "tests keep files of their own; the core does not")]

mod checksums;
mod conformance;
mod crash;
mod damage;
mod defragment;
mod golden;
mod history;
mod layout;
mod model;
mod packing;
mod surgery;
mod threads;
