//! The queue of a stream's responses, and the HTTP body that sends them.
//!
//! A queue is short, and nobody waits for a slow client but the task that serves it. A watcher whose queue is full pauses,
//! and later reads the rest from a member. The queues also have a limit in [`total`].
//!
//! The body frames the messages itself, in small pieces. tonic would copy each whole message into a buffer of the stream,
//! which no limit counts and which never shrinks.

mod message;
mod total;

pub use message::Message;
pub use total::TOTAL;

use crate::metrics;
use bytes::Bytes;
use http::HeaderMap;
use hyper::body::Frame;
use link::http1::gzip;
use message::Queued;
use std::{
    collections::VecDeque,
    convert::Infallible,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll, Waker},
};
use tokio::sync::Notify;
use tonic::Status;
use total::{Charge, Evictable, Registration, Total};

/// A queue takes a response of any size until its responses [weigh](Message::weight) this much.
const FULL: usize = 1 << 20;
/// While the total is not short, a queue also takes this many events of any size, as in Go's proxy. A pause would cost the
/// member a second reading of them.
const EVENTS_MIN: usize = 1024;
/// A queue has room again at this weight. The client reads the rest while the next responses are fetched.
const ROOMY: usize = FULL / 2;
/// Limit on the bytes that are handed to the connection at once.
const PIECE_BYTES_MAX: usize = 32 << 10;
/// A queue with more responses than this joins a watcher's events, as a Go member does. That saves both sides most work.
const UNJOINED_MAX: usize = 128;
/// An empty queue keeps memory for this many responses, which the total does not count.
const SLOTS_KEPT: usize = 32;

#[derive(Clone, Debug)]
pub struct Outbox(Arc<Queue>);

#[derive(Debug)]
struct Queue {
    state: Mutex<State>,
    /// Notified when the queue has room again, and when the stream ends.
    changed: Notify,
    call: Arc<metrics::Call>,
    registration: Registration,
}

#[derive(Debug)]
struct State {
    responses: VecDeque<Queued>,
    slots: Charge,
    weight: usize,
    events: usize,
    /// The bytes of the first response that the connection has taken.
    taken: usize,
    /// The bytes of all responses that it has taken.
    sent_bytes: u64,
    /// The status that follows the queued responses. Once it is set, no response is added.
    end: Option<Status>,
    reader: Option<Waker>,
}

impl Outbox {
    pub fn new(total: &'static Total, call: Arc<metrics::Call>, is_compressed: bool) -> (Outbox, Body) {
        let slots = Charge::new(total);
        let state = State {
            responses: VecDeque::new(),
            slots,
            weight: 0,
            events: 0,
            taken: 0,
            sent_bytes: 0,
            end: None,
            reader: None,
        };
        let queue = Arc::new_cyclic(|queue: &std::sync::Weak<Queue>| Queue {
            state: Mutex::new(state),
            changed: Notify::new(),
            call,
            registration: total.register(queue.clone()),
        });
        (Outbox(Arc::clone(&queue)), Body { queue, is_compressed, has_ended: false })
    }

    /// Identifies the stream.
    pub fn id(&self) -> u64 {
        self.0.registration.id
    }

    /// The bytes that the connection has taken so far.
    pub fn sent_bytes(&self) -> u64 {
        self.0.state().sent_bytes
    }

    pub fn is_full(&self) -> bool {
        let state = self.0.state();
        state.weight >= FULL && (state.events >= EVENTS_MIN || self.0.registration.total.is_short())
    }

    /// Queues a response even if the queue is full. It gets `watch_id` as its second field, unless that is 0.
    pub fn push(&self, message: Arc<Message>, watch_id: i64) {
        let mut state = self.0.state();
        if state.end.is_some() {
            return;
        }

        state.weight += message.weight;
        state.events += message.events;
        state.responses.push_back(Queued { message, watch_id });
        state.charge_slots();
        let reader = state.reader.take();
        drop(state);
        reader.into_iter().for_each(Waker::wake);
    }

    /// Waits for room, and queues a response. The response is discarded if the stream has ended.
    pub async fn send(&self, response: &impl prost::Message) {
        self.room().await;
        self.push(Message::plain(self.0.registration.total, response), 0);
    }

    pub async fn room(&self) {
        self.wait_until(|state| state.weight <= ROOMY).await;
    }

    /// Ends the stream with `status`, after the queued responses. Only the first call has an effect.
    pub fn end(&self, status: Status) {
        self.0.end(&mut self.0.state(), status);
    }

    /// Resolves once the stream has been ended, or its client has left.
    pub async fn ended(&self) {
        self.wait_until(|state| state.end.is_some()).await;
    }

