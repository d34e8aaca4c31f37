//! RangeStream: sends a range in messages of a bounded size.
//!
//! The stream collects a *batch* of keys for each message. As in Go etcd, the number of keys follows the encoded size of the
//! previous message. That is only a guess, so a message also ends by bytes ([`super::message`]), and the next batch begins
//! with the keys that did not fit.
//!
//! Each batch is a new scan that starts at the first key that is not sent yet. All batches read the same revision, and the
//! stream fails if that revision is compacted. Keys beyond the request's limit are walked at the end, to compute `count`.
//! A range that is not in key order cannot be resumed at a key. It is a single batch, whose unsent rows the stream keeps.

use super::{
    KvStore, ResponseView,
    draft::{Draft, Part, Rows, key_bytes},
    fetch::RangeFetch,
    message::Unsent,
    range::KvResponse,
    reply::KvReply,
    select,
    task::KEYS_PER_TURN_MAX,
};
use crate::Failure;
use bytes::Bytes;
use mvcc::{Collect, Hits, KeyInfo, KeyRange, Revision, Scan};
use proto::etcdserverpb::RangeRequest;

/// Number of keys in the first batch, as in Go etcd.
const FIRST_BATCH_KEYS: usize = 10;
/// Maximum number of keys in a RangeStream that is not in key order. It bounds the rows that such a stream keeps between
/// its messages.
const SORTED_KEYS_MAX: usize = 10_000;

/// The sizes of a stream's messages, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct MessageSizes {
    /// `--max-request-bytes`. Messages aim for between half and twice this size, if `max` allows it.
    pub target: usize,
    /// The limit on the KeyValues of a message that has more than one.
    pub max: usize,
}

/// A RangeStream call in progress. After a step returns [`StreamStep::Again`], the stream's revision is pinned against
/// compaction. End an abandoned stream with [`crate::State::end_stream`], which releases the pin.
#[derive(Debug)]
pub struct RangeStream {
    request: RangeRequest,
    /// The store's revision when the stream began.
    header_revision: i64,
    /// Number of keys in the stream's next batch, unless the request's limit is reached first.
    batch_keys: usize,
    sizes: MessageSizes,
    /// Number of keys in the batches so far, without those that were put back.
    sent: i64,
    /// The index scan that collects the keys of the next batch; `None` between batches.
    scan: Option<Scan>,
    /// The rows that a sorted stream has yet to send, after its first message.
    sorted: Option<Box<Unsent>>,
}

/// The result of one step of a stream.
#[derive(Debug)]
pub enum StreamStep {
    /// No message is ready yet; step again.
    Again,
    /// The next message of the stream. Only the last one has a header; encode the earlier ones with [`KvReply::encode_body`].
    Chunk { reply: KvReply, last: bool },
    /// Like [`StreamStep::Chunk`], but a reader thread must fetch the values first. If the result is
    /// [`super::Fetched::Partial`], the message is not the last, whatever `last` says.
    Fetch { fetch: Box<RangeFetch>, last: bool },
    /// The range has too many keys to be sorted. The stream is over.
    TooManyToSort,
}

impl KvStore {
    pub fn begin_stream(
        &mut self,
        mut request: RangeRequest,
        sizes: MessageSizes,
    ) -> Result<RangeStream, Failure> {
        request.revision = self.mvcc.readable(request.revision)?;
        self.mvcc.count_read(1);

        // A negative limit means no limit. Go etcd then sends a single message, so the first batch is as large as possible.
        let batch_keys = if request.limit < 0 { usize::MAX } else { FIRST_BATCH_KEYS };
        Ok(RangeStream {
            request,
            header_revision: self.mvcc.revision(),
            batch_keys,
            sizes: MessageSizes { target: sizes.target.min(sizes.max / 2), ..sizes },
            sent: 0,
            scan: None,
            sorted: None,
        })
    }

    pub fn end_stream(&mut self, stream: &mut RangeStream) {
        if let Some(scan) = stream.scan.take() {
            self.mvcc.unpin(scan.revision);
        }
    }

    pub fn step_stream(&mut self, stream: &mut RangeStream) -> Result<StreamStep, Failure> {
        if let Some(unsent) = stream.sorted.take() {
            return self.continue_sorted(stream, *unsent);
        }

        let request = &stream.request;
        let sorts = !select::is_in_key_order(request);
        let wanted = if sorts { SORTED_KEYS_MAX } else { stream.wanted() };
        let mut scan = match stream.scan.take() {
            Some(scan) => scan,
            None => {
                // Collect one key more than this batch holds. That key shows whether another batch follows, and where it
                // begins.
                let collect = match wanted + 1 {
                    _ if request.count_only => Collect::Nothing,
                    keys if sorts || request.keys_only => Collect::Keys(keys),
                    keys => Collect::Rows(keys),
                };
                let rest = KeyRange::new(request.key.clone(), request.range_end.clone());
                Scan::new(rest, self.mvcc.pin(request.revision)?, collect)
            }
        };

        // Walk the maximum number of index keys per step even for a small batch, because many of them may be deleted keys.
        let found_before = scan.hits.keys.len();
        self.scan_for(request, &mut scan, KEYS_PER_TURN_MAX);
        let mut next_key = scan.limit_key().map(Bytes::copy_from_slice);
        let mut keys = wanted;
        if sorts {
            select::prune(request, &mut scan.hits);
        } else if scan.hits.keys.len() > found_before
            && let Some(fitting) = fitting_keys(&scan.hits, stream.sizes.max).filter(|keys| *keys < wanted)
        {
            next_key = Some(scan.hits.keys[fitting].key.clone());
            keys = fitting;
            stream.batch_keys = fitting;
        }

        // The `count` in the stream's last message includes the keys beyond the request's limit. So if this batch reaches
        // the limit, the scan must run to the end of the range first.
        let reaches_limit = !sorts && request.limit > 0 && keys as i64 == request.limit - stream.sent;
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
            return self.message(stream, draft, true);
        }

