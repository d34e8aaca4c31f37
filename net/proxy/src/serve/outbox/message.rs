//! An encoded response that many streams can share, and its gRPC framing.
//!
//! Watchers of the same keys get responses that differ only in the watch ID. So the ID stays outside the shared bytes, and
//! is inserted after the header when a response is sent.

use super::total::{Charge, Total};
use prost::{Message as _, encoding};
use proto::etcdserverpb::WatchResponse;
use std::{collections::VecDeque, sync::Arc};

/// The bytes before each gRPC message: a flag for compression, and the length.
pub const PREFIX_BYTES: usize = 5;
/// The number of the field `watch_id`.
const WATCH_ID: u32 = 2;
/// Limit on the bytes of joined responses, so that they fit one DATA frame with their prefix and ID.
const JOINED_BYTES_MAX: usize = (16 << 10) - 32;
/// A response's weight is divided among at most this many watchers. So one slow watcher holds at most as many full queues.
const SHARERS_MAX: usize = 16;

#[derive(Debug)]
pub struct Message {
    bytes: Vec<u8>,
    /// The length of the header, which the watch ID follows.
    header_bytes: usize,
    /// The number of events, or 0 if the response reports anything else.
    pub(super) events: usize,
    /// Ascends in the order in which messages are made.
    pub(super) serial: u64,
    /// The bytes that each queue counts for this response. A shared response counts less, so that a burst does not pause
    /// many watchers, which would then read it from a member one by one.
    pub(super) weight: usize,
    _charge: Charge,
}

#[derive(Debug)]
pub(super) struct Queued {
    pub message: Arc<Message>,
    pub watch_id: i64,
}

impl Message {
    pub(super) fn plain(total: &'static Total, response: &impl prost::Message) -> Arc<Message> {
        Arc::new(Message::new(total, response.encode_to_vec(), 1))
    }

    /// Encodes a response without a watch ID, for about `sharers` watchers.
    pub fn of_watch(total: &'static Total, response: &WatchResponse, sharers: usize) -> Arc<Message> {
        assert_eq!(response.watch_id, 0, "each queue adds its own ID");
        Arc::new(Message {
            header_bytes: WatchResponse { header: response.header, ..WatchResponse::default() }.encoded_len(),
            events: if response.created || response.canceled { 0 } else { response.events.len() },
            ..Message::new(total, response.encode_to_vec(), sharers)
        })
    }

    fn new(total: &'static Total, bytes: Vec<u8>, sharers: usize) -> Message {
        // An `Arc` has two counters.
        let size = bytes.capacity() + size_of::<Message>() + 2 * size_of::<usize>();
        let (serial, _charge) = total.admit(size);
        // A queue grows by doubling, so up to half of its slots are empty.
        let weight = size / sharers.clamp(1, SHARERS_MAX) + 2 * size_of::<Queued>();
        Message { bytes, header_bytes: 0, events: 0, serial, weight, _charge }
    }
}

/// Returns how many of the first responses can be sent as one: at least 1.
pub(super) fn joinable(responses: &VecDeque<Queued>) -> usize {
    let mut bytes = 0;
    let fits = |next: &&Queued| {
        bytes += next.message.bytes.len();
        next.message.events > 0 && next.watch_id == responses[0].watch_id && bytes <= JOINED_BYTES_MAX
    };
    responses.iter().take_while(fits).count().max(1)
}

/// Frames `responses` as one message, with the header of the last. Returns up to `limit` bytes from the offset `from`, and
/// whether they reach the end.
pub(super) fn piece<'a>(
    responses: impl DoubleEndedIterator<Item = &'a Queued> + Clone,
    from: usize,
    limit: usize,
) -> (Vec<u8>, bool) {
    let Queued { message: last, watch_id } = responses.clone().next_back().expect("at least one response");
    // A field's key takes one byte, and a number at most ten.
    let mut id = [0; 11];
    let mut unused = &mut id[..];
    if *watch_id != 0 {
        encoding::int64::encode(WATCH_ID, watch_id, &mut unused);
    }
    let unused = unused.len();

    let rests = responses.map(|queued| &queued.message.bytes[queued.message.header_bytes..]);
    let length = last.header_bytes + id.len() - unused + rests.clone().map(<[u8]>::len).sum::<usize>();
    let left = PREFIX_BYTES + length - from;
    let wanted = left.min(limit);

    let mut piece = Vec::with_capacity(wanted);
    let mut skip = from;
    let mut append = |part: &[u8]| {
        let rest = part.get(skip..).unwrap_or_default();
        skip = skip.saturating_sub(part.len());
        piece.extend_from_slice(&rest[..rest.len().min(wanted - piece.len())]);
    };
    append(&prefix(false, length));
    append(&last.bytes[..last.header_bytes]);
    append(&id[..id.len() - unused]);
    rests.for_each(append);
    (piece, wanted == left)
}

pub(super) fn prefix(is_compressed: bool, length: usize) -> [u8; PREFIX_BYTES] {
    let [a, b, c, d] = u32::try_from(length).expect("an upstream message has this limit too").to_be_bytes();
    [is_compressed.into(), a, b, c, d]
}
