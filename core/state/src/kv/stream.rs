//! RangeStream: sends a range in chunks, adapting the number of keys to the encoded size of the previous chunk.
//!
//! Each chunk is a new scan that starts after the last key sent. All chunks read the same revision, and the stream
//! fails if that revision is compacted. Keys beyond the request's limit are walked once at the end, to compute `count`.
//! A range that is not in key order cannot be resumed at a key, so it is sent as a single chunk.

use super::{
    KvStore,
    draft::{Draft, Part, Rows, keys_bytes},
    fetch::RangeFetch,
    range::KvResponse,
    reply::KvReply,
    select,
    task::KEYS_PER_TURN_MAX,
};
use crate::Failure;
use bytes::{BufMut, Bytes, BytesMut};
use mvcc::{Collect, KeyInfo, KeyRange, Scan};
use proto::etcdserverpb::RangeRequest;

/// Number of keys in the first chunk.
const FIRST_CHUNK_KEYS: usize = 10;
/// Maximum number of keys that a stream sorts. They go into a single message.
const SORTED_KEYS_MAX: usize = 10_000;

/// A RangeStream call in progress. After a step returns [`StreamStep::Again`], the stream's revision is pinned against
/// compaction. End an abandoned stream with [`crate::State::end_stream`], which releases the pin.
#[derive(Debug)]
pub struct RangeStream {
    request: RangeRequest,
    /// The store's revision when the stream began.
    header_revision: i64,
    /// Number of keys in the next chunk, unless the request's limit is reached first.
    chunk_keys: usize,
    /// `--max-request-bytes`. Chunks aim for between half and twice this size.
    target_bytes: usize,
    /// Number of keys sent so far.
    sent: i64,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    /// Collecting the keys of the next chunk; `None` until its scan starts.
    Chunk(Option<Scan>),
    /// The request's limit is reached. The remaining keys are counted before the last chunk, held here, is sent.
    Count {
        scan: Scan,
        keys: Vec<KeyInfo>,
        bytes: usize,
    },
    Done,
}

/// The fields of a range response that only a stream's last message sets.
#[derive(Clone, Copy, Default)]
struct Totals {
    more: bool,
    count: i64,
}