    async fn wait_until(&self, holds: impl Fn(&State) -> bool) {
        loop {
            let changed = self.0.changed.notified();
            if holds(&self.0.state()) {
                return;
            }
            changed.await;
        }
    }
}

impl Queue {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn end(&self, state: &mut State, status: Status) {
        self.call.ended(status.code());
        state.end.get_or_insert(status);
        state.reader.take().into_iter().for_each(Waker::wake);
        self.changed.notify_waiters();
    }

    /// Drops the queued responses. Nothing follows them, so a client that resumes misses none.
    fn abort(&self, status: Status) {
        let mut state = self.state();
        state.responses = VecDeque::new();
        state.charge_slots();
        state.weight = 0;
        state.events = 0;
        // An earlier status might report success.
        state.end = None;
        self.end(&mut state, status);
    }
}

impl Evictable for Queue {
    fn oldest(&self) -> Option<u64> {
        self.state().responses.front().map(|first| first.message.serial)
    }

    fn evict(&self) {
        log::error!("failed to put a watch response on the watcher's proxy stream channel,err is timeout");
        self.abort(Status::unavailable(
            "grpcproxy: the client reads too slowly, and the proxy's queues are full",
        ));
    }
}

impl State {
    fn charge_slots(&mut self) {
        self.slots.set(self.responses.capacity().saturating_sub(SLOTS_KEPT) * size_of::<Queued>());
    }

    /// Takes up to `limit` bytes of the next gRPC message. Also returns true if they complete it.
    fn take(&mut self, limit: usize) -> (Vec<u8>, bool) {
        let may_join = self.taken == 0 && self.responses.len() > UNJOINED_MAX;
        let count = if may_join { message::joinable(&self.responses) } else { 1 };
        let (piece, is_last) = message::piece(self.responses.range(..count), self.taken, limit);
        self.sent_bytes += piece.len() as u64;
        if !is_last {
            self.taken += piece.len();
            return (piece, false);
        }

        self.taken = 0;
        for sent in self.responses.drain(..count) {
            self.weight -= sent.message.weight;
            self.events -= sent.message.events;
        }
        if self.responses.is_empty() {
            self.responses.shrink_to(SLOTS_KEPT);
            self.charge_slots();
        }
        (piece, true)
    }
}

/// The body of a streaming response. As in grpc-go, each message begins a new DATA frame.
#[derive(Debug)]
pub struct Body {
    queue: Arc<Queue>,
    is_compressed: bool,
    has_ended: bool,
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let Body { queue, is_compressed, has_ended } = self.get_mut();
        let mut state = queue.state();
        if state.responses.is_empty() {
            let Some(status) = &state.end else {
                state.reader = Some(cx.waker().clone());
                return Poll::Pending;
            };
            let is_first = !std::mem::replace(has_ended, true);
            return Poll::Ready(is_first.then(|| Ok(Frame::trailers(trailers(status)))));
        }

        let had_room = state.weight <= ROOMY;
        let (mut piece, is_last) = state.take(if *is_compressed { usize::MAX } else { PIECE_BYTES_MAX });
        if !had_room && state.weight <= ROOMY {
            queue.changed.notify_waiters();
        }
        drop(state);

        if is_last {
            queue.call.sent();
        }
        if *is_compressed {
            let packed = gzip::compress(&piece[message::PREFIX_BYTES..]);
            piece = [&message::prefix(true, packed.len())[..], &packed].concat();
        }
        Poll::Ready(Some(Ok(Frame::data(piece.into()))))
    }
}

impl Drop for Body {
    fn drop(&mut self) {
        self.queue.abort(Status::cancelled("context canceled"));
    }
}

