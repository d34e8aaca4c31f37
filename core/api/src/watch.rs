//! The Watch service. It passes requests to the member's watch hub, which matches events to watchers, and encodes the
//! hub's *deliveries* (events and notifications) as responses.

mod encodings;
mod loading;
mod refusals;
mod rights;
mod sender;
mod stopping;

use self::{
    encodings::Encodings,
    loading::Loading,
    refusals::Refusals,
    rights::{Rights, Sweep},
    sender::{Address, Sender},
    stopping::Stopping,
};
use crate::{
    auth::{access, credentials::Credentials},
    call_map::{CallMap, KeyedHash},
    env::Env,
    headers,
    holders::Lasting,
    outage::Outage,
    status,
};
use bytes::Bytes;
use call::{CallId, Status};
use mvcc::{
    KeyRange,
    watch::{Create, Delivery, Events, Filters, StreamId},
};
use prost::Message;
use proto::etcdserverpb::{self as pb, watch_create_request::FilterType, watch_request::RequestUnion};
use rustc_hash::FxHashMap;
use shares::Hold;
use state::auth::Refusal;
use std::collections::BTreeSet;
use units::Time;

/// Responses are fragmented at the request size limit plus this many bytes, as in etcd.
const FRAGMENT_OVERHEAD_BYTES: usize = 512 * 1024;

#[derive(Debug)]
struct Stream {
    sender: Sender,
    credentials: Credentials,
    lasting: Lasting,
    /// Counts the bytes of the stream's watchers for its holder.
    watchers: Hold,
    rights: Rights,
    requires_leader: bool,
    next_progress_at: Time,
    /// The interval between this stream's progress notifications.
    period_ms: u64,
    is_blocked: bool,
    /// The number of events queued for this stream since its unsent responses reached half of their byte limit.
    pending_events: usize,
}

impl Stream {
    /// Stops the delivery of watch events to this stream if too many of its responses are queued. While the stream
    /// waits for events to be loaded from the database, the responses queued behind those events count. Otherwise the
    /// bytes that wait to be sent over the network count.
    fn block_if_full(&mut self, id: StreamId, env: &mut Env<'_>) {
        let call = self.sender.call;
        let is_full = match self.sender.is_holding() {
            true => self.sender.held_weight() > env.backlogs.limit(call),
            false => env.backlogs.is_over_limit(call),
        };
        if is_full {
            self.is_blocked = true;
            env.member.hub_mut().set_blocked(id, true);
        }
    }
}

#[derive(Debug, Default)]
pub struct Watches {
    by_call: CallMap<StreamId>,
    streams: FxHashMap<StreamId, Stream>,
    next_stream: StreamId,
    /// The streams on which a watcher has asked for progress notifications, by their `next_progress_at`.
    progress_timers: BTreeSet<(Time, StreamId)>,
    encodings: Encodings,
    loading: Loading,
    sweep: Sweep,
    refusals: Refusals,
    pub stopping: Stopping,
    /// The number of events that are queued for slow clients: the sum of `pending_events` over all watch streams.
    pending_events: usize,
    /// The random number generator that gives each stream a slightly different interval between progress notifications.
    jitter: seeded::Rng,
}

impl Watches {
    pub fn new(seed: u64, hash: KeyedHash) -> Watches {
        Watches { by_call: CallMap::with_hasher(hash), jitter: seeded::Rng::new(seed), ..Watches::default() }
    }

    pub fn contains(&self, id: CallId) -> bool {
        self.by_call.contains_key(&id)
    }

    /// Returns the number of watchers on a call, which is 0 unless it is a watch stream.
    pub fn watcher_count(&self, id: CallId, member: &member::Member) -> usize {
        self.by_call.get(&id).map_or(0, |stream| member.hub().watcher_count_of(*stream))
    }

