//! The client API as a deterministic machine: a call comes in, words for its client go out.
//!
//! It sees no socket, thread or clock, and decides nothing about the state: requests are checked and handed to the
//! member; what comes back is encoded. A call that is not answered at once waits in one table ([`waits`]) and a commit
//! batch is answered as a batch. What other members ask over HTTP beside raft is answered here too. Start at [`Api`].

mod asks;
pub mod auth;
mod clients;
mod cluster;
pub mod connected;
mod downgrade;
mod election;
mod errands;
mod forward;
mod hashes;
mod headers;
mod health;
mod keepalive;
mod kv;
mod leader;
mod leadership;
mod lease;
mod lock;
mod maintenance;
mod metadata;
mod methods;
mod outcome;
mod pace;
mod peer;
mod pieces;
mod promotion;
mod queue;
mod range;
pub mod slow;
mod status;
mod waits;
mod watch;

pub use clients::ClientCalls;
pub use methods::table;
pub use promotion::Promotions;
pub use waits::ProposalFigures;

use self::{
    auth::{Secrets, caller::Credentials, held::HeldCalls, tokens::Tokens},
    clients::Clients,
    connected::Connected,
    methods::Route,
    pace::Pace,
    slow::SlowCalls,
    waits::{Asker, Begun, Deadline, For, Then, Ticket, Waiting, Waits},
};
use bytes::Bytes;
use call::{Budget, CallId, Event, HttpRequest, Metadata, Origin, Outbox, Status};
use member::{Member, Outputs};
use prost::Message;
use std::collections::VecDeque;

/// The token of reads, and the tag of jobs, that are not the API's.
pub const FOREIGN: u64 = 1 << 63;

/// Bytes of answers to reads after which the next ones wait for the next turn.
const READ_BYTES_PER_TURN: usize = 256 << 10;

/// What the API must know besides the member. Sizes in bytes, times in milliseconds.
#[derive(Clone, Debug)]
pub struct Config {
    pub txn_ops_max: usize,
    pub request_bytes_max: usize,
    pub request_timeout_ms: u64,
    pub heartbeat_ms: u64,
    /// Reads, and requests of any kind, that take longer are told of ([`Api::take_slow`]).
    pub slow_read_ms: u64,
    pub slow_request_ms: u64,
    pub strict_reconfig_check: bool,
    /// How long a member must have been connected to count when the configuration changes.
    pub healthy_after_ms: u64,
    /// A stream whose client is this many bytes behind gets nothing more until it has caught up by half.
    pub backlog_bytes_max: usize,
    pub progress_interval_ms: u64,
    /// A leader renews a lease that it has without waiting for what is committed to be applied.
    pub renews_at_once: bool,
    /// The health service says so while the database is rewritten.
    pub serves_while_defragmenting: bool,
    /// What `Status` reports; negative and zero as etcd shows them.
    pub quota_shown: i64,
    /// The release this member says it is.
    pub version: String,
    /// The wall clock when the loop's clock showed 0.
    pub unix_origin_ms: u64,
    pub tokens: auth::tokens::Kind,
}

/// What a handler works with: the API's own state is apart from these.
pub struct Context<'a> {
    pub member: &'a mut Member,
    /// Jobs for the stages.
    pub out: &'a mut Outputs,
    pub outbox: &'a mut Outbox,
    pub now_ms: u64,
}

impl Context<'_> {
    /// Answers a unary call.
    fn reply(&mut self, call: CallId, response: &impl Message) {
        self.outbox.reply_message(call, response);
    }
}

/// An HTTP health check's outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probe {
    pub call: CallId,
    pub result: Result<(), String>,
}

