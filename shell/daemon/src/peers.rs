//! Connects the peer transport to the server: starts it, keeps its list of members current, and translates its events.

use crate::{
    os::descriptors,
    reports::{heartbeats::Heartbeats, observe},
};
use config::{Auto, Config};
use disk::{Disk, RealDisk};
use member::{Cause, Fault, Member, SnapshotJob, restart};
use notation::hex;
use peer::{Dialer, Event, Image, Listener, Mode, Request, RequestId, Socket, Transport};
use proto::raftpb::{Message, MessageType};
use server::PeerEvent;
use startup::{
    discovery::source::{Found, Lookups},
    settings,
};
use state::Membership;
use std::{
    collections::BTreeMap,
    io::{self, Read},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
        mpsc,
    },
    time::Duration,
};
use telemetry::metrics::Metrics;
use units::MemberId;

pub struct Peers {
    transport: Transport,
    pub heartbeats: Heartbeats,
    inbox: mpsc::Receiver<Vec<Event>>,
    /// `None` without `auto`.
    lookups: Option<Lookups>,
    found: mpsc::Receiver<Found>,
    /// True during [`Peers::poll`], whose events need not wake the main loop.
    polling: Arc<AtomicBool>,
    /// Events that [`Peers::messages`] has set aside.
    deferred: Vec<Event>,
    /// The local member's ID.
    own: MemberId,
    /// True if a secret guards the peer port.
    is_guarded: bool,
    /// The peers and their URLs, as the transport knows them.
    known: BTreeMap<MemberId, Vec<String>>,
}

/// Binds the peer URLs; connections wait until the transport starts.
pub fn listen(
    config: &Config,
    acceptor: Option<&Arc<tls::Acceptor>>,
) -> Result<Vec<Listener>, startup::Error> {
    let bind = |listener: &startup::Listener| {
        let socket = Socket::bind(&listener.address, config.listen.reuse_port);
        let socket = socket.map_err(|error| listener.bind_error(error))?;
        let acceptor = if listener.secure { acceptor.cloned() } else { None };
        Ok(Listener { socket, acceptor })
    };
    startup::peer_listeners(&config.listen)?.iter().map(bind).collect()
}

/// Returns the other members' URLs from `--initial-cluster`. While the transport knows no other member, it fetches the
/// member list from these URLs. That happens when a joining member restarts before it has learned the membership.
fn introducers(config: &Config) -> Vec<String> {
    let members = config.cluster.initial_members();
    members.map(|members| members.urls_without(&config.member.name)).unwrap_or_default()
}

pub fn transport_config(
    config: &Config,
    member_id: MemberId,
    cluster_id: u64,
    dialer: Dialer,
) -> peer::Config {
    peer::Config {
        member_id,
        cluster_id,
        mode: if config.cluster.auto().is_some() { Mode::Auto } else { Mode::Manual },
        token_digest: settings::token_digest(config),
        server_version: config.cluster.release.to_string(),
        peer_urls: config.advertise.peer_urls.iter().map(|url| url.as_str().to_owned()).collect(),
        dial_timeout: Duration::from_secs(1) + config.timing.election_timeout(),
        snap_dir: config.member.layout().snap_dir,
        sync_snap_dir: crate::failpoints::sync_snap_dir,
        make_room: |snap_dir| data_dir::kept::make_room(&RealDisk, snap_dir, 0),
        seed_urls: introducers(config),
        queued_bytes_max: startup::memory::Sizes::of(config).catchup,
        non_member_connections_max: descriptors::for_non_members(),
        dialer,
        read_timeout: config.timing.peer_read_timeout,
        write_timeout: config.timing.peer_write_timeout,
    }
}

/// Returns a function that queues a value for the main loop and wakes it.
fn to_main_loop<T>(sink: mpsc::Sender<T>, waker: Arc<mio::Waker>) -> impl Fn(T) {
    move |value| {
        // Sending fails only after the main loop has ended.
        if sink.send(value).is_ok()
            && let Err(error) = waker.wake()
        {
            logging::fault::die(&error);
        }
    }
}

fn database_check(config: &Config, member: &Member) -> peer::DatabaseCheck {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let bolt = settings::bolt_options(config);
    let options = member.state().options().clone();
    Arc::new(move |path, message| {
        let checked = restart::check_received(&disk, path, bolt.clone(), &options, message);
        Ok(checked.map_err(|error| error.to_string())?)
    })
}

