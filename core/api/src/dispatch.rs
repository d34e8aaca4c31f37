//! Routes new requests to the services; [`resume`] routes the calls whose wait has ended.

mod resume;

use crate::{
    auth::{Auth, access, credentials::Credentials},
    call_map::KeyedHash,
    clients::Clients,
    cluster::{self, Cluster},
    concurrency::{Concurrency, KeySpace},
    env::Env,
    forward::Forwarder,
    health::Health,
    kv,
    lease::{self, Leases},
    maintenance::{self, Maintenance, downgrade},
    metadata, methods,
    outage::{self, Outage},
    peer::{self, PeerRequest},
    range::Ranges,
    request::Call,
    slow::CallTiming,
    status,
    timeouts::Timeouts,
    waits::Deadline,
    watch::Watches,
};
use bytes::Bytes;
use call::{CallId, Event, HttpRequest, Metadata, Origin, Status, http::not_found, peer::RequestId};
use messages::refusal::ClientRefusal;
use proto::method::{Kind, Rpc};
use units::Time;

/// Maximum number of streams with an expired deadline that one timer tick ends. Ending this many takes a millisecond or two.
const EXPIRED_STREAMS_PER_TICK: usize = 1024;

#[derive(Debug, Default)]
pub struct Services {
    pub auth: Auth,
    pub cluster: Cluster,
    pub concurrency: Concurrency,
    forwarder: Forwarder,
    pub health: Health,
    leases: Leases,
    pub maintenance: Maintenance,
    pub ranges: Ranges,
    pub watches: Watches,
    pub clients: Clients,
    pub timeouts: Timeouts,
    pub refusal: Option<ClientRefusal>,
}

impl Services {
    pub fn new(seed: u64, hash: KeyedHash) -> Services {
        Services { watches: Watches::new(seed, hash), leases: Leases::new(hash), ..Services::default() }
    }

    pub fn on_event(&mut self, event: Event, env: &mut Env<'_>) -> Option<(CallId, Origin, HttpRequest)> {
        match event {
            Event::Call { id, method, metadata, body } => {
                if let Err(status) = self.start_call(id, Rpc::ALL[method], &metadata, body, env) {
                    env.fail(id, &status);
                }
            }
            Event::Open { id, method, metadata } => {
                if let Err(status) = self.open_stream(id, Rpc::ALL[method], &metadata, env) {
                    env.fail(id, &status);
                }
            }
            Event::Message { id, body } => {
                env.timer.current = CallTiming::default();
                match self.watches.contains(id) {
                    true => self.watches.on_request(id, body, env),
                    false => self.leases.on_keep_alive(id, body, env),
                }
            }
            // Only a keep-alive stream reacts to a half-close. A watch stream continues.
            Event::HalfClose { id } => self.leases.on_half_close(id, env),
            Event::Sent { id, bytes } => {
                env.backlogs.subtract(id, bytes);
                if env.backlogs.has_room(id) {
                    self.watches.on_room(id, env);
                    self.ranges.on_room(id);
                    self.maintenance.on_room(id);
                    self.concurrency.on_room(id, &mut self.watches, env);
                }
            }
            Event::Congestion { id, is_congested } => {
                env.backlogs.set_congested(id.connection, is_congested);
                if !is_congested {
                    self.resume_connection(id.connection);
                }
            }
            Event::Closed { id } => self.cancel(id, env),
            Event::Http { id, origin, request, .. } => return Some((id, origin, request)),
            Event::HttpBody { .. } | Event::Connected { .. } | Event::Disconnected { .. } | Event::Woken => {}
        }
        None
    }

    /// Resumes the reads and snapshot streams that were paused while this connection was congested.
    fn resume_connection(&mut self, connection: u64) {
        self.ranges.resume_connection(connection);
        self.maintenance.resume_connection(connection);
    }

    /// True if a large range response or a snapshot stream is ready to continue, provided that the memory budget has room.
    #[inline]
    pub fn has_long_responses(&self) -> bool {
        self.ranges.has_long_responses() || self.maintenance.has_long_responses()
    }