/// Every call to one member that is not answered yet.
#[derive(Debug)]
pub struct Api {
    config: Config,
    /// Pays for what waits for clients.
    budget: Budget,
    waits: Waits,
    /// Reads that may be served.
    readable: VecDeque<Ticket>,
    begun: Begun,
    slow: SlowCalls,
    clients: Clients,
    tokens: Tokens,
    held: HeldCalls,
    secrets: Secrets,
    pace: Pace,
    ranges: range::Ranges,
    leaving: pieces::Leaving,
    hashes: hashes::Hashes,
    watches: watch::Watches,
    keepalives: keepalive::KeepAlives,
    backups: maintenance::Backups,
    /// Calls that wait for the defragmentation that is under way.
    defragments: Vec<CallId>,
    health_watches: Vec<CallId>,
    forwards: forward::Forwards,
    errands: errands::Errands,
    moves: Vec<Ticket>,
    promotions: Promotions,
    connected: Connected,
    probes: Vec<Probe>,
    last_tick_ms: u64,
    /// When this member became leader, if it did.
    elected_ms: Option<u64>,
    leads: bool,
    fault: Option<state::Error>,
}

impl Api {
    pub fn new(config: Config, budget: Budget, jitter: u64) -> Api {
        Api {
            watches: watch::Watches::new(&config, budget.limit() / 2, jitter),
            tokens: Tokens::new(config.tokens.clone(), config.unix_origin_ms),
            held: HeldCalls::default(),
            secrets: Secrets::default(),
            config,
            budget,
            waits: Waits::default(),
            readable: VecDeque::new(),
            begun: Begun::default(),
            slow: SlowCalls::default(),
            clients: Clients::default(),
            pace: Pace::default(),
            ranges: range::Ranges::default(),
            leaving: pieces::Leaving::default(),
            hashes: hashes::Hashes::default(),
            keepalives: keepalive::KeepAlives::default(),
            backups: maintenance::Backups::default(),
            defragments: Vec::new(),
            health_watches: Vec::new(),
            forwards: forward::Forwards::default(),
            errands: errands::Errands::default(),
            moves: Vec::new(),
            promotions: Promotions::default(),
            connected: Connected::default(),
            probes: Vec::new(),
            last_tick_ms: 0,
            elected_ms: None,
            leads: false,
            fault: None,
        }
    }

    /// Takes an event of the gRPC side; an HTTP/1.1 request is handed back.
    pub fn event(&mut self, event: Event, cx: &mut Context<'_>) -> Option<(CallId, Origin, HttpRequest)> {
        let event = self.hold(event, cx)?;
        self.take(event, cx)
    }

    fn take(&mut self, event: Event, cx: &mut Context<'_>) -> Option<(CallId, Origin, HttpRequest)> {
        match event {
            Event::Call { id, method, metadata, body } => {
                self.call(id, Route::of(method), &metadata, body, cx)
            }
            Event::Open { id, method, metadata } => self.open(id, Route::of(method), &metadata, cx),
            Event::Message { id, body } => self.message(id, body, cx),
            Event::HalfClose { id } => self.half_close(id, cx),
            Event::Taken { id, bytes } => self.taken(id, bytes, cx),
            Event::Gone { id } => self.gone(id, cx),
            Event::Http { id, origin, request, .. } => return Some((id, origin, request)),
            Event::HttpBody { .. } | Event::Woken => {}
        }
        None
    }