impl Peers {
    /// Starts the transport with the members in `member`'s state. When this member is joining a running cluster,
    /// `remotes` lists that cluster's other members.
    pub fn start(
        config: &Config,
        member: &Member,
        remotes: &[call::peer::Member],
        listeners: Vec<Listener>,
        dialer: Dialer,
        rpc: &::rpc::Server,
    ) -> io::Result<Peers> {
        let settings = member.settings();
        let transport_config = transport_config(config, settings.member_id, settings.cluster_id, dialer);
        let waker = rpc.waker()?;

        let (finder, found) = mpsc::channel();
        let start_lookups =
            |auto: &Auto| Lookups::start(auto, &config.security, true, to_main_loop(finder, waker.clone()));
        let lookups = config.cluster.auto().map(start_lookups).transpose()?;

        let (sink, inbox) = mpsc::channel();
        let polling = Arc::new(AtomicBool::new(false));
        let main_loop_polls = polling.clone();
        let send_and_wake = to_main_loop(sink.clone(), waker);
        let events = Box::new(move |events| match main_loop_polls.load(SeqCst) {
            true => drop(sink.send(events)),
            false => send_and_wake(events),
        });
        let transport =
            Transport::start(transport_config, listeners, events, database_check(config, member))?;

        // A main loop that serves the client connections itself also serves the peers.
        if !rpc.has_worker_threads() {
            rpc.register_external(transport.run_inline())?;
        }
        for remote in remotes {
            transport.add_remote(remote.id, remote.peer_urls.clone());
        }

        let mut peers = Peers {
            transport,
            inbox,
            lookups,
            found,
            polling,
            deferred: Vec::new(),
            own: settings.member_id,
            is_guarded: config.security.guards_peers(),
            known: BTreeMap::new(),
            heartbeats: Heartbeats::new(config.timing.heartbeat),
        };
        peers.set_members(member.state().members());
        Ok(peers)
    }

    /// Reads the peers' input if the transport runs on this thread. The caller must take the events next.
    pub fn poll(&self) {
        self.polling.store(true, SeqCst);
        self.transport.poll();
        self.polling.store(false, SeqCst);
    }

    /// Returns the events for the server, oldest first, and records the transport's timings.
    pub fn events(&mut self, metrics: &Metrics) -> Vec<PeerEvent> {
        // Collect all events before translating any. Translating a batch of messages frees room in the transport's
        // backlog, so the transport queues more events. A single loop that did both might never end.
        let mut events = std::mem::take(&mut self.deferred);
        for mut batch in self.inbox.try_iter() {
            events.append(&mut batch);
        }

        let mut translated = Vec::with_capacity(events.len());
        translated.extend(events.drain(..).filter_map(|event| self.translate(event, metrics)));
        // Keep the allocation for the next turn.
        self.deferred = events;

        if self.lookups.is_some() {
            translated.extend(self.found.try_iter().map(|found| match found {
                Found::Addresses(addresses) => PeerEvent::Addresses(addresses),
                Found::Size(size) => PeerEvent::ClusterSize(size),
            }));
        }
        translated
    }

    /// Asks the configured source where the hosts are. The result is a [`PeerEvent::Addresses`].
    pub fn look_up(&self) {
        if let Some(lookups) = &self.lookups {
            lookups.request();
        }
    }

    /// Dials a member at other URLs than the local state lists.
    pub fn redirect(&self, id: MemberId, urls: Vec<String>) {
        self.transport.update_peer(id, urls);
    }

    /// Lets the transport exchange messages with members that the local state does not list yet.
    pub fn introduce(&self, members: Vec<call::peer::Member>) {
        for member in members {
            self.transport.add_remote(member.id, member.peer_urls);
        }
    }

