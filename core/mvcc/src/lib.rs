//! Multi-version key space: the key index, reads at a revision, writes, compaction and hashes.
//!
//! It never does replication, leases or permissions, and never reads a clock. Rows are etcd's: key = revision,
//! value = encoded `mvccpb.KeyValue`, kept as bytes and never re-encoded. Long work comes in slices: ranges
//! ([`Scan`]), compaction ([`CompactionStep`]); what reads many rows runs on reader threads ([`HashWork`],
//! [`CompactionRead`], [`history()`]).
//!
//! Invariants: all changes of one [`Write`] share one main revision; a row, once written, only disappears by
//! compaction; the index never names a row that compaction has removed. Start at [`Mvcc`].

mod error;
mod history;
mod index;
mod key;
mod key_map;
mod key_range;
mod lists;
mod revision;
mod row;
mod row_cache;
mod store;
mod versions;
pub mod watch;

pub use error::{Error, Reject};
pub use history::history;
pub use index::KeyInfo;
pub use key_range::{KeyRange, RangeEnd};
pub use revision::Revision;
pub use row::KeyValueRef;
pub use store::{
    Mvcc,
    compact::{CompactionRead, CompactionStep},
    hash::{COMPACTION_HASHES_MAX, CompactionHash, HashJob, HashKv, HashWork},
    restore::{Beside, Indexer, Restored},
    scan::{Collect, Hits, Scan},
    write::{Change, Operations, Write},
};