    pub fn open(
        &mut self,
        id: CallId,
        credentials: Credentials,
        requires_leader: bool,
        lasting: Lasting,
        env: &mut Env<'_>,
    ) {
        self.next_stream += 1;

        // Lengthen this stream's interval between progress notifications by up to a tenth, so that streams that were
        // opened together do not all notify at once.
        let interval_ms = env.config.progress_interval_ms;
        let period_ms = interval_ms + self.jitter.below((interval_ms / 10).max(1));
        let mut rights = Rights::new(env);
        rights.identify(&credentials, env);
        let stream = Stream {
            sender: Sender::new(id),
            credentials,
            watchers: env.holders.open_watchers(&lasting.holder),
            lasting,
            rights,
            requires_leader,
            next_progress_at: env.now + period_ms,
            period_ms,
            is_blocked: false,
            pending_events: 0,
        };
        self.by_call.insert(id, self.next_stream);
        self.streams.insert(self.next_stream, stream);

        let hub = env.member.hub_mut();
        hub.open(self.next_stream);
        hub.set_pace(self.next_stream, env.backlogs.pace(id));
        if !env.outbox.accepts_chunks(id) {
            hub.set_copies_events(self.next_stream);
        }
    }

    pub fn close(&mut self, id: CallId, env: &mut Env<'_>) {
        if let Some(stream) = self.by_call.remove(&id) {
            env.member.hub_mut().close(stream);
            self.loading.remove(stream, id);
            if let Some(closed) = self.streams.remove(&stream) {
                self.progress_timers.remove(&(closed.next_progress_at, stream));
                self.pending_events -= closed.pending_events;
            }
        }
    }

    fn fail(&mut self, id: CallId, status: &Status, env: &mut Env<'_>) {
        self.close(id, env);
        env.fail(id, status);
    }

    pub fn on_request(&mut self, id: CallId, body: Bytes, env: &mut Env<'_>) {
        self.apply_request(id, body, env);
        self.deliver(env);
    }

