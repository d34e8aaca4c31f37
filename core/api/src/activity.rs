//! Counts calls and bytes by client, prefix and method, for `quorate top`. It also remembers the slowest calls, and
//! which client each connection belongs to.
//!
//! This module sees only incoming network events and outgoing responses, so the services need not know of it. Counting
//! a call costs a third as much as serving a cached read. So in a busy iteration of the main loop, only a random sample
//! of the small messages is counted, and each sample is weighted by the number of messages that it stands for. Large
//! messages, and calls that may have a large response, are always counted exactly.

mod subject;
mod table;

use crate::{
    auth::{credentials::Identity, tokens::Tokens},
    call_map::{CallMap, KeyedHash},
    holders::Holders,
    status,
    watch::Watches,
};
use call::{Budget, CallId, Charge, Event, Metadata, Outbox, ResponsePart, Status, code};
use member::Member;
use messages::top::{ClientName, Counts, Held, Holder, RefusedCompaction, Report, SlowEntry};
use notation::quote;
use proto::method::{Kind, Rpc};
use rustc_hash::FxHashMap;
use std::{cmp::Reverse, collections::BTreeMap, mem, net::IpAddr, sync::Arc};
use table::Table;
use units::Time;

/// The length of one time window of the request statistics, in milliseconds. A `quorate top` report covers the current
/// window and the previous one.
const WINDOW_MS: u64 = 5000;
/// The length of one time window for the list of slowest calls, in milliseconds. A `quorate top` report covers the
/// current window and the previous one.
const SLOW_WINDOW_MS: u64 = 60_000;
const SLOW_CALLS_MAX: usize = 10;
/// A call that takes fewer milliseconds is never listed as slow: the clock cannot tell it from one that took no time.
const SLOW_MS_MIN: u64 = 2;
/// In each iteration of the main loop, this many small messages are counted exactly in the request statistics. Of any
/// further ones, only a random sample is counted.
const EXACT_PER_TURN: u32 = 4;
/// When the request statistics count only a sample of the small messages, the gap between two samples is at most this
/// many messages. The gap is random, and averages half of this.
const GAP_MAX: u64 = 48;
/// The request statistics count every request of at least this many bytes. Of smaller ones, they may count only a sample.
const LARGE_BYTES: usize = 4096;
/// The request statistics count every response part of at least this many bytes, and only a sample of the smaller ones.
/// This threshold is higher than the one for requests ([`LARGE_BYTES`]), because counting a watch event costs more than
/// sending the already encoded event to one more stream.
const LARGE_PART_BYTES: u64 = 64 << 10;
/// Keys are truncated to this many bytes for the statistics.
const KEY_BYTES_MAX: usize = 128;
/// Maximum number of clients for which a `quorate top` report lists what they hold.
const HOLDERS_MAX: usize = 100;

/// A client as the statistics see it. The port is left out, so all connections of one user from one host count together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Client {
    /// The authenticated user, or the common name in the client's certificate.
    user: Option<Arc<str>>,
    address: Option<IpAddr>,
}

/// An open gRPC call that was picked for the request statistics, either as a random sample or to be counted exactly.
#[derive(Debug)]
struct Tracked {
    rpc: Rpc,
    identity: Identity,
    address: Option<IpAddr>,
    key: Box<[u8]>,
    since: Time,
    /// The number of calls that this sampled call stands for.
    weight: u64,
    /// This call's counts of requests and bytes that are not yet added to the statistics, nor multiplied by `weight`.
    pending: Counts,
}

#[derive(Debug, Default)]
struct Window {
    since: Time,
    clients: Table<Client>,
    prefixes: Table<Box<[u8]>>,
    /// The counts of each method, keyed by its index in [`Rpc::ALL`].
    methods: Table<usize>,
}

