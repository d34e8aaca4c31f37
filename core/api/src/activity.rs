//! Counts calls and bytes by client, prefix and method, and remembers the slowest calls, for `quorate top`.
//!
//! It sees only the network's events and the outbox, so no service knows of it. Counting a call costs a third of a cached
//! read. So in a busy turn only a random sample of the small messages is counted, each for those that were passed over.
//! Large messages, and calls that may have a large response, always count for themselves.

mod subject;
mod table;

use crate::{
    auth::{credentials::Identity, tokens::Tokens},
    call_map::{CallMap, KeyedHash},
};
use call::{Budget, CallId, Charge, Event, Metadata, Outbox, ResponsePart};
use member::Member;
use messages::top::{ClientName, Counts, Report, SlowEntry};
use notation::quote;
use proto::method::{Kind, Rpc};
use std::{cmp::Reverse, mem, net::IpAddr, sync::Arc};
use table::Table;
use units::Time;

/// A report covers the running window and the one before it.
const WINDOW_MS: u64 = 5000;
/// The length of a window of the slowest calls. A report covers two of these as well.
const SLOW_WINDOW_MS: u64 = 60_000;
const SLOW_CALLS_MAX: usize = 10;
/// A faster call is never listed as slow: the clock cannot tell it from one that took no time.
const SLOW_MS_MIN: u64 = 2;
/// This many small messages of each turn are always counted.
const EXACT_PER_TURN: u32 = 4;
/// The most messages for which one sample counts. The mean is half of it.
const GAP_MAX: u64 = 48;
/// A request of this many bytes is not small.
const LARGE_BYTES: usize = 4096;
/// A part of a response with this many bytes is not small. The limit is higher than a request's, because counting an
/// event costs more than sharing it with a stream.
const LARGE_PART_BYTES: u64 = 64 << 10;
/// Only this many bytes of a key are kept.
const KEY_BYTES_MAX: usize = 128;

/// Connections from one host count together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Client {
    /// The user, or the name in the certificate.
    user: Option<Arc<str>>,
    address: Option<IpAddr>,
}

/// A call that is counted.
#[derive(Debug)]
struct Tracked {
    rpc: Rpc,
    identity: Identity,
    address: Option<IpAddr>,
    key: Box<[u8]>,
    since: Time,
    /// The number of calls for which it counts.
    weight: u64,
    /// Not yet in the tables, and without the weight.
    pending: Counts,
}

#[derive(Debug, Default)]
struct Window {
    since: Time,
    clients: Table<Client>,
    prefixes: Table<Box<[u8]>>,
    /// By the index in [`Rpc::ALL`].
    methods: Table<usize>,
}

#[derive(Debug)]
pub struct Activity {
    calls: CallMap<Tracked>,
    /// Covers `calls`.
    charge: Charge,
    sampler: Sampler,
    window: Window,
    previous_window: Window,
    /// The slowest calls of the current window, slowest first, each with the time at which it has ended.
    slowest: Vec<(Time, SlowEntry)>,
    previous_slowest: Vec<(Time, SlowEntry)>,
    slow_since: Time,
}

impl Activity {
    pub fn new(seed: u64, hash: KeyedHash, budget: &Budget) -> Activity {
        Activity {
            calls: CallMap::with_hasher(hash),
            charge: budget.charge(0),
            sampler: Sampler { seen: 0, passed: 0, gap: 1, random: seeded::Rng::new(seed) },
            window: Window::default(),
            previous_window: Window::default(),
            slowest: Vec::new(),
            previous_slowest: Vec::new(),
            slow_since: Time::ZERO,
        }
    }

