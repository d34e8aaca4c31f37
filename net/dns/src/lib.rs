//! The lookups that the C library lacks. Each blocks for some seconds at most, and nothing is cached.

mod query;
pub mod reverse;
pub mod srv;
