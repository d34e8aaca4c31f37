//! The backend: the bolt file with etcd's ten buckets, written in batches by one committer.
//!
//! Start at [`Buffer`], which collects the changes of applied entries into a [`Batch`]. The [`Committer`], which runs on
//! the thread `commit`, writes each sealed (closed) batch as one bolt transaction. [`meta`] and [`row_key`] define the
//! shared formats; all other values are opaque here.
//!
//! Invariants:
//! - An entry's changes and the consistent index that covers them are in the same batch.
//! - Batches commit in the order in which they were sealed.
//! - Rows of the `key` bucket are put in ascending order, so every uncommitted row is greater than every committed one.

mod batch;
mod bucket;
mod buffer;
mod committer;
mod hash;
mod rows;
mod schema;
mod view;

pub use batch::{BATCH_CHANGES_MAX, Batch, Op};
pub use bolt::{Error, KEY_MAX, Place, ReadTx, Result, Slice};
pub use bucket::Bucket;
pub use buffer::{Buffer, Ticket};
pub use committer::{Abandoned, Committer};
pub use hash::{FileHash, HashScope, hash};
pub use schema::{meta, row_key};
pub use view::{LISTED, RowCursor, RowReader, View};
