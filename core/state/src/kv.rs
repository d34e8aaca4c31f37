//! KV requests: validation before proposing, writes at apply, and reads of the applied state.
//!
//! Wherever the request allows it, a KeyValue in a response is the stored row's bytes, without re-encoding.

mod backward;
mod by_value;
pub mod check;
mod chunked;
mod cold;
mod compare;
mod deferred;
mod delete;
mod draft;
mod duplicates;
mod fetch;
mod forecast;
mod invalid;
mod key_count;
mod measure;
mod message;
mod put;
mod range;
mod reply;
mod response_view;
mod select;
mod stream;
mod task;
mod txn;
mod writer;

pub use chunked::{Chunk, ChunkedResponse};
pub use cold::{ColdRows, Stop};
pub use deferred::DeferredRanges;
pub use fetch::{FetchStage, Fetched, RangeFetch};
pub use invalid::Invalid;
pub use message::Unsent;
pub use range::{INLINE_ROWS_MAX, KvResponse, RangeStart};
pub use reply::{CachedRow, HeaderFields, KvReply};
pub use response_view::ResponseView;
pub use stream::{MessageSizes, RangeStream, StreamStep};
pub use task::{KEYS_PER_TURN_MAX, RangeStep, RangeTask};
pub(crate) use txn::check_revision;
pub use txn::{is_read_only, is_serializable};
pub use writer::Bounds;

use crate::{Error, Leases};
use backend::Buffer;
use bytes::Bytes;
use mvcc::{Mvcc, Revision};
use proto::{Message, mvccpb::KeyValue};

/// The part of the state that KV requests read and write.
#[derive(Debug)]
pub(crate) struct KvStore {
    /// The backend's write buffer. It also receives the rows of members, alarms and users, so that one batch holds all
    /// changes of an entry.
    pub buffer: Buffer,
    pub mvcc: Mvcc,
    pub leases: Leases,
    /// True while the member is short of memory. Only small responses are then encoded on the main loop, and the others on a
    /// reader thread; see [`crate::State::set_memory_short`].
    pub is_memory_short: bool,
}

/// The error for a revision that is in the key index but has no row in the backend.
fn missing_row(at: Revision) -> Error {
    Error::Inconsistent(format!("no row of revision {}.{}", at.main, at.sub))
}

/// Decodes a stored row. An empty row, which a restore writes to bump the revision, gives an empty KeyValue.
pub(crate) fn decode_row(row: Bytes) -> Result<KeyValue, Error> {
    KeyValue::decode(row).map_err(|e| Error::row(backend::Bucket::Key, e))
}
