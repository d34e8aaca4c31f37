//! Bucket formats that the backend shares with the crates above it, one module per bucket.

pub mod meta;
pub mod row_key;
