//! The multi-version key space: the key index, reads at a revision, writes, compaction and hashes. Start at [`Mvcc`].
//!
//! A *row* is a key-value pair of the backend's `key` bucket, in etcd's format: the key is a revision, and the value an
//! encoded `mvccpb.KeyValue` that is never re-encoded. Long work is done in steps ([`Scan`], [`CompactionStep`]), one
//! in each *turn* (iteration) of the member's main loop. Jobs that read many rows run on reader threads ([`HashWork`],
//! [`CompactionRead`], [`history()`]), from a *view*: an immutable snapshot of the database.
//!
//! Invariants: all changes of one [`Write`] share one main revision; only compaction removes rows; the index never
//! refers to a removed row.

mod error;
mod history;
mod index;
pub mod json_len;
mod key;
mod key_map;
mod length;
mod lists;
mod revision;
mod row;
mod row_cache;
mod store;
mod usage;
mod versions;
pub mod watch;

pub use error::{Error, Reject};
pub use history::history;
pub use index::KeyInfo;
pub use length::Length;
pub use proto::keys::{KeyRange, RangeEnd};
pub use revision::Revision;
pub use row::KeyValueRef;
pub use store::{
    Mvcc,
    compact::{CompactionRead, CompactionStep, HASHED_BYTES_MAX},
    hash::{COMPACTION_HASHES_MAX, CompactionHash, HashJob, HashKv, HashWork},
    puts::{PutWalk, StoredPut},
    restore::{Indexer, Restored, SpawnThread, ValueSizes},
    scan::{Collect, Hits, Scan},
    write::{Change, Operations, Write},
};
pub use usage::{Largest, Tally, UsageWalk, group_of};

/// Bytes of a CPU cache line. Code that prefetches a memory range issues one prefetch per line.
const CACHE_LINE_BYTES: usize = 64;