    fn call(&mut self, id: CallId, route: Route, metadata: &Metadata, body: Bytes, cx: &mut Context<'_>) {
        if let Err(status) = route
            .check_learner(&body, cx.member)
            .and_then(|()| self.clients.count(metadata, false))
            .and_then(|()| metadata::check(metadata, cx.member))
        {
            return cx.outbox.fail(id, &status);
        }
        self.begun = Begun { route: Some(route), remote: metadata.peer, since_ms: cx.now_ms, agreed_ms: 0 };
        let deadline = self.deadline(metadata, cx.now_ms);
        let who = self.credentials(metadata, cx);
        if let Err(status) = self.admit(route, &who, cx) {
            return cx.outbox.fail(id, &status);
        }
        let done = match route {
            Route::Range => self.range(id, body, who, deadline, cx),
            Route::RangeStream => self.range_stream(id, body, who, deadline, cx),
            Route::Put => self.put(id, body, who, deadline, cx),
            Route::DeleteRange => self.delete_range(id, body, who, deadline, cx),
            Route::Txn => self.txn(id, body, who, deadline, cx),
            Route::Compact => self.compact(id, body, who, deadline, cx),
            Route::LeaseGrant => self.lease_grant(id, body, &who, deadline, cx),
            Route::LeaseRevoke => self.lease_revoke(id, body, &who, deadline, cx),
            Route::LeaseTimeToLive => self.lease_time_to_live(id, body, &who, cx),
            Route::LeaseLeases => self.lease_leases(id, body, &who, cx),
            Route::MemberAdd => self.member_add(id, body, &who, deadline, cx),
            Route::MemberRemove => self.member_remove(id, body, deadline, cx),
            Route::MemberUpdate => self.member_update(id, body, deadline, cx),
            Route::MemberPromote => self.member_promote(id, metadata, body, cx),
            Route::MoveLeader => self.move_leader(id, body, deadline, cx),
            Route::Downgrade => self.downgrade(id, body, deadline, cx),
            Route::MemberList => self.member_list(id, body, deadline, cx),
            Route::Alarm => self.alarm(id, body, &who, deadline, cx),
            Route::Status => self.status(id, body, cx),
            Route::Defragment => self.defragment(id, body, cx),
            Route::Hash => self.hash(id, body, cx),
            Route::HashKv => self.hash_kv(id, body, cx),
            Route::Snapshot => self.snapshot(id, body, cx),
            Route::Lock | Route::Unlock => {
                lock::errand(route, body).map(|errand| self.run_errand(id, errand, metadata, deadline, cx))
            }
            Route::Campaign | Route::Proclaim | Route::Leader | Route::Observe | Route::Resign => {
                election::errand(route, body)
                    .map(|errand| self.run_errand(id, errand, metadata, deadline, cx))
            }
            Route::HealthCheck => self.health_check(id, body, cx),
            Route::HealthList => self.health_list(id, body, cx),
            Route::HealthWatch => self.health_watch(id, body, cx),
            Route::Authenticate => self.authenticate(id, body, deadline, cx),
            Route::AuthEnable
            | Route::AuthDisable
            | Route::AuthStatus
            | Route::UserAdd
            | Route::UserGet
            | Route::UserList
            | Route::UserDelete
            | Route::UserChangePassword
            | Route::UserGrantRole
            | Route::UserRevokeRole
            | Route::RoleAdd
            | Route::RoleGet
            | Route::RoleList
            | Route::RoleDelete
            | Route::RoleGrantPermission
            | Route::RoleRevokePermission => self.auth(id, route, body, who, deadline, cx),
            Route::Watch | Route::LeaseKeepAlive => unreachable!("client-streaming methods open"),
        };
        if let Err(status) = done {
            cx.outbox.fail(id, &status);
        }
    }

    fn open(&mut self, id: CallId, route: Route, metadata: &Metadata, cx: &mut Context<'_>) {
        if let Err(status) = route
            .check_learner(&[], cx.member)
            .and_then(|()| self.clients.count(metadata, true))
            .and_then(|()| metadata::check(metadata, cx.member))
        {
            return cx.outbox.fail(id, &status);
        }
        let who = Credentials::of_stream(metadata);
        match route {
            Route::Watch => {
                self.pace.open(id);
                self.watches.open(id, who, metadata::has_leader(metadata), cx);
            }
            Route::LeaseKeepAlive => self.keepalives.open(id, who, metadata::has_leader(metadata)),
            _ => unreachable!("only client-streaming methods open"),
        }
    }

    fn message(&mut self, id: CallId, body: Bytes, cx: &mut Context<'_>) {
        self.begun = Begun::default();
        if self.watches.has(id) {
            self.watch_request(id, body, cx);
        } else if self.keepalives.has(id) {
            self.keep_alive(id, body, cx);
        }
    }

