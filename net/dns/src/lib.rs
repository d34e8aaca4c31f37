//! DNS lookups that the C library lacks: SRV records, and all names of an address. Lookups block, with a timeout for
//! each name server, and are not cached.

mod query;
pub mod reverse;
pub mod srv;