        let last = next_key.is_none() || reaches_limit;
        let draft = stream.take_batch(scan.hits, keys, next_key, last);
        self.message(stream, draft, last)
    }

    /// Encodes a batch, or returns the job that will.
    fn message(&mut self, stream: &RangeStream, draft: Draft, last: bool) -> Result<StreamStep, Failure> {
        Ok(match self.respond_within(draft, stream.request.revision, stream.sizes.max)? {
            KvResponse::Reply(reply) => StreamStep::Chunk { reply, last },
            KvResponse::Fetch(mut fetch) => {
                fetch.limit_message(stream.sizes.max);
                StreamStep::Fetch { fetch, last }
            }
        })
    }

    /// Returns the job for a sorted stream's next message.
    fn continue_sorted(&mut self, stream: &RangeStream, unsent: Unsent) -> Result<StreamStep, Failure> {
        let revision = self.mvcc.readable(stream.request.revision)?;
        // The rows are sorted and limited already.
        let request = RangeRequest { keys_only: stream.request.keys_only, ..RangeRequest::default() };
        let Unsent { rows, more, count, .. } = unsent;
        let part = Part::Range { rows: Rows::stored(request, rows), more, count };

        let view = ResponseView::new(self.buffer.view(), revision, true);
        let mut fetch = Box::new(RangeFetch::new(Draft { revision: stream.header_revision, part }, view));
        fetch.limit_message(stream.sizes.max);
        fetch.expect_partial();
        Ok(StreamStep::Fetch { fetch, last: true })
    }
}

/// The number of collected keys that fit into `bytes_max`, but at least one; `None` if all fit. A keys-only batch is cut
/// during its scan, because the scan holds a copy of each key.
fn fitting_keys(hits: &Hits, bytes_max: usize) -> Option<usize> {
    if hits.bytes() <= bytes_max {
        return None;
    }

    let mut bytes = 0;
    let exceeds = |info: &KeyInfo| {
        bytes += key_bytes(info);
        bytes > bytes_max
    };
    Some(hits.keys.iter().position(exceeds)?.max(1)).filter(|keys| *keys < hits.keys.len())
}

impl RangeStream {
    /// Approximate bytes of the keys that the scan for the next batch has collected.
    pub fn bytes(&self) -> usize {
        self.scan.as_ref().map_or(0, |scan| scan.hits.bytes())
    }

    /// Bytes that the stream keeps between its messages: its range, and the list of rows if it is sorted.
    pub fn kept_bytes(&self) -> usize {
        self.request.key.len()
            + self.request.range_end.len()
            + self.sorted.as_ref().map_or(0, |unsent| unsent.rows.capacity() * size_of::<Revision>())
    }

    /// Makes the stream continue with the keys that did not fit into its latest message.
    pub fn put_back(&mut self, unsent: Box<Unsent>) {
        if !select::is_in_key_order(&self.request) {
            self.sorted = Some(unsent);
            return;
        }

        self.sent -= unsent.rows.len() as i64;
        self.batch_keys = unsent.sent_keys;
        self.request.key = [&unsent.last_key[..], &[0]].concat().into();
    }

    /// Adapts the size of the next batch to the encoded size of the previous message.
    pub fn sent_bytes(&mut self, bytes: usize) {
        if bytes < self.sizes.target / 2 {
            self.batch_keys = self.batch_keys.saturating_mul(2);
        } else if bytes > self.sizes.target * 2 {
            self.batch_keys = (self.batch_keys / 2).max(1);
        }
    }

    /// Number of keys in the next batch. Its list of rows takes no more memory than its message may.
    fn wanted(&self) -> usize {
        let left = select::limit(&self.request) - self.sent as usize;
        self.batch_keys.min(left).min((self.sizes.max / size_of::<Revision>()).max(1))
    }

    /// Makes a batch of the first `len` keys of `hits`, and moves the stream on to `next_key`.
    fn take_batch(&mut self, hits: Hits, len: usize, next_key: Option<Bytes>, is_last: bool) -> Draft {
        let Hits { count, mut keys, mut rows, .. } = hits;
        keys.truncate(len);
        rows.truncate(len);

        // Only the last message has `more` and `count`.
        let (more, count) = if is_last { (next_key.is_some(), self.sent + count) } else { (false, 0) };
        self.sent += (keys.len() + rows.len()) as i64;
        let rows =
            if self.request.keys_only { Rows::of(self.request.clone(), keys) } else { Rows::Stored(rows) };
        if let Some(next_key) = next_key {
            self.request.key = next_key;
        }
        Draft { revision: self.header_revision, part: Part::Range { rows, more, count } }
    }
}