fn trailers(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::new();
    status.add_header(&mut trailers).expect("a status without details is valid");
    trailers
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::BodyExt;
    use prost::Message as _;
    use proto::{
        etcdserverpb::{ResponseHeader, WatchResponse},
        mvccpb::{Event, KeyValue},
    };
    use tonic::Code;

    fn total(limit: usize) -> &'static Total {
        Box::leak(Box::new(Total::new(limit)))
    }

    fn outbox(total: &'static Total) -> (Outbox, Body) {
        Outbox::new(total, Arc::new(metrics::Call::begin("/a.A/B")), false)
    }

    fn put(revision: i64, bytes: usize) -> WatchResponse {
        let kv = KeyValue { mod_revision: revision, value: vec![7; bytes].into(), ..KeyValue::default() };
        WatchResponse {
            header: Some(ResponseHeader { revision, ..ResponseHeader::default() }),
            events: vec![Event { kv: Some(kv), ..Event::default() }],
            ..WatchResponse::default()
        }
    }

    async fn read((outbox, body): (Outbox, Body)) -> (Vec<WatchResponse>, Code) {
        outbox.end(Status::ok(""));
        let whole = body.collect().await.unwrap();
        let code = Status::from_header_map(whole.trailers().unwrap()).unwrap().code();

        let mut bytes = whole.to_bytes();
        let mut responses = Vec::new();
        while !bytes.is_empty() {
            let length = u32::from_be_bytes(bytes.split_to(5)[1..].try_into().unwrap());
            responses.push(WatchResponse::decode(bytes.split_to(length as usize)).unwrap());
        }
        (responses, code)
    }

    #[tokio::test]
    async fn a_shared_message_of_any_size_gets_each_watchers_id() {
        let total = total(usize::MAX);
        for bytes in (PIECE_BYTES_MAX - 40..PIECE_BYTES_MAX).chain([0, 3 * FULL]) {
            let stream = outbox(total);
            let message = Message::of_watch(total, &put(5, bytes), 1);
            let ids = [0, 300, -1];
            for id in ids {
                stream.0.push(Arc::clone(&message), id);
            }
            let expected = ids.map(|watch_id| WatchResponse { watch_id, ..put(5, bytes) });
            assert!(read(stream).await == (expected.into(), Code::Ok), "{bytes}");
        }
        assert_eq!(total.bytes(), 0);
    }

    #[tokio::test]
    async fn only_a_backlog_is_joined_and_only_within_one_watchers_events() {
        let total = total(usize::MAX);
        let stream = outbox(total);
        let id_of = |revision| revision / 300;
        let cancel = WatchResponse { canceled: true, ..WatchResponse::default() };
        for revision in 1..900 {
            let response = if revision == 100 { cancel.clone() } else { put(revision, 100) };
            stream.0.push(Message::of_watch(total, &response, 1), id_of(revision));
        }

        let (responses, _) = read(stream).await;
        assert!(responses.len() < UNJOINED_MAX + 20, "{}", responses.len());
        assert_eq!(responses[1], cancel);
        let mut revisions = Vec::new();
        for response in responses.iter().filter(|response| !response.canceled) {
            revisions.extend(response.events.iter().map(|event| event.kv.as_ref().unwrap().mod_revision));
            let last = *revisions.last().unwrap();
            assert_eq!((response.header.unwrap().revision, response.watch_id), (last, id_of(last)));
        }
        assert_eq!(revisions, Vec::from_iter((1..900).filter(|revision| *revision != 100)));
    }

    #[tokio::test]
    async fn the_oldest_backlogs_are_dropped_to_keep_the_total() {
        const LIMIT: usize = 4 << 20;
        let total = total(LIMIT);
        let streams: Vec<_> = (0..20).map(|_| outbox(total)).collect();
        let idle = outbox(total);
        for (outbox, _) in &streams {
            while !outbox.is_full() {
                outbox.push(Message::of_watch(total, &put(1, 10), 1), 0);
                assert!(total.bytes() <= LIMIT + FULL);
            }
        }

        let mut codes = Vec::new();
        for stream in streams {
            let (responses, code) = read(stream).await;
            assert_eq!(responses.is_empty(), code == Code::Unavailable);
            codes.push(code);
        }
        codes.dedup();
        assert_eq!((codes, read(idle).await.1), (vec![Code::Unavailable, Code::Ok], Code::Ok));
        assert_eq!(total.bytes(), 0);
    }

    #[test]
    fn a_queue_takes_many_large_events_only_while_the_total_is_not_short() {
        const BYTES: usize = 10_000;
        for (limit, expected) in [(usize::MAX, EVENTS_MIN..=EVENTS_MIN), (4 * FULL, 200..=2 * FULL / BYTES)] {
            let total = total(limit);
            let (outbox, _body) = outbox(total);
            while !outbox.is_full() {
                outbox.push(Message::of_watch(total, &put(1, BYTES), 1), 0);
            }
            assert!(expected.contains(&outbox.0.state().events), "{limit}");
        }
    }

    #[tokio::test]
    async fn one_response_above_the_total_survives_other_traffic() {
        let total = total(FULL);
        let [large, other] = [outbox(total), outbox(total)];
        large.0.push(Message::of_watch(total, &put(1, 2 * FULL), 1), 0);
        other.0.push(Message::of_watch(total, &put(2, 10), 1), 0);
        assert_eq!((read(large).await.0.len(), read(other).await.0.len()), (1, 1));
    }
}
