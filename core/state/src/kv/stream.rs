//! RangeStream: sends a range in chunks, adapting the number of keys to the encoded size of the previous chunk.
//!
//! Each chunk is a new scan that starts at the first key that is not sent yet. All chunks read the same revision, and the stream
//! fails if that revision is compacted. Keys beyond the request's limit are walked once at the end, to compute `count`.
//! A range that is not in key order cannot be resumed at a key, so it is sent as a single chunk.

use super::{
    KvStore,
    draft::{Draft, Part, Rows},
    fetch::RangeFetch,
    range::KvResponse,
    reply::KvReply,
    select,
    task::KEYS_PER_TURN_MAX,
};
use crate::Failure;
use bytes::Bytes;
use mvcc::{Collect, Hits, KeyRange, Scan};
use proto::etcdserverpb::RangeRequest;

/// Number of keys in the first chunk.
const FIRST_CHUNK_KEYS: usize = 10;
/// Maximum number of keys in a RangeStream that is not in key order. The sorted keys are all sent in a single message.
const SORTED_KEYS_MAX: usize = 10_000;

/// A RangeStream call in progress. After a step returns [`StreamStep::Again`], the stream's revision is pinned against
/// compaction. End an abandoned stream with [`crate::State::end_stream`], which releases the pin.
#[derive(Debug)]
pub struct RangeStream {
    request: RangeRequest,
    /// The store's revision when the stream began.
    header_revision: i64,
    /// Number of keys in the stream's next message, unless the request's limit is reached first.
    chunk_keys: usize,
    /// `--max-request-bytes`. Chunks aim for between half and twice this size.
    target_bytes: usize,
    /// Number of keys sent so far.
    sent: i64,
    /// The index scan that collects the keys of the next chunk; `None` between chunks.
    scan: Option<Scan>,
}

/// The result of one step of a stream.
#[derive(Debug)]
pub enum StreamStep {
    /// No message is ready yet; step again.
    Again,
    /// The next message of the stream. Only the last one has a header; encode the earlier ones with [`KvReply::encode_body`].
    Chunk { reply: KvReply, last: bool },
    /// Like [`StreamStep::Chunk`], but a reader thread must fetch the values first.
    Fetch { fetch: Box<RangeFetch>, last: bool },
    /// The range has too many keys to be sorted. The stream is over.
    TooManyToSort,
}

impl StreamStep {
    fn of(response: KvResponse, last: bool) -> StreamStep {
        match response {
            KvResponse::Reply(reply) => StreamStep::Chunk { reply, last },
            KvResponse::Fetch(fetch) => StreamStep::Fetch { fetch, last },
        }
    }
}

impl KvStore {
    pub fn begin_stream(
        &mut self,
        mut request: RangeRequest,
        target_bytes: usize,
    ) -> Result<RangeStream, Failure> {
        request.revision = self.mvcc.readable(request.revision)?;
        self.mvcc.count_read(1);

        // A negative limit means no limit and a single chunk.
        let chunk_keys = if request.limit < 0 || request.count_only { usize::MAX } else { FIRST_CHUNK_KEYS };
        Ok(RangeStream {
            request,
            header_revision: self.mvcc.revision(),
            chunk_keys,
            target_bytes,
            sent: 0,
            scan: None,
        })
    }

    pub fn end_stream(&mut self, stream: &mut RangeStream) {
        if let Some(scan) = stream.scan.take() {
            self.mvcc.unpin(scan.revision);
        }
    }

    pub fn step_stream(&mut self, stream: &mut RangeStream) -> Result<StreamStep, Failure> {
        let request = &stream.request;
        let sorts = !select::is_in_key_order(request);
        let wanted = if sorts { SORTED_KEYS_MAX } else { stream.wanted() };
        let mut scan = match stream.scan.take() {
            Some(scan) => scan,
            None => {
                // Collect one key more than this message holds. That key shows whether another message follows, and where it
                // begins.
                let collect = match wanted.saturating_add(1) {
                    _ if request.count_only => Collect::Nothing,
                    keys if sorts || request.keys_only => Collect::Keys(keys),
                    keys => Collect::Rows(keys),
                };
                let rest = KeyRange::new(request.key.clone(), request.range_end.clone());
                Scan::new(rest, self.mvcc.pin(request.revision)?, collect)
            }
        };

        // Walk the maximum number of index keys per step even for a small chunk, because many of them may be deleted keys.
        self.scan_for(request, &mut scan, KEYS_PER_TURN_MAX);
        let next_key = scan.limit_key().map(Bytes::copy_from_slice);
        // The `count` in the stream's last message includes the keys beyond the request's limit. So if this message reaches
        // the limit, the scan must run to the end of the range first.
        let reaches_limit = !sorts && request.limit > 0 && wanted as i64 == request.limit - stream.sent;
        if !scan.done && (next_key.is_none() || reaches_limit) {
            stream.scan = Some(scan);
            return Ok(StreamStep::Again);
        }

        self.mvcc.unpin(scan.revision);
        if sorts && next_key.is_some() {
            return Ok(StreamStep::TooManyToSort);
        }
        if sorts {
            let draft = Draft::range(stream.header_revision, request.clone(), scan.hits);
            return Ok(StreamStep::of(self.respond(draft, request.revision)?, true));
        }

        let Hits { count, mut keys, mut rows, .. } = scan.hits;
        keys.truncate(wanted);
        rows.truncate(wanted);
        let rows = if request.keys_only { Rows::of(request.clone(), keys) } else { Rows::Stored(rows) };

        // Only the last message has `more` and `count`.
        let (part, last) = match next_key {
            Some(next_key) if !reaches_limit => {
                stream.sent += wanted as i64;
                stream.request.key = next_key;
                (Part::Range { rows, more: false, count: 0 }, false)
            }
            next_key => (Part::Range { rows, more: next_key.is_some(), count: stream.sent + count }, true),
        };
        let draft = Draft { revision: stream.header_revision, part };
        Ok(StreamStep::of(self.respond(draft, stream.request.revision)?, last))
    }
}

impl RangeStream {
    /// Approximate memory use in bytes.
    pub fn bytes(&self) -> usize {
        self.scan.as_ref().map_or(0, |scan| scan.hits.bytes())
    }

    /// Adapts the size of the next chunk to the encoded size of the previous one.
    pub fn sent_bytes(&mut self, bytes: usize) {
        // A `chunk_keys` of `usize::MAX` means that the whole range is sent in one message, so it is left alone, and the
        // doubling below must not reach it.
        if self.chunk_keys == usize::MAX {
            return;
        }

        if bytes < self.target_bytes / 2 {
            self.chunk_keys = self.chunk_keys.saturating_mul(2).min(usize::MAX / 2);
        } else if bytes > self.target_bytes.saturating_mul(2) {
            self.chunk_keys = (self.chunk_keys / 2).max(1);
        }
    }

    /// Number of keys in the next chunk.
    fn wanted(&self) -> usize {
        if self.request.limit <= 0 {
            return self.chunk_keys;
        }
        let left = usize::try_from(self.request.limit - self.sent).unwrap_or(usize::MAX);
        self.chunk_keys.min(left)
    }
}