    fn half_close(&mut self, id: CallId, cx: &mut Context<'_>) {
        // A half-closed watch goes on; a keep-alive stream ends when it has answered what it got.
        if self.keepalives.has(id) {
            self.end_keep_alives(id, cx);
        }
    }

    fn taken(&mut self, id: CallId, bytes: usize, cx: &mut Context<'_>) {
        self.pace.taken(id, bytes);
        self.watches.taken(id, &self.pace, cx);
        self.piece_taken(id);
        self.errand_taken(id, cx);
    }

    fn gone(&mut self, id: CallId, cx: &mut Context<'_>) {
        self.give_up(id, &status::canceled(), cx);
        self.pace.close(id);
        self.watches.gone(id, cx);
        self.keepalives.gone(id);
        self.ranges.gone(id, cx);
        self.leaving.gone(id);
        self.backups.gone(id);
        self.hashes.gone(id);
        self.health_watches.retain(|watch| *watch != id);
        if let Some(Waiting { then: Then::ChunkFetched { mut stream, .. }, .. }) = self.waits.gone(id) {
            cx.member.state_mut().end_stream(&mut stream);
        }
    }

    fn deadline(&self, metadata: &Metadata, now_ms: u64) -> Deadline {
        // Both the clock and the timeout are rounded down, by less than a millisecond each. The call must not end early.
        let client_ms = metadata.timeout.map(|t| (now_ms + 2).saturating_add(t.as_millis() as u64));
        Deadline { own_ms: now_ms + self.config.request_timeout_ms, client_ms }
    }

    /// The server's own, from now on.
    fn own_deadline(&self, cx: &Context<'_>) -> Deadline {
        Deadline::at(cx.now_ms + self.config.request_timeout_ms)
    }

    /// Makes a call wait.
    fn wait(&mut self, asker: Asker, what: For, then: Then, by: Deadline, cx: &mut Context<'_>) -> Ticket {
        let ticket = cx.member.next_id();
        self.waits.add(ticket, by, Waiting { asker, what, then, since_ms: cx.now_ms, begun: self.begun });
        ticket
    }

    /// Goes on when a read of now may be served.
    fn after_read(&mut self, asker: Asker, then: Then, by: Deadline, cx: &mut Context<'_>) {
        let ticket = self.wait(asker, For::Read, then, by, cx);
        cx.member.read(ticket);
    }

    /// A read that needs no round, but comes when the turn has said enough already.
    fn after_others(&mut self, id: CallId, then: Then, by: Deadline, cx: &mut Context<'_>) {
        let ticket = self.wait(Asker::Client(id), For::Read, then, by, cx);
        self.readable.push_back(ticket);
    }

    /// A proposal's response is the answer, or what `then` makes of it.
    fn after_proposal(
        &mut self,
        request_id: Ticket,
        asker: Asker,
        then: Then,
        by: Deadline,
        cx: &Context<'_>,
    ) {
        let (since_ms, begun) = (cx.now_ms, self.begun);
        self.waits.add(request_id, by, Waiting { asker, what: For::Proposal, then, since_ms, begun });
    }

