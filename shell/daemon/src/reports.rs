//! The log lines and metrics that describe what the server did.

pub mod advice;
pub mod certificates;
pub mod heartbeats;
pub mod notices;
pub mod observe;
pub mod requests;
pub mod slow;
