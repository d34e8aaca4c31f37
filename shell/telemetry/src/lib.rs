//! The metrics of a member's process, and its CPU and heap profiles.

pub mod metrics;
pub mod profiles;
