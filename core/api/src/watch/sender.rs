//! Sends the responses of one watch stream, in order.
//!
//! Most responses go straight to the outbox. [`StoredEvents`] need a reader thread, and take as long as their client does.
//! Later responses of the stream are *held* behind them, already encoded.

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

/// Limit on the deliveries in one reader job. Small ones would otherwise each cost a round trip between threads.
const DELIVERIES_PER_JOB: usize = 64;

/// The watcher and the revision that a message names. clientv3 joins fragments under the header of the first.
#[derive(Clone, Copy, Debug)]
pub struct Address {
    pub watch_id: i64,
    pub revision: i64,
}

impl Address {
    /// Returns a function that encodes the fields before the events.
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
    /// The start of a message, with `remaining` shared bytes to follow.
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
    /// The bytes that this counts towards the stream's limit.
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
    /// The first item is always [`Held::Stored`].
    held: VecDeque<Held>,
    held_weight: usize,
    /// The stream's backlog had room after the last response.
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

    /// The bytes that the held responses count towards the stream's limit.
    pub fn held_weight(&self) -> usize {
        self.held_weight
    }

    /// The memory of the held responses. Shared bytes have their own charge.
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

    /// Sends the events of one delivery in fragments below `limit` bytes. An event is never split.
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

    /// The deliveries for the next reader job. Its result goes to [`Sender::on_loaded`].
    pub fn next_job(&mut self) -> Vec<StoredEvents> {
        let is_short = self.is_next_job_short();
        let deliveries = self.stored_mut().take_while(|events| !is_short || events.is_short());
        deliveries.take(DELIVERIES_PER_JOB).map(|events| events.clone()).collect()
    }

    /// Sends the loaded parts, and the held responses that no longer have to wait. An error ends the stream.
    pub fn on_loaded(
        &mut self,
        loaded: Vec<(Vec<Part>, StoredEvents)>,
        encodings: &mut Encodings,
        env: &mut Env<'_>,
    ) -> Result<(), Status> {
        // With the queue taken out, responses go to the outbox.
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

    /// Begins a message whose events follow as shared bytes.
    fn begin(&mut self, address: Address, events: Length, is_fragment: bool, env: &mut Env<'_>) {
        let json_len = if self.call.is_json() { address.json_len(events.json, is_fragment, env) } else { 0 };
        self.message(events.protobuf, json_len, address.head(is_fragment, env), env);
    }

    /// Sends a whole message, or the start of one that has `remaining` shared bytes.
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
