//! What a member's process tells about itself on request: its metrics, and its CPU and heap profiles.

pub mod metrics;
pub mod profiles;