    fn apply_request(&mut self, id: CallId, body: Bytes, env: &mut Env<'_>) {
        let Some(stream) = self.by_call.get(&id).copied() else { return };
        let request = match pb::WatchRequest::decode(body) {
            Ok(request) => request,
            Err(error) => {
                self.fail(id, &status::undecodable_in_stream(&error), env);
                return;
            }
        };

        let revision = env.member.state().revision();
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => self.create(stream, create, revision, env),
            Some(RequestUnion::CancelRequest(cancel)) => {
                env.member.hub_mut().cancel(stream, cancel.watch_id, revision);
            }
            Some(RequestUnion::ProgressRequest(_)) => env.member.hub_mut().progress(stream, revision),
            None => {}
        }
    }

    fn create(
        &mut self,
        stream: StreamId,
        request: pb::WatchCreateRequest,
        revision: i64,
        env: &mut Env<'_>,
    ) {
        if request.start_revision < 0 {
            let reason = "etcdserver: mvcc: required revision has been compacted";
            self.refuse(stream, revision, reason, env);
            return;
        }

        // `key` and `range_end` are copied below. In the request they are slices of a network read buffer, which a
        // long-lived watcher would keep in memory.
        let key = if request.key.is_empty() { &b"\0"[..] } else { &request.key };
        let Some(Stream { sender, credentials, rights, lasting, watchers, .. }) =
            self.streams.get_mut(&stream)
        else {
            return;
        };
        let checked = match access::check_read(credentials, key, &request.range_end, env) {
            Err(Refusal::OldRevision) => rights.check_as_user(key, &request.range_end, env),
            checked => checked,
        };
        if let Err(refusal) = checked {
            self.refuse(stream, revision, &cancel_reason(refusal), env);
            return;
        }
        rights.identify(credentials, env);

        let range = KeyRange::new(Bytes::copy_from_slice(key), Bytes::copy_from_slice(&request.range_end));
        let compacted = match env.member.state().moves().check_watcher(request.watch_id, &range) {
            Ok(first_revision) => {
                Some(first_revision).filter(|first| (1..*first).contains(&request.start_revision))
            }
            // kube-apiserver repeats a refused watch without a pause, and serves its old cache meanwhile. After a compaction
            // it lists instead, and that fails with the same reason.
            Err(_) if self.refusals.is_repeated(sender.call.connection, &range.key) => Some(revision),
            Err(reject) => return self.refuse(stream, revision, &env.status_of(&reject).message, env),
        };

        let has = |filter: FilterType| request.filters.contains(&filter.into());
        let filters = Filters { no_put: has(FilterType::Noput), no_delete: has(FilterType::Nodelete) };
        let create = Create {
            range,
            start_revision: request.start_revision,
            watch_id: request.watch_id,
            prev_kv: request.prev_kv,
            fragment: request.fragment,
            progress_notify: request.progress_notify,
            filters,
        };

        let admitted = env.holders.admit_watcher(lasting, watchers, create.bytes(), env.member, env.now);
        if let Err(status) = admitted {
            self.refuse(stream, revision, &status.message, env);
            return;
        }

        let hub = env.member.hub_mut();
        match hub.create(stream, create, revision) {
            Ok(id) => compacted.into_iter().for_each(|at| hub.cancel_as_compacted(stream, id, at)),
            Err(refused) => return self.refuse(stream, revision, &refused.to_string(), env),
        }

        if request.progress_notify
            && let Some(state) = self.streams.get(&stream)
        {
            self.progress_timers.insert((state.next_progress_at, stream));
        }
    }

    /// Reports that a watcher was not created. The stream stays open.
    fn refuse(&mut self, stream: StreamId, revision: i64, reason: &str, env: &mut Env<'_>) {
        // First send the watch responses that are already queued. Clients match responses to create requests by their
        // order, so this refusal must not overtake them.
        self.deliver(env);

        let Some(stream) = self.streams.get_mut(&stream) else { return };
        let response = pb::WatchResponse {
            header: headers::at(env.member, revision),
            watch_id: -1,
            created: true,
            canceled: true,
            cancel_reason: reason.to_owned(),
            ..Default::default()
        };
        stream.sender.send_response(&response, env);
    }

    /// Resumes a watch stream after its client has read enough of the queued responses.
    pub fn on_room(&mut self, call: CallId, env: &mut Env<'_>) {
        let Some(&id) = self.by_call.get(&call) else { return };
        let Some(stream) = self.streams.get_mut(&id) else { return };
        self.pending_events -= std::mem::take(&mut stream.pending_events);
        env.member.hub_mut().set_pace(id, env.backlogs.pace(call));

        if stream.sender.is_holding() {
            self.loading.request(id, &stream.sender, env);
        }
        if stream.is_blocked && stream.sender.held_weight() < env.backlogs.limit(call) / 2 {
            stream.is_blocked = false;
            env.member.hub_mut().set_blocked(id, false);
        }
    }

    /// Pauses or resumes the events of the internal watch of a lock or election call. That watch has no network queue
    /// of its own that could apply backpressure.
    pub fn set_blocked(&mut self, id: CallId, is_blocked: bool, env: &mut Env<'_>) {
        if let Some(stream) = self.by_call.get(&id) {
            env.member.hub_mut().set_blocked(*stream, is_blocked);
        }
    }

    fn send_one(&mut self, delivery: Delivery, fragment_bytes: usize, env: &mut Env<'_>) {
        let at = |revision| headers::at(env.member, revision);
        let (stream, response) = match delivery {
            Delivery::Created { stream, watch_id, revision } => (
                stream,
                pb::WatchResponse { header: at(revision), watch_id, created: true, ..Default::default() },
            ),
            Delivery::Canceled { stream, watch_id, revision } => (
                stream,
                pb::WatchResponse { header: at(revision), watch_id, canceled: true, ..Default::default() },
            ),
            Delivery::Compacted { stream, watch_id, compact_revision } => {
                let header = at(0);
                let response = pb::WatchResponse {
                    header,
                    watch_id,
                    canceled: true,
                    compact_revision,
                    ..Default::default()
                };
                (stream, response)
            }
            // The stream is ending because a watcher has lost its permission, and events may have been withheld. A
            // progress notification would make the client skip them.
            Delivery::Progress { stream, .. } if self.sweep.is_ending(stream) => return,
            Delivery::Progress { stream, watch_id, revision } => {
                (stream, pb::WatchResponse { header: at(revision), watch_id, ..Default::default() })
            }
            Delivery::Events { stream, watch_id, revision, fragment, events } => {
                let limit = if fragment { fragment_bytes } else { usize::MAX };
                self.send_events(stream, Address { watch_id, revision }, events, limit, env);
                return;
            }
        };

        if let Some(state) = self.streams.get_mut(&stream) {
            // Each watcher begins and ends with such a response.
            state.watchers.set(env.member.hub().bytes_of(stream));
            env.member.times_mut().watched(0);
            state.sender.send_response(&response, env);
        }
    }

    #[inline]
    fn send_events(
        &mut self,
        id: StreamId,
        address: Address,
        events: Events,
        fragment_bytes: usize,
        env: &mut Env<'_>,
    ) {
        let Some(mut stream) = self.streams.get_mut(&id) else { return };
        if stream.rights.is_stale(env) {
            if !self.may_receive(id, address.watch_id, env) {
                return;
            }
            stream = self.streams.get_mut(&id).expect("a permitted stream stays open");
        }

        match events {
            Events::Loaded(events) => {
                env.member.times_mut().watched(events.len());
                stream.sender.send_events(address, &events, fragment_bytes, &mut self.encodings, env);
                if !stream.sender.had_room {
                    stream.pending_events += events.len();
                    self.pending_events += events.len();
                }
            }
            Events::Stored(mut events) => {
                events.set_fragment_bytes(fragment_bytes);
                stream.sender.send_stored(address, events);
                self.loading.request(id, &stream.sender, env);
            }
        }

        if !stream.sender.had_room || stream.sender.is_holding() {
            stream.block_if_full(id, env);
        }
    }

    /// Ends the streams that have queued too much, or for too long, behind events that are being loaded from the
    /// database. Also requests the periodic progress notifications that are due.
    pub fn tick(&mut self, env: &mut Env<'_>) {
        self.check_held(env);
        self.refusals = Refusals::default();

        let revision = env.member.state().revision();
        while let Some(&(_, id)) = self.progress_timers.first().filter(|(at, _)| *at <= env.now) {
            self.progress_timers.pop_first();
            let stream = self.streams.get_mut(&id).expect("a closed stream has no timer");
            // With a period of 0, the timer would be due again at once, and this loop would not end.
            stream.next_progress_at = env.now + stream.period_ms.max(1);
            self.progress_timers.insert((stream.next_progress_at, id));
            env.member.times_mut().swept_watches();
            env.member.hub_mut().progress_tick(id, revision);
        }
    }

    pub fn on_outage(&mut self, outage: Outage, env: &mut Env<'_>) {
        let ended =
            self.streams.values().filter_map(|it| Some((it.sender.call, outage.status(it.requires_leader)?)));
        for (call, status) in ended.collect::<Vec<_>>() {
            self.fail(call, &status, env);
        }
    }

    pub fn pending_events(&self) -> usize {
        self.pending_events
    }

    /// Runs once per iteration of the main loop: rechecks the watchers' permissions, sends the queued watch responses,
    /// and starts the jobs that load events from the database.
    pub fn advance(&mut self, env: &mut Env<'_>) {
        self.sweep(env);
        self.deliver(env);
        self.start_jobs(env);
    }

    #[inline]
    pub fn has_work(&self) -> bool {
        self.loading.has_work() || self.sweep.is_running() || self.stopping.is_running()
    }

    /// Sends the queued watch events and notifications, then ends the streams on which a watcher has lost its read permission.
    fn deliver(&mut self, env: &mut Env<'_>) {
        let fragment_bytes = env.member.settings().request_bytes_max + FRAGMENT_OVERHEAD_BYTES;
        for delivery in env.member.hub_mut().take() {
            self.send_one(delivery, fragment_bytes, env);
        }
        self.end_refused(env);
    }
}

/// Returns the `cancel_reason` for a watcher that authentication refuses, formatted as Go prints a gRPC error. An
/// invalid token, an old auth revision and an empty user name keep their own texts. Every other refusal is reported as
/// "permission denied".
fn cancel_reason(refusal: Refusal) -> String {
    let (code, text) = match refusal {
        Refusal::InvalidToken | Refusal::OldRevision | Refusal::UserEmpty => refusal,
        _ => Refusal::Denied,
    }
    .status();
    format!("rpc error: code = {} desc = {text}", call::code::GO_NAMES[usize::from(code)])
}