    /// Runs the checks that all gRPC methods share, in the same order as etcd, and returns the caller's credentials.
    #[inline]
    fn admit(
        &mut self,
        id: CallId,
        rpc: Rpc,
        metadata: &Metadata,
        body: &[u8],
        env: &mut Env<'_>,
    ) -> Result<Credentials, Status> {
        methods::check_learner(id, rpc, body, env.member)?;
        self.clients.count(metadata, rpc.kind() == Kind::Bidirectional)?;
        metadata::check_leader(metadata, env.member)?;

        if let Some(refusal) = self.refusal
            && !outage::is_for_operator(rpc, body, refusal)
            && let Some(status) = Outage::Refusal(refusal).status(metadata::requires_leader(metadata))
        {
            return Err(status);
        }

        if !env.is_auth_enabled() && !metadata.needs_authentication && !methods::makes_later_requests(rpc) {
            return Ok(Credentials::default());
        }
        let credentials = Credentials::resolve(metadata, env.tokens);
        access::check_role(rpc.role(), &credentials, env)?;
        Ok(credentials)
    }

    fn start_call(
        &mut self,
        id: CallId,
        rpc: Rpc,
        metadata: &Metadata,
        body: Bytes,
        env: &mut Env<'_>,
    ) -> Result<(), Status> {
        let credentials = self.admit(id, rpc, metadata, &body, env)?;
        env.timer.current = CallTiming::start(rpc, metadata.peer, env.now);

        let client_at = start_deadline(id, rpc, metadata, env);
        let deadline = Deadline { client_at, ..env.server_deadline() };
        self.handle(rpc, Call { id, body, credentials, deadline }, metadata, env)
    }

    fn handle(&mut self, rpc: Rpc, call: Call, metadata: &Metadata, env: &mut Env<'_>) -> Result<(), Status> {
        match rpc {
            Rpc::Range => self.ranges.range(call, env),
            Rpc::RangeStream => self.ranges.range_stream(call, env),
            Rpc::Put => kv::put(call, env),
            Rpc::DeleteRange => kv::delete_range(call, env),
            Rpc::Txn => kv::txn(call, &mut self.ranges, env),
            Rpc::Compact => kv::compact(call, env),
            Rpc::LeaseGrant => {
                let holder = env.holder(call.id, metadata, &call.credentials);
                lease::grant(call, &holder, env)
            }
            Rpc::LeaseRevoke => lease::revoke(call, env),
            Rpc::LeaseTimeToLive => lease::time_to_live(call, env),
            Rpc::LeaseLeases => lease::list(call, env),
            Rpc::MemberAdd => cluster::add(call, env),
            Rpc::MemberRemove => cluster::remove(call, env),
            Rpc::MemberUpdate => cluster::update(call, env),
            Rpc::MemberList => cluster::list(call, env),
            Rpc::MemberPromote => self.cluster.promote(call, metadata, env),
            Rpc::Alarm => maintenance::alarm(call, env),
            Rpc::Status => maintenance::report_status(call, env),
            Rpc::Hash => maintenance::hash(call, env),
            Rpc::Snapshot => maintenance::snapshot(call, env),
            Rpc::HashKv => self.maintenance.hash_kv(call, env),
            Rpc::Defragment => self.maintenance.defragment(call, &mut self.health, env),
            Rpc::MoveLeader => self.maintenance.move_leader(call, env),
            Rpc::Downgrade => downgrade::start(call, env),
            Rpc::HealthCheck => self.health.check(call, env),
            Rpc::HealthList => self.health.list(call, env),
            Rpc::HealthWatch => {
                let lasting = env.admit_lasting(call.id, metadata, &call.credentials, 0)?;
                self.health.watch(call, lasting, env)
            }
            Rpc::Lock
            | Rpc::Unlock
            | Rpc::Campaign
            | Rpc::Proclaim
            | Rpc::Leader
            | Rpc::Observe
            | Rpc::Resign => {
                let (concurrency, mut keys) = self.concurrency();
                concurrency.start(rpc, call, metadata, &mut keys, env)
            }
            Rpc::Authenticate
            | Rpc::AuthEnable
            | Rpc::AuthDisable
            | Rpc::AuthStatus
            | Rpc::UserAdd
            | Rpc::UserGet
            | Rpc::UserList
            | Rpc::UserDelete
            | Rpc::UserChangePassword
            | Rpc::UserGrantRole
            | Rpc::UserRevokeRole
            | Rpc::RoleAdd
            | Rpc::RoleGet
            | Rpc::RoleList
            | Rpc::RoleDelete
            | Rpc::RoleGrantPermission
            | Rpc::RoleRevokePermission => self.auth.start(rpc, call, env),
            Rpc::Watch | Rpc::LeaseKeepAlive => unreachable!("{rpc:?} is client-streaming"),
        }
    }

