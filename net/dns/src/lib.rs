//! DNS lookups that the C library lacks: SRV records, all names of an address, and proof that a host does not exist.
//! Lookups block, with a timeout for each name server, and are not cached.

pub mod host;
mod query;
pub mod reverse;
pub mod srv;