/// The result of one step of a stream.
#[derive(Debug)]
pub enum StreamStep {
    /// No message is ready yet; step again.
    Again,
    /// A message. Only the last one has a header; encode the others with [`KvReply::encode_body`].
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
            phase: Phase::Chunk(None),
        })
    }

    pub fn step_stream(&mut self, stream: &mut RangeStream) -> Result<StreamStep, Failure> {
        match std::mem::replace(&mut stream.phase, Phase::Done) {
            Phase::Chunk(scan) => self.step_chunk(stream, scan),
            Phase::Count { scan, keys, bytes } => self.step_count(stream, scan, keys, bytes),
            Phase::Done => panic!("a stream is not stepped after its last message"),
        }
    }

    pub fn end_stream(&mut self, stream: &mut RangeStream) {
        match std::mem::replace(&mut stream.phase, Phase::Done) {
            Phase::Chunk(Some(scan)) | Phase::Count { scan, .. } => self.mvcc.unpin(scan.revision),
            Phase::Chunk(None) | Phase::Done => {}
        }
    }

    pub fn rewind_stream(&mut self, stream: &mut RangeStream) {
        self.end_stream(stream);
        stream.phase = Phase::Chunk(None);
    }

    fn step_chunk(&mut self, stream: &mut RangeStream, scan: Option<Scan>) -> Result<StreamStep, Failure> {
        let request = &stream.request;
        let sorts = !select::is_in_key_order(request);
        let wanted = if sorts { SORTED_KEYS_MAX } else { stream.wanted() };
        let mut scan = match scan {
            Some(scan) => scan,
            None => {
                // Collect one extra key, to learn whether another chunk follows.
                let collect = if request.count_only {
                    Collect::Nothing
                } else {
                    Collect::Keys(wanted.saturating_add(1))
                };
                Scan::new(stream.rest(), self.mvcc.pin(request.revision)?, collect)
            }
        };

        // Walk as many keys as a turn allows, even for a small chunk, because many keys in the index may be deleted.
        self.scan_for(request, &mut scan, KEYS_PER_TURN_MAX);
        if !scan.done && (request.count_only || scan.hits.keys.len() <= wanted) {
            stream.phase = Phase::Chunk(Some(scan));
            return Ok(StreamStep::Again);
        }

        self.mvcc.unpin(scan.revision);
        let has_more = scan.hits.keys.len() > wanted;
        if sorts && has_more {
            return Ok(StreamStep::TooManyToSort);
        }
        if sorts {
            let draft = Draft::range(stream.header_revision, request.clone(), scan.hits);
            return Ok(StreamStep::of(self.respond(draft, request.revision)?, true));
        }

        let mut keys = scan.hits.keys;
        keys.truncate(wanted);
        let count = stream.sent + keys.len() as i64;
        if !has_more {
            let count = if request.count_only { scan.hits.count } else { count };
            return self.chunk(stream, keys, Some(Totals { more: false, count }));
        }

        let limit_reached = request.limit > 0 && count == request.limit;
        if !limit_reached {
            return self.chunk(stream, keys, None);
        }

        // `count` includes the keys beyond the limit, so the last chunk waits until they are counted.
        let rest = stream.after(keys.last().map(|info| &info.key));
        let counting = Scan::new(rest, self.mvcc.pin(request.revision)?, Collect::Nothing);
        stream.phase = Phase::Count { scan: counting, bytes: keys_bytes(&keys), keys };
        Ok(StreamStep::Again)
    }

    fn step_count(
        &mut self,
        stream: &mut RangeStream,
        mut scan: Scan,
        keys: Vec<KeyInfo>,
        bytes: usize,
    ) -> Result<StreamStep, Failure> {
        self.mvcc.step_scan(&mut scan, KEYS_PER_TURN_MAX);
        if !scan.done {
            stream.phase = Phase::Count { scan, keys, bytes };
            return Ok(StreamStep::Again);
        }

        self.mvcc.unpin(scan.revision);
        let count = stream.sent + keys.len() as i64 + scan.hits.count;
        self.chunk(stream, keys, Some(Totals { more: true, count }))
    }

    /// Builds a message from `keys`. With `totals`, it is the last one.
    fn chunk(
        &mut self,
        stream: &mut RangeStream,
        keys: Vec<KeyInfo>,
        totals: Option<Totals>,
    ) -> Result<StreamStep, Failure> {
        let last = totals.is_some();
        stream.sent += keys.len() as i64;
        if !last {
            stream.request.key = successor(&keys[keys.len() - 1].key);
            stream.phase = Phase::Chunk(None);
        }

        let Totals { more, count } = totals.unwrap_or_default();
        let part = Part::Range { rows: Rows::of(stream.request.clone(), keys), more, count };
        let draft = Draft { revision: stream.header_revision, part };
        Ok(StreamStep::of(self.respond(draft, stream.request.revision)?, last))
    }
}

impl RangeStream {
    /// Approximate memory use in bytes.
    pub fn bytes(&self) -> usize {
        match &self.phase {
            Phase::Chunk(Some(scan)) => scan.hits.bytes(),
            Phase::Count { bytes, .. } => *bytes,
            Phase::Chunk(None) | Phase::Done => 0,
        }
    }

    /// Adapts the size of the next chunk to the encoded size of the previous one.
    pub fn sent_bytes(&mut self, bytes: usize) {
        // `usize::MAX` stands for a single chunk, so the doubling below must not reach it.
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

    fn rest(&self) -> KeyRange {
        KeyRange::new(self.request.key.clone(), self.request.range_end.clone())
    }

    /// The part of the range after `key`.
    fn after(&self, key: Option<&Bytes>) -> KeyRange {
        match key {
            Some(key) => KeyRange::new(successor(key), self.request.range_end.clone()),
            None => self.rest(),
        }
    }
}

/// The next possible key.
fn successor(key: &[u8]) -> Bytes {
    let mut next = BytesMut::with_capacity(key.len() + 1);
    next.extend_from_slice(key);
    next.put_u8(0);
    next.freeze()
}