    fn open_stream(
        &mut self,
        id: CallId,
        rpc: Rpc,
        metadata: &Metadata,
        env: &mut Env<'_>,
    ) -> Result<(), Status> {
        let credentials = self.admit(id, rpc, metadata, &[], env)?;
        let lasting = env.admit_lasting(id, metadata, &credentials, 0)?;
        let requires_leader = metadata::requires_leader(metadata);
        start_deadline(id, rpc, metadata, env);

        match rpc {
            Rpc::Watch => {
                env.backlogs.open(id);
                self.watches.open(id, credentials, requires_leader, lasting, env);
            }
            Rpc::LeaseKeepAlive => self.leases.open(id, credentials, requires_leader, lasting),
            _ => unreachable!("{rpc:?} is not client-streaming"),
        }
        Ok(())
    }

    /// Ends a call whose client has disconnected or canceled it.
    fn cancel(&mut self, id: CallId, env: &mut Env<'_>) {
        self.release(id, env);
        env.waits.remember_canceled(id);
    }

    /// Releases everything that a call holds now.
    fn release(&mut self, id: CallId, env: &mut Env<'_>) {
        let (concurrency, mut keys) = self.concurrency();
        concurrency.abort(id, &status::canceled(), &mut keys, env);

        let wait = env.waits.cancel(id);
        env.forget_stream(id);
        self.watches.close(id, env);
        self.ranges.cancel(id, wait, env);
        self.leases.close(id);
        self.maintenance.cancel(id, env);
        self.health.cancel(id);
    }

    pub fn on_peer_request(&mut self, id: RequestId, request: &HttpRequest, env: &mut Env<'_>) {
        env.timer.current = CallTiming::default();
        match peer::parse(request, env.member.settings().cluster_id) {
            None => env.outbox.respond(id, not_found()),
            Some(Err(response)) => env.outbox.respond(id, response),
            Some(Ok(PeerRequest::Members)) => cluster::list_for_peer(id, env),
            Some(Ok(PeerRequest::Promote { id: learner, caller })) => {
                self.cluster.promote_when_applied(id.into(), learner, caller, env)
            }
            Some(Ok(PeerRequest::Renew(renewals))) => self.leases.on_forwarded_renewals(id, renewals, env),
            Some(Ok(PeerRequest::TimeToLive(query))) => lease::on_forwarded_time_to_live(id, query, env),
            Some(Ok(PeerRequest::HashKv { revision, rests })) => {
                self.maintenance.hash_kv_for_peer(id, revision, rests, env)
            }
            Some(Ok(PeerRequest::DowngradeEnabled)) => downgrade::start_for_peer(id, env),
        }
    }

    pub fn tick(&mut self, env: &mut Env<'_>) {
        env.tokens.tick(env.now);
        self.start_deferred_calls(env);
        self.fail_expired(env);
        self.end_expired_streams(env);
        for id in env.waits.take_canceled() {
            self.release(id, env);
        }
        env.backlogs.tick(env.now);
        self.ranges.tick(env);
        self.maintenance.tick(env);
        self.watches.tick(env);
    }

    fn end_expired_streams(&mut self, env: &mut Env<'_>) {
        for _ in 0..EXPIRED_STREAMS_PER_TICK {
            let Some(id) = env.stream_deadlines.first_expired(env.now) else { return };
            env.fail(id, &status::deadline_exceeded());
            self.cancel(id, env);
        }
    }

    pub fn on_outage(&mut self, outage: Outage, env: &mut Env<'_>) {
        self.auth.on_no_leader();
        self.start_deferred_calls(env);

        // End the lock and election calls before the watch streams, because those calls close their internal watches
        // themselves.
        let (concurrency, mut keys) = self.concurrency();
        concurrency.on_outage(outage, &mut keys, env);
        self.watches.on_outage(outage, env);
        self.leases.on_outage(outage, env);
    }

    fn start_deferred_calls(&mut self, env: &mut Env<'_>) {
        for event in self.auth.release_deferred(env) {
            self.on_event(event, env);
        }
    }

    /// Borrows the lock and election service, together with the range and watch services that handle its internal requests.
    fn concurrency(&mut self) -> (&mut Concurrency, KeySpace<'_>) {
        (&mut self.concurrency, KeySpace { ranges: &mut self.ranges, watches: &mut self.watches })
    }
}

/// Returns the client's deadline, if it has set one. For a streaming call, also schedules the end of the stream at that time.
#[inline]
fn start_deadline(id: CallId, rpc: Rpc, metadata: &Metadata, env: &mut Env<'_>) -> Option<Time> {
    // Add 2 ms so that the call cannot end early: the clock and the timeout are each rounded down by up to 1 ms.
    let at = (env.now + 2).saturating_add(metadata.timeout?.as_millis() as u64);
    if rpc.kind() != Kind::Unary {
        env.stream_deadlines.insert(id, at);
    }
    Some(at)
}
