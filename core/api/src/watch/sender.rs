//! Sends the responses of one watch stream, in order.
//!
//! Most responses go straight to the outbox. [`StoredEvents`] must first be loaded by a reader thread, and are sent only as
//! fast as the client reads. The stream's later responses are *held*: they are encoded, and queued behind those events.

use super::encodings::Encodings;
use crate::{env::Env, headers, range::MESSAGE_BYTES_MAX, status};
use bytes::BytesMut;
use call::{CallId, ResponsePart, SharedBytes, Status};
use mvcc::{
    Length, json_len,
    watch::{Event, Part, SHARED_BYTES_MIN, StoredEvents},
};
use prost::Message;
use proto::etcdserverpb as pb;
use std::{collections::VecDeque, sync::Arc};

/// Maximum number of event lists ([`StoredEvents`]) that one reader job loads from the database for a watch stream. They are
/// batched because small ones would otherwise each cost a round trip between threads.
const DELIVERIES_PER_JOB: usize = 64;

/// The watch ID and the header revision to put into a watch response. When clientv3 joins the fragments of a response, it
/// keeps the header of the first fragment.
#[derive(Clone, Copy, Debug)]
pub struct Address {
    pub watch_id: i64,
    pub revision: i64,
}

impl Address {
    /// Returns a function that encodes the fields of a `WatchResponse` that precede its events.
    #[inline]
    fn head(self, is_fragment: bool, env: &Env<'_>) -> impl FnOnce(&mut BytesMut) + use<> {
        let header = headers::fields(env.member);
        move |out| {
            header.encode(self.revision, out);
            pb::WatchResponse { watch_id: self.watch_id, fragment: is_fragment, ..Default::default() }
                .encode_raw(out);
        }
    }

    fn json_len(self, events: usize, is_fragment: bool, env: &Env<'_>) -> usize {
        json_len::message(
            headers::fields(env.member).json_len(self.revision)
                + json_len::number("watch_id", self.watch_id)
                + json_len::flag("fragment", is_fragment)
                + json_len::list("events", events),
        )
    }
}

#[derive(Debug)]
enum Held {
    /// An encoded watch response. If `remaining` is not 0, this is only its start, and that many more bytes follow in the
    /// next queue items ([`Held::Shared`]).
    Message {
        bytes: BytesMut,
        remaining: usize,
        json_len: usize,
    },
    Shared(Arc<SharedBytes>),
    Stored {
        address: Address,
        events: Box<StoredEvents>,
    },
}

impl Held {
    /// The bytes that this queued response counts towards the limit on its watch stream's unsent bytes.
    fn weight(&self) -> usize {
        let content = match self {
            Held::Message { bytes, .. } => bytes.len(),
            Held::Shared(bytes) => bytes.len(),
            Held::Stored { events, .. } => events.weight(),
        };
        size_of::<Held>() + content
    }
}

#[derive(Debug)]
pub struct Sender {
    pub call: CallId,
    /// The responses that are queued, in order, behind events that must first be loaded from the database. The first item is
    /// always such a list of events ([`Held::Stored`]).
    held: VecDeque<Held>,
    held_weight: usize,
    /// True if, after the last response was sent, the stream's unsent bytes were still low enough to send more.
    pub had_room: bool,
}

impl Sender {
    pub fn new(call: CallId) -> Sender {
        Sender { call, held: VecDeque::new(), held_weight: 0, had_room: true }
    }

    pub fn is_holding(&self) -> bool {
        !self.held.is_empty()
    }

    pub fn held_count(&self) -> usize {
        self.held.len()
    }

    /// The bytes that the queued responses count towards the limit on the stream's unsent bytes.
    pub fn held_weight(&self) -> usize {
        self.held_weight
    }

    /// The memory of the queued responses, in bytes. It excludes event encodings that are shared between streams, which the
    /// memory budget counts separately.
    pub fn memory_bytes(&self) -> usize {
        let content = self.held.iter().map(|held| match held {
            Held::Message { bytes, .. } => bytes.capacity(),
            Held::Shared(_) => 0,
            Held::Stored { events, .. } => events.memory_bytes(),
        });
        self.held.capacity() * size_of::<Held>() + content.sum::<usize>()
    }

    pub fn send_response(&mut self, response: &pb::WatchResponse, env: &mut Env<'_>) {
        self.message(0, 0, |out| response.encode_raw(out), env);
    }

    /// Sends `events` to one watcher, split into fragments of less than `limit` bytes each. A single event is never split,
    /// even if it is larger.
    #[inline]
    pub fn send_events(
        &mut self,
        address: Address,
        mut events: &[Event],
        limit: usize,
        encodings: &mut Encodings,
        env: &mut Env<'_>,
    ) {
        while !events.is_empty() {
            let mut count = 0;
            let mut bytes = 0;
            while count < events.len() && (count == 0 || bytes + events[count].encoded_len() < limit) {
                bytes += events[count].encoded_len();
                count += 1;
            }
            let (fragment, rest) = events.split_at(count);
            events = rest;

            if bytes < SHARED_BYTES_MIN {
                let head = address.head(!rest.is_empty(), env);
                let encode = |out: &mut BytesMut| {
                    head(out);
                    for event in fragment {
                        event.encode(out);
                    }
                };
                self.message(0, 0, encode, env);
            } else {
                let json = if self.call.is_json() { fragment.iter().map(Event::json_len).sum() } else { 0 };
                self.begin(address, Length { protobuf: bytes, json }, !rest.is_empty(), env);
                for piece in encodings.pieces(fragment, env.budget) {
                    self.shared(piece, env);
                }
            }
        }
    }