    fn translate(&self, event: Event, metrics: &Metrics) -> Option<PeerEvent> {
        Some(match event {
            Event::Messages(batch) => PeerEvent::Messages(batch.take()),
            Event::Refused(id) => PeerEvent::Refused(id),
            Event::Unreachable(id) => PeerEvent::Unreachable(id),
            Event::SnapshotSent { to, delivered, took } => {
                observe::snapshot_sent(metrics, to, delivered, took);
                PeerEvent::SnapshotSent { to, delivered }
            }
            Event::SnapshotAnnounced { message, request_id } => {
                PeerEvent::SnapshotAnnounced { id: request_id, message }
            }
            Event::SnapshotReceived { message, checked, request_id } => {
                let checked = checked.downcast().expect("the result is from `database_check`");
                PeerEvent::SnapshotReceived { id: request_id, message, checked: Some(checked) }
            }
            Event::Removed => PeerEvent::Removed,
            Event::UnknownCaller { id, urls, is_foreign } => {
                PeerEvent::UnknownCaller { id, urls, is_foreign }
            }
            Event::Active(id) => PeerEvent::Connected(id),
            Event::Inactive { id, .. } => PeerEvent::Disconnected(id),
            Event::TermTags { id, honored } => PeerEvent::TermTags { id, honored },
            Event::Http { id, request } => PeerEvent::Request { id, request },
            Event::Response { token, result } => PeerEvent::Response { token, result },
            Event::SnapshotAccepted { from, took } => {
                observe::snapshot_accepted(metrics, from, took, &self.totals());
                return None;
            }
            Event::RoundTrip { id, smoothed } => {
                metrics.peer_round_trip.with([&hex(id)]).observe_time(smoothed);
                return None;
            }
        })
    }

    /// Returns the raft messages of the `wanted` types, and keeps all other events for [`Peers::events`].
    pub fn messages(&mut self, wanted: impl Fn(MessageType) -> bool) -> Vec<Message> {
        self.transport.poll();

        let mut messages = Vec::new();
        for mut event in self.inbox.try_iter().flatten() {
            if let Event::Messages(batch) = &mut event {
                messages.extend(batch.take_matching(&wanted));
                if batch.is_empty() {
                    continue;
                }
            }
            self.deferred.push(event);
        }
        messages
    }

    /// Updates the transport's peers to match the membership.
    pub fn set_members(&mut self, members: &Membership) {
        let gone: Vec<MemberId> =
            self.known.keys().copied().filter(|id| members.get(*id).is_none()).collect();
        for id in gone {
            self.known.remove(&id);
            self.transport.remove_peer(id);
        }
        self.transport.mark_removed(members.removed().collect());

        for member in members.iter().filter(|member| member.id != self.own) {
            match self.known.insert(member.id, member.peer_urls.clone()) {
                None => self.transport.add_peer(member.id, member.peer_urls.clone()),
                Some(before) if before != member.peer_urls => {
                    self.transport.update_peer(member.id, member.peer_urls.clone());
                }
                Some(_) => continue,
            }

            // This is only a warning, because a cluster has such URLs while it is converted to a secret.
            for url in member.peer_urls.iter().filter(|url| self.is_guarded && url.starts_with("http:")) {
                log::warn!(
                    url,
                    action = "give that member an https peer URL",
                    see = "docs/secret.md#convert-a-running-cluster";
                    "a member has an http peer URL; that host gets all data without the secret"
                );
            }
        }
    }

    pub fn send(&mut self, messages: Vec<Message>) {
        self.heartbeats.observe(&messages);
        self.transport.send(messages);
    }

    pub fn send_snapshot(&self, job: SnapshotJob) {
        let image = job.read_tx.image();
        let image = Image { bytes: image.remaining(), reader: Box::new(SnapshotBody(image)) };
        self.transport.send_snapshot(job.message, image);
    }

    pub fn respond(&self, id: RequestId, response: ::rpc::HttpResponse) {
        self.transport.respond(id, response);
    }

    pub fn totals(&self) -> peer::Totals {
        self.transport.totals()
    }

    pub fn request(&self, request: Request) {
        self.transport.request(request);
    }

    pub fn stop(self) {
        self.transport.stop();
    }
}

/// A database image as a stream of bytes, for the transport's snapshot thread.
struct SnapshotBody(bolt::Image);

/// Treats damage as this member's fault. Any other error fails only the transfer, which raft repeats.
fn failed_read(error: bolt::Error) -> io::Error {
    let fault = Fault::from(error);
    if matches!(fault.cause(), Cause::Damage(_) | Cause::FailedRead(_)) {
        crate::damage::stop(fault);
    }
    io::Error::other(fault.to_string())
}

impl Read for SnapshotBody {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let bytes = self.0.read(out.len()).map_err(failed_read)?;
        out[..bytes.len()].copy_from_slice(&bytes);
        Ok(bytes.len())
    }
}