    #[inline]
    pub fn on_event(&mut self, event: &Event, tokens: &Tokens, now: Time) {
        match event {
            Event::Call { id, method, metadata, body } => {
                let rpc = Rpc::ALL[*method];
                let is_small = body.len() < LARGE_BYTES && subject::is_brief(rpc, body);
                if let Some(weight) = self.sampler.weigh(is_small) {
                    self.calls.insert(*id, Tracked::new(rpc, metadata, body, weight, tokens, now));
                }
            }
            Event::Open { id, method, metadata } => {
                self.calls.insert(*id, Tracked::new(Rpc::ALL[*method], metadata, &[], 1, tokens, now));
            }
            Event::Message { id, body } => {
                let counts = Counts { calls: 1, bytes_in: body.len() as u64, bytes_out: 0 };
                self.on_message(*id, counts, || subject::watched_key(body), tokens);
            }
            Event::Closed { id } => self.end(*id, 0, tokens, now),
            _ => {}
        }
    }

    /// Counts the responses of a turn, just before they are delivered.
    pub fn on_responses(&mut self, outbox: &mut Outbox, tokens: &Tokens, now: Time) {
        for batch in outbox.batches_mut().iter().filter(|batch| !batch.is_empty()) {
            batch.each(|id, part, message| match part {
                ResponsePart::Chunk { remaining: 1.., len, .. } | ResponsePart::Message { len } => {
                    let counts = Counts { bytes_out: *len as u64, ..Counts::default() };
                    self.on_message(id, counts, || subject::event_key(message), tokens);
                }
                ResponsePart::Shared(events) => {
                    let counts = Counts { bytes_out: events.len() as u64, ..Counts::default() };
                    self.on_message(id, counts, || subject::event_key(events), tokens);
                }
                ResponsePart::Reply { .. }
                | ResponsePart::Chunk { .. }
                | ResponsePart::Finish
                | ResponsePart::Fail(_) => {
                    self.end(id, message.len(), tokens, now);
                }
                _ => {}
            });
        }

        self.sampler.seen = 0;
    }

    pub fn tick(&mut self, now: Time) {
        self.charge.set(self.calls.len() * (size_of::<(CallId, Tracked)>() * 2 + KEY_BYTES_MAX));

        if now >= self.window.since + WINDOW_MS {
            self.previous_window = mem::replace(&mut self.window, Window { since: now, ..Window::default() });
        }

        if now >= self.slow_since + SLOW_WINDOW_MS {
            self.previous_slowest = mem::take(&mut self.slowest);
            self.slow_since = now;
        }
    }

    /// Counts a message of a call that goes on. `key` finds its key if the call is a watch stream.
    #[inline]
    fn on_message<'a>(
        &mut self,
        id: CallId,
        counts: Counts,
        key: impl FnOnce() -> &'a [u8],
        tokens: &Tokens,
    ) {
        let is_small = counts.bytes_in < LARGE_BYTES as u64 && counts.bytes_out < LARGE_PART_BYTES;
        let Some(weight) = self.sampler.weigh(is_small) else {
            return;
        };
        let Some(call) = self.calls.get_mut(&id) else { return };

        let key = if call.rpc == Rpc::Watch { Some(key()) } else { None };
        call.pending += counts.times(weight);
        self.window.add(call, key, tokens);
    }

    #[inline]
    fn end(&mut self, id: CallId, bytes: usize, tokens: &Tokens, now: Time) {
        if let Some(call) = self.calls.remove(&id) {
            self.count_ended(call, bytes, tokens, now);
        }
    }

    fn count_ended(&mut self, mut call: Tracked, bytes: usize, tokens: &Tokens, now: Time) {
        call.pending.bytes_out += bytes as u64;
        self.window.add(&mut call, None, tokens);

        let took_ms = now - call.since;
        let slowest = &mut self.slowest;
        let to_beat_ms = slowest.get(SLOW_CALLS_MAX - 1).map_or(SLOW_MS_MIN - 1, |(_, last)| last.took_ms);
        if took_ms > to_beat_ms && !subject::waits_by_design(call.rpc) {
            let client = client_name(&call.client(tokens));
            let entry = SlowEntry {
                method: call.rpc.name().into(),
                client,
                key: quote(&call.key),
                took_ms,
                age_ms: 0,
            };
            slowest.insert(slowest.partition_point(|(_, other)| other.took_ms >= took_ms), (now, entry));
            slowest.truncate(SLOW_CALLS_MAX);
        }
    }

    pub fn report(&self, member: &Member, now: Time) -> Report {
        let Activity { previous_window: before, window: current, .. } = self;
        let aged =
            |(ended_at, entry): &(Time, SlowEntry)| SlowEntry { age_ms: now - *ended_at, ..entry.clone() };
        let mut slowest: Vec<_> = self.previous_slowest.iter().chain(&self.slowest).map(aged).collect();
        slowest.sort_by_key(|entry| Reverse(entry.took_ms));
        slowest.truncate(SLOW_CALLS_MAX);

        Report {
            member_id: member.settings().member_id,
            span_ms: now - before.since,
            clients: before.clients.rows_with(&current.clients, client_name),
            prefixes: before.prefixes.rows_with(&current.prefixes, |prefix| quote(prefix)),
            methods: before.methods.rows_with(&current.methods, |index| Rpc::ALL[*index].name().to_owned()),
            watchers: member.hub().watcher_count(),
            watch_streams: member.hub().stream_count(),
            leases: member.state().leases().len(),
            slowest,
        }
    }
}

