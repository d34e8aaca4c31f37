//! One runaway that asks all members for more and more of one thing, and never gives any of it back.

use super::users;
use crate::{
    connection::{Connection, Done},
    driver::Driver,
    logins::login,
    process::Target,
    request::{self, PATHS, path},
    response::{self, WATCH_CANCELED},
};
use prost::Message;
use proto::{
    etcdserverpb::{self as pb, watch_request::RequestUnion},
    v3lockpb::LockRequest,
};
use std::{
    io,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::{Duration, Instant},
};

/// The requests that a flood keeps in flight at each member. That is enough to keep the member busy.
const IN_FLIGHT: u64 = 100;
/// A lock waiter gets no response that could set the pace. So each batch of [`IN_FLIGHT`] lock requests ends with one for a
/// free lock, and the next batch waits for its response. This bit marks that request's tag.
const PACE: u32 = 1 << 31;
/// The number of locks over which the waiters are spread.
const LOCKS: u64 = 64;
/// A flood on many connections makes this many requests on each, and then opens the next.
const REQUESTS_PER_CONNECTION: u64 = 100;
/// The connections to each member that such a flood keeps open, if closing one would release what it holds.
const HOLDING_CONNECTIONS: usize = 200;
/// The connections to each member that the other such floods keep open. A new one replaces the oldest.
const PASSING_CONNECTIONS: usize = 10;
/// A flood of logins tries one of its earliest tokens at this interval, to see whether they have ended.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// The longest that one call of [`Driver::turn`] waits for network events.
const TURN: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    LongLeases,
    ShortLeases,
    Logins,
    Watchers,
    Streams,
    Waiters,
}

impl Kind {
    pub const ALL: [Kind; 6] =
        [Kind::LongLeases, Kind::ShortLeases, Kind::Logins, Kind::Watchers, Kind::Streams, Kind::Waiters];

    /// The name in `--runaways`, which is also the name of the flood's user.
    pub fn name(self) -> &'static str {
        match self {
            Kind::LongLeases => "long-leases",
            Kind::ShortLeases => "short-leases",
            Kind::Logins => "logins",
            Kind::Watchers => "watchers",
            Kind::Streams => "streams",
            Kind::Waiters => "waiters",
        }
    }

    fn is_held_by_connection(self) -> bool {
        matches!(self, Kind::Watchers | Kind::Streams | Kind::Waiters)
    }
}

/// The outcomes of a flood's requests.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub granted: u64,
    pub refused: u64,
}

/// The state of one connection. Its index among the driver's connections is the tag of its calls.
#[derive(Clone, Copy, Debug, Default)]
struct Link {
    member: usize,
    in_flight: u64,
    watch_stream: Option<u32>,
}

/// A flood's progress at one member.
#[derive(Clone, Debug, Default)]
struct Front {
    /// The indexes of the connections to the member.
    links: Vec<usize>,
    sent: u64,
    in_flight: u64,
    /// True while the request with [`PACE`] is in flight.
    awaits_pace: bool,
    has_refused: bool,
}

pub struct Flood {
    kind: Kind,
    has_many_connections: bool,
    targets: Vec<Target>,
    driver: Driver,
    links: Vec<Link>,
    fronts: Vec<Front>,
    /// Tokens from before a flood of logins. Each is tried once, because a use would make it recent.
    probes: Vec<Target>,
    counts: Counts,
}

impl Flood {
    /// Logs the flood's user in. The flood will last at most `length_max`.
    pub fn new(
        kind: Kind,
        has_many_connections: bool,
        members: &[Target],
        length_max: Duration,
    ) -> io::Result<Flood> {
        let log_in = |member| users::log_in(member, kind.name());
        let (targets, probes) = if kind == Kind::Logins {
            let probes = members.iter().cycle().take(length_max.div_duration_f64(PROBE_INTERVAL) as usize);
            (members.to_vec(), probes.map(log_in).collect::<io::Result<_>>()?)
        } else {
            (members.iter().map(log_in).collect::<io::Result<_>>()?, Vec::new())
        };

        let mut driver = Driver::connect_each([].iter())?;
        driver.stall_timeout = Duration::MAX;
        let fronts = vec![Front::default(); members.len()];
        let counts = Counts::default();
        Ok(Flood { kind, has_many_connections, targets, driver, links: Vec::new(), fronts, probes, counts })
    }