#[derive(Debug)]
pub struct Activity {
    calls: CallMap<Tracked>,
    /// The client of each open connection. The user name is taken from the connection's last call that the statistics counted.
    connections: FxHashMap<u64, Client>,
    /// The time and the client of the last compaction that was refused for lack of a permission.
    refused_compaction: Option<(Time, Client)>,
    /// Counts the memory of `calls` and `connections` against the member's memory budget for clients.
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
            connections: FxHashMap::default(),
            refused_compaction: None,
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
                    self.track(*id, Tracked::new(rpc, metadata, body, weight, tokens, now), tokens);
                }
            }
            Event::Open { id, method, metadata } => {
                self.track(*id, Tracked::new(Rpc::ALL[*method], metadata, &[], 1, tokens, now), tokens);
            }
            Event::Message { id, body } => {
                let counts = Counts { calls: 1, bytes_in: body.len() as u64, ..Counts::default() };
                self.on_message(*id, counts, || (subject::watched_key(body), false), tokens);
            }
            Event::Closed { id } => self.end(*id, 0, tokens, now),
            Event::Connected { connection, peer } => {
                let address = peer.map(|peer| peer.ip().to_canonical());
                self.connections.insert(*connection, Client { user: None, address });
            }
            Event::Disconnected { connection } => drop(self.connections.remove(connection)),
            _ => {}
        }
    }

    fn track(&mut self, id: CallId, mut call: Tracked, tokens: &Tokens) {
        if let Some(user) = call.identity.name(tokens)
            && let Some(client) = self.connections.get_mut(&id.connection)
        {
            client.user = Some(user);
        }
        self.calls.insert(id, call);
    }

    /// Adds the responses from one iteration of the main loop to the request statistics, just before they are sent.
    pub fn on_responses(&mut self, outbox: &mut Outbox, tokens: &Tokens, now: Time) {
        for batch in outbox.batches_mut().iter().filter(|batch| !batch.is_empty()) {
            batch.each(|id, part, message| match part {
                ResponsePart::Chunk { remaining: 1.., len, .. } | ResponsePart::Message { len } => {
                    let counts = Counts { bytes_out: *len as u64, ..Counts::default() };
                    self.on_message(
                        id,
                        counts,
                        || (subject::event_key(message), subject::is_refused_watcher(message)),
                        tokens,
                    );
                }
                ResponsePart::Shared(events) => {
                    let counts = Counts { bytes_out: events.len() as u64, ..Counts::default() };
                    self.on_message(id, counts, || (subject::event_key(events), false), tokens);
                }
                ResponsePart::Fail(status) => {
                    self.on_failure(id, status, tokens, now);
                    self.end(id, message.len(), tokens, now);
                }
                ResponsePart::Reply { .. } | ResponsePart::Chunk { .. } | ResponsePart::Finish => {
                    self.end(id, message.len(), tokens, now);
                }
                _ => {}
            });
        }

        self.sampler.seen = 0;
    }

    #[cold]
    fn on_failure(&mut self, id: CallId, status: &Status, tokens: &Tokens, now: Time) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        let is_refusal =
            matches!(status.code, code::RESOURCE_EXHAUSTED | code::PERMISSION_DENIED | code::UNAUTHENTICATED)
                || *status == status::too_many_requests();
        call.pending.refused += u64::from(is_refusal);

        if status.code == code::PERMISSION_DENIED && subject::is_compaction(call.rpc, &call.key) {
            self.refused_compaction = Some((now, call.client(tokens)));
        }
    }

    pub fn refused_compaction(&self, now: Time) -> Option<RefusedCompaction> {
        let (at, client) = self.refused_compaction.as_ref()?;
        Some(RefusedCompaction { client: client_name(client), age_ms: now - *at })
    }

    pub fn tick(&mut self, now: Time) {
        let call_bytes = size_of::<(CallId, Tracked)>() * 2 + KEY_BYTES_MAX;
        self.charge
            .set(self.calls.len() * call_bytes + self.connections.len() * size_of::<(u64, Client)>() * 2);

        if now >= self.window.since + WINDOW_MS {
            self.previous_window = mem::replace(&mut self.window, Window { since: now, ..Window::default() });
        }

        if now >= self.slow_since + SLOW_WINDOW_MS {
            self.previous_slowest = mem::take(&mut self.slowest);
            self.slow_since = now;
        }
    }

    /// Counts one message or chunk of a call that stays open. If the call is a watch stream, `read` extracts the
    /// message's key, and whether it refuses a watcher.
    #[inline]
    fn on_message<'a>(
        &mut self,
        id: CallId,
        counts: Counts,
        read: impl FnOnce() -> (&'a [u8], bool),
        tokens: &Tokens,
    ) {
        let is_small = counts.bytes_in < LARGE_BYTES as u64 && counts.bytes_out < LARGE_PART_BYTES;
        let Some(weight) = self.sampler.weigh(is_small) else {
            return;
        };
        let Some(call) = self.calls.get_mut(&id) else { return };

        let (key, is_refusal) = (call.rpc == Rpc::Watch).then(read).unzip();
        call.pending += Counts { refused: (is_refusal == Some(true)).into(), ..counts }.times(weight);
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

    /// Returns the clients that hold the most.
    fn holders(&self, member: &Member, watches: &Watches, holders: &Holders, tokens: &Tokens) -> Vec<Holder> {
        let mut held = BTreeMap::<Client, Held>::new();
        for (id, call) in self.calls.iter().filter(|(_, call)| subject::waits_by_design(call.rpc)) {
            let client = Client { user: call.identity.clone().name(tokens), address: call.address };
            let sum = held.entry(client).or_default();
            sum.streams += 1;
            sum.watchers += watches.watcher_count(*id, member);
        }
        for client in self.connections.values() {
            held.entry(client.clone()).or_default().connections += 1;
        }

        for (holder, leases) in holders.of_leases() {
            let address = holder.address().map(|address| address.ip().to_canonical());
            held.entry(Client { user: holder.user(), address }).or_default().leases += leases;
        }
        for (user, count) in tokens.holders() {
            held.entry(Client { user: Some(user.clone()), address: None }).or_default().tokens += count;
        }

        let mut held = Vec::from_iter(held);
        held.sort_by_key(|(_, held)| Reverse(held.weight()));
        let holder = |(client, held)| Holder { client: client_name(&client), held };
        held.into_iter().take(HOLDERS_MAX).map(holder).collect()
    }

    pub fn report(
        &self,
        member: &Member,
        watches: &Watches,
        holders: &Holders,
        tokens: &Tokens,
        now: Time,
    ) -> Report {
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
            holders: self.holders(member, watches, holders, tokens),
            refused_compaction: self.refused_compaction(now),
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
            // On a bidirectional stream, each request message counts as a call, and opening the stream does not.
            pending: Counts {
                calls: (rpc.kind() != Kind::Bidirectional).into(),
                bytes_in: body.len() as u64,
                ..Counts::default()
            },
        }
    }

    fn client(&mut self, tokens: &Tokens) -> Client {
        Client { user: self.identity.name(tokens), address: self.address }
    }
}

impl Window {
    /// Adds the call's pending counts to this time window's statistics by client, method and key prefix. The prefix is
    /// taken from `key` if that is given, and otherwise from the call's own key.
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
    /// The number of small messages so far in this iteration of the main loop.
    seen: u32,
    /// The number of small messages since the last sample. The next sample is taken when this reaches `gap`.
    passed: u64,
    gap: u64,
    random: seeded::Rng,
}

impl Sampler {
    /// Decides whether the statistics count a message. Returns how many messages it stands for, or `None` to skip it.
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
    ClientName::new(user.as_deref(), *address)
}