    /// What the member's turn produced for callers. Call after every turn.
    pub fn settle(&mut self, cx: &mut Context<'_>) {
        for event in std::mem::take(&mut cx.out.logins) {
            self.tokens.observe(event, cx.now_ms);
        }
        self.release_held(cx);
        for (request_id, result) in std::mem::take(&mut cx.out.replies) {
            self.proposed(request_id, result, cx);
        }
        for request_id in std::mem::take(&mut cx.out.dropped) {
            if let Some(waiting) = self.waits.take(request_id) {
                self.time_failed(&waiting, cx);
                self.fail(waiting.asker, &waiting.then, &status::proposal_dropped(), cx);
            }
        }
        for token in std::mem::take(&mut cx.out.cut_off) {
            if let Some(waiting) = self.waits.take(token) {
                self.time_failed(&waiting, cx);
                self.fail_read(waiting.asker, &waiting.then, &status::leader_changed(), cx);
            }
        }
        self.readable.extend(std::mem::take(&mut cx.out.readable));
        let full = cx.outbox.bytes() + READ_BYTES_PER_TURN;
        while cx.outbox.bytes() < full
            && let Some(token) = self.readable.pop_front()
        {
            if let Some(waiting) = self.waits.take(token) {
                self.go_on(waiting, cx);
            }
        }
        for waiting in self.waits.committed(cx.member.batches_committed()) {
            self.go_on(waiting, cx);
        }
        for waiting in self.waits.applied(cx.member.applied_index()) {
            self.go_on(waiting, cx);
        }
        self.step_ranges(cx);
        self.step_fetches(cx);
        self.step_pieces(cx);
        self.begun = Begun::default();
        self.step_backups(cx);
        self.step_keep_alives(cx);
        self.note_leader(cx);
        self.step_forwards(cx);
        self.step_moves(cx);
        self.deliver(cx);
        self.step_errands(cx);
    }

    /// Fails what has waited too long and does what is due by time. Call at least once per tick.
    pub fn tick(&mut self, cx: &mut Context<'_>) {
        self.last_tick_ms = cx.now_ms;
        self.tokens.tick(cx.now_ms);
        self.release_held(cx);
        self.end_expired(cx);
        self.end_views(cx);
        let waits = &self.waits;
        cx.member.forget(|token| token != FOREIGN && !waits.has(token), |id| !waits.has(id));
        self.watches.tick(cx);
    }

    /// Streams that asked for it end when there has been no leader for three election timeouts.
    pub fn no_leader(&mut self, cx: &mut Context<'_>) {
        self.watches.no_leader(&mut self.pace, cx);
        self.cut_keep_alives(cx);
        self.cut_errands(cx);
    }

    /// A health check that wants to know whether reads work; [`Api::take_probes`] tells.
    pub fn probe(&mut self, call: CallId, serializable: bool, cx: &mut Context<'_>) {
        if serializable {
            return self.probes.push(Probe { call, result: Ok(()) });
        }
        let by = self.own_deadline(cx);
        self.after_read(Asker::Client(call), Then::Probe, by, cx);
    }

    pub fn take_probes(&mut self) -> Vec<Probe> {
        std::mem::take(&mut self.probes)
    }

    /// A read has hit a fault of the disk or the file: the process must stop.
    pub fn take_fault(&mut self) -> Option<state::Error> {
        self.fault.take()
    }

    /// Calls since the start, by what their clients speak.
    pub fn client_calls(&self) -> &[ClientCalls] {
        self.clients.calls()
    }

    pub fn proposal_figures(&self) -> ProposalFigures {
        self.waits.proposal_figures()
    }

    /// True when something is to be done in a next turn, though nothing happens until then.
    pub fn has_work(&self) -> bool {
        !self.readable.is_empty()
            || self.ranges.has_slices()
            || self.may_step_stream()
            || self.may_step_pieces()
    }

    /// No call is open that a graceful stop waits for.
    pub fn is_idle(&self) -> bool {
        self.waits.is_empty()
            && self.held.is_empty()
            && self.ranges.is_empty()
            && self.leaving.is_empty()
            && self.backups.is_empty()
            && self.hashes.is_empty()
            && self.defragments.is_empty()
    }
}

/// Decodes a unary request, or says why it cannot be.
fn decode<M: Message + Default>(body: Bytes) -> Result<M, Status> {
    M::decode(body).map_err(|error| status::undecodable(&error))
}

/// As [`decode`], for a method that answers with a stream: the text differs.
fn decode_for_stream<M: Message + Default>(body: Bytes) -> Result<M, Status> {
    M::decode(body).map_err(|error| status::undecodable_in_stream(&error))
}