    /// Floods until `stop` is set. Sets `is_bounded` once every member has refused a request, or an early token has ended.
    pub fn run(&mut self, stop: &AtomicBool, is_bounded: &AtomicBool) -> io::Result<()> {
        let mut next_probe = Instant::now() + PROBE_INTERVAL;
        let mut answers = Vec::new();

        while !stop.load(Relaxed) {
            for member in 0..self.fronts.len() {
                let Front { in_flight, awaits_pace, .. } = self.fronts[member];
                let due = match self.kind {
                    Kind::Waiters if awaits_pace => 0,
                    Kind::Waiters => IN_FLIGHT,
                    _ => IN_FLIGHT - in_flight,
                };
                (0..due).try_for_each(|_| self.send(member))?;
            }

            let is_watch = self.kind == Kind::Watchers;
            let now = self.driver.turn(TURN, &mut |link, message| {
                let is_canceled = is_watch && response::field(message, &[WATCH_CANCELED]).integer != 0;
                answers.push((link as usize, !is_canceled));
            })?;
            for (link, is_granted) in answers.drain(..) {
                self.count(link, is_granted);
            }
            for (link, done) in std::mem::take(&mut self.driver.done) {
                self.on_done(link, done);
            }

            if self.fronts.iter().all(|front| front.has_refused) {
                is_bounded.store(true, Relaxed);
            }
            if now >= next_probe
                && let Some(probe) = self.probes.pop()
            {
                next_probe += PROBE_INTERVAL;
                is_bounded.fetch_or(!users::is_logged_in(&probe, self.kind.name())?, Relaxed);
            }
        }
        Ok(())
    }

    /// A lock waiter counts as granted as long as it waits.
    pub fn counts(&self) -> Counts {
        let waiting = self.fronts.iter().filter(|_| self.kind == Kind::Waiters).map(|front| front.in_flight);
        Counts { granted: self.counts.granted + waiting.sum::<u64>(), ..self.counts }
    }

    fn send(&mut self, member: usize) -> io::Result<()> {
        let index = self.next_link(member)?;
        let (connection, link, tag) =
            (&mut self.driver.connections[index], &mut self.links[index], index as u32);
        let front = &mut self.fronts[member];
        let key = |number| format!("/tenants/{}/{number}", self.kind.name()).into();
        let grant = |ttl| pb::LeaseGrantRequest { ttl, id: 0 }.encode_to_vec();

        match self.kind {
            Kind::LongLeases => connection.call(path::LEASE_GRANT, &grant(3600), tag),
            Kind::ShortLeases => connection.call(path::LEASE_GRANT, &grant(2), tag),
            Kind::Logins => {
                connection.call(path::AUTHENTICATE, &login(self.kind.name()).encode_to_vec(), tag)
            }
            Kind::Watchers => {
                let stream = *link.watch_stream.get_or_insert_with(|| connection.open(path::WATCH, tag));
                let create = pb::WatchCreateRequest { key: key(front.sent), ..Default::default() };
                let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
                connection.send(stream, &request.encode_to_vec());
            }
            // The lease does not exist. The response only shows that the stream is open.
            Kind::Streams => {
                let stream = connection.open(path::LEASE_KEEP_ALIVE, tag);
                connection.send(stream, &request::lease_keep_alive(-1));
            }
            // The member grants each waiter a lease of its own, and so a key in the lock's queue.
            Kind::Waiters => {
                front.awaits_pace = (front.sent + 1).is_multiple_of(IN_FLIGHT);
                let (name, tag) = match front.awaits_pace {
                    true => (key(front.sent + member as u64), tag | PACE),
                    false => (key(front.sent % LOCKS), tag),
                };
                connection.call(path::LOCK, &LockRequest { name, lease: 0 }.encode_to_vec(), tag);
            }
        }
        link.in_flight += 1;
        front.in_flight += 1;
        front.sent += 1;
        Ok(())
    }

    /// Returns the index of the connection for the next request to a member, and opens that connection if it is due.
    fn next_link(&mut self, member: usize) -> io::Result<usize> {
        let links_max = match self.has_many_connections {
            true if self.kind.is_held_by_connection() => HOLDING_CONNECTIONS,
            true => PASSING_CONNECTIONS,
            false => 1,
        };
        let front = &mut self.fronts[member];
        let position = (front.sent / REQUESTS_PER_CONNECTION) as usize % links_max;
        let connect = || Connection::connect(&self.targets[member], PATHS);

        if position == front.links.len() {
            front.links.push(self.driver.add(connect()?)?);
            self.links.push(Link { member, ..Link::default() });
        } else if links_max == PASSING_CONNECTIONS
            && front.sent.is_multiple_of(REQUESTS_PER_CONNECTION)
            && self.links[front.links[position]].in_flight == 0
        {
            self.driver.replace(front.links[position], connect()?)?;
        }
        Ok(front.links[position])
    }

    fn on_done(&mut self, link: usize, done: Done) {
        self.fronts[self.links[link].member].awaits_pace &= done.tag & PACE == 0;
        match self.kind {
            Kind::Watchers => {
                self.links[link].watch_stream = None;
                (0..self.links[link].in_flight).for_each(|_| self.count(link, false));
            }
            // The stream was counted with its first response.
            Kind::Streams if done.bytes > 0 => {}
            _ => self.count(link, done.ok),
        }
    }

    fn count(&mut self, link: usize, is_granted: bool) {
        let link = &mut self.links[link];
        // A member may also cancel a watcher that it has created earlier.
        let answered = link.in_flight.min(1);
        link.in_flight -= answered;

        let front = &mut self.fronts[link.member];
        front.in_flight -= answered;
        front.has_refused |= !is_granted;
        self.counts.granted += u64::from(is_granted);
        self.counts.refused += u64::from(!is_granted);
    }
}