impl Tracked {
    fn new(rpc: Rpc, metadata: &Metadata, body: &[u8], weight: u64, tokens: &Tokens, now: Time) -> Tracked {
        let key = subject::key(rpc, body);
        Tracked {
            rpc,
            identity: Identity::of(metadata, tokens),
            address: metadata.peer.map(|peer| peer.ip().to_canonical()),
            key: key[..key.len().min(KEY_BYTES_MAX)].into(),
            since: now,
            weight,
            // Each message of a stream counts as a call, and its opening does not.
            pending: Counts {
                calls: (rpc.kind() != Kind::Bidirectional).into(),
                bytes_in: body.len() as u64,
                bytes_out: 0,
            },
        }
    }

    fn client(&mut self, tokens: &Tokens) -> Client {
        Client { user: self.identity.name(tokens), address: self.address }
    }
}

impl Window {
    /// Takes the call's pending counts. They go to the prefix of `key`, or else of the call's own key.
    fn add(&mut self, call: &mut Tracked, key: Option<&[u8]>, tokens: &Tokens) {
        let counts = mem::take(&mut call.pending).times(call.weight);
        if counts == Counts::default() {
            return;
        }

        self.clients.add(&call.client(tokens), Client::clone, counts);
        self.methods.add(&(call.rpc as usize), |index| *index, counts);

        let key = key.unwrap_or(&call.key);
        if !key.is_empty() {
            self.prefixes.add(
                subject::folder(&key[..key.len().min(KEY_BYTES_MAX)]),
                |folder| folder.into(),
                counts,
            );
        }
    }
}

#[derive(Debug)]
struct Sampler {
    /// The small messages of this turn.
    seen: u32,
    /// The messages since the last sample, and the number at which the next is taken.
    passed: u64,
    gap: u64,
    random: seeded::Rng,
}

impl Sampler {
    /// Returns the number of messages for which this one counts, or `None` if it is passed over.
    #[inline]
    fn weigh(&mut self, is_small: bool) -> Option<u64> {
        self.seen += u32::from(is_small);
        if !is_small || self.seen <= EXACT_PER_TURN {
            return Some(1);
        }

        self.passed += 1;
        if self.passed != self.gap {
            return None;
        }

        self.gap = self.random.between(1, GAP_MAX);
        Some(mem::take(&mut self.passed))
    }
}

fn client_name(Client { user, address }: &Client) -> ClientName {
    /// A user's name may have 32 kB.
    const CHARACTERS_MAX: usize = 128;
    ClientName {
        user: user.as_ref().map(|name| name.chars().take(CHARACTERS_MAX).collect()),
        address: *address,
    }
}