    pub fn send_stored(&mut self, address: Address, events: Box<StoredEvents>) {
        self.hold(Held::Stored { address, events });
    }

    pub fn stored_mut(&mut self) -> impl Iterator<Item = &mut StoredEvents> {
        self.held.iter_mut().filter_map(|held| match held {
            Held::Stored { events, .. } => Some(&mut **events),
            _ => None,
        })
    }

    pub fn is_next_job_short(&self) -> bool {
        matches!(self.held.front(), Some(Held::Stored { events, .. }) if events.is_short())
    }

    /// Returns the queued events that the next reader job should load from the database. The job's result goes to
    /// [`Sender::on_loaded`].
    pub fn next_job(&mut self) -> Vec<StoredEvents> {
        let is_short = self.is_next_job_short();
        let deliveries = self.stored_mut().take_while(|events| !is_short || events.is_short());
        deliveries.take(DELIVERIES_PER_JOB).map(|events| events.clone()).collect()
    }

    /// Sends the events that a reader job has loaded, and the responses queued behind them, up to the next events that
    /// are not loaded yet. After an error, the caller must end the stream.
    pub fn on_loaded(
        &mut self,
        loaded: Vec<(Vec<Part>, StoredEvents)>,
        encodings: &mut Encodings,
        env: &mut Env<'_>,
    ) -> Result<(), Status> {
        // Take the queue out of `self`. While `self.held` is not empty, `self.message` and `self.shared` would queue their
        // data again instead of sending it.
        let mut queue = std::mem::take(&mut self.held);
        let mut loaded = loaded.into_iter();

        while let Some(held) = queue.pop_front() {
            self.held_weight -= held.weight();
            match held {
                Held::Message { bytes, remaining, json_len } => {
                    self.message(remaining, json_len, |out| out.extend_from_slice(&bytes), env)
                }
                Held::Shared(bytes) => self.shared(bytes, env),
                Held::Stored { address, mut events } => {
                    if let Some((parts, rest)) = loaded.next() {
                        for part in parts {
                            self.send_part(address, part, encodings, env)?;
                        }
                        *events = rest;
                    }

                    if !events.is_finished() {
                        let unfinished = Held::Stored { address, events };
                        self.held_weight += unfinished.weight();
                        queue.push_front(unfinished);
                        self.held = queue;
                        break;
                    }
                }
            }
        }
        Ok(())
    }

    fn send_part(
        &mut self,
        address: Address,
        part: Part,
        encodings: &mut Encodings,
        env: &mut Env<'_>,
    ) -> Result<(), Status> {
        match part {
            Part::Begin { length, .. } if length.protobuf > MESSAGE_BYTES_MAX => {
                return Err(status::response_too_large(length.protobuf, MESSAGE_BYTES_MAX, true));
            }
            Part::Begin { length, is_fragment, cut_after } => {
                let address = Address { revision: cut_after.unwrap_or(address.revision), ..address };
                self.begin(address, length, is_fragment, env);
            }
            Part::Events(events) => {
                env.member.times_mut().watched(events.len());
                for piece in encodings.pieces(&events, env.budget) {
                    self.shared(piece, env);
                }
            }
        }
        Ok(())
    }

    /// Sends the fields of a watch response that precede its events. `events` is the encoded length of those events, which
    /// the caller must send next as [`SharedBytes`].
    fn begin(&mut self, address: Address, events: Length, is_fragment: bool, env: &mut Env<'_>) {
        let json_len = if self.call.is_json() { address.json_len(events.json, is_fragment, env) } else { 0 };
        self.message(events.protobuf, json_len, address.head(is_fragment, env), env);
    }

    /// Sends a whole message, or the start of one whose `remaining` bytes follow as [`SharedBytes`]. If earlier
    /// responses are queued, queues it behind them instead.
    #[inline]
    fn message(
        &mut self,
        remaining: usize,
        json_len: usize,
        encode: impl FnOnce(&mut BytesMut),
        env: &mut Env<'_>,
    ) {
        if self.is_holding() {
            let mut bytes = BytesMut::new();
            encode(&mut bytes);
            self.hold(Held::Message { bytes, remaining, json_len });
            return;
        }

        let len = env.outbox.begin(self.call, remaining, json_len, encode);
        self.had_room = env.backlogs.add(self.call, len);
    }

    fn shared(&mut self, bytes: Arc<SharedBytes>, env: &mut Env<'_>) {
        if self.is_holding() {
            self.hold(Held::Shared(bytes));
            return;
        }

        self.had_room = env.backlogs.add(self.call, bytes.len());
        env.outbox.push(self.call, ResponsePart::Shared(bytes));
    }

    fn hold(&mut self, held: Held) {
        self.held_weight += held.weight();
        self.held.push_back(held);
    }
}
