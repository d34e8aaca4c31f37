//! Decides who holds a client's streams, watchers and leases, and refuses them by the rule in [`shares`].
//!
//! Each member counts only what its own clients have asked it for. Leases are replicated, so those from other members, and
//! from before a restart, fill the share without a holder.
//!
//! Leases can also overfill their share without this member's consent: a Go member grants them, or their keys are deleted.
//! That must not stop every client. So the last part of the share, the *margin*, is filled only by this member's own grants.
//! There, an anonymous client's holder is its host, so that one host's fresh connections leave room for the other hosts.

use crate::status;
use call::{Budget, CallId, GRPC_STREAM_BYTES, JSON_STREAM_BYTES, Metadata, Status};
use member::Member;
use messages::top::ClientName;
use shares::{Hold, Share};
use std::{mem, net::SocketAddr, sync::Arc};
use units::Time;

/// The memory of a lease without keys on the leader, with a part of its holder's account.
const LEASE_BYTES: usize = 320;
/// Leases without keys may take 1/`QUOTA_DIVISOR` of the quota.
const QUOTA_DIVISOR: u64 = 16;
/// There is room for this many leases without keys, however small the memory and the quota are.
const LEASES_MIN: usize = 4096;
/// The margin is 1/`MARGIN_DIVISOR` of the share of leases.
const MARGIN_DIVISOR: usize = 16;

/// A refusal is logged at most once in this many milliseconds for each kind, since a client may retry without a pause.
const LOG_INTERVAL_MS: u64 = 10_000;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Holder {
    User(Arc<str>),
    /// While authentication is on, all clients that have not logged in are one holder.
    Strangers,
    /// The client's end of a TCP connection. The port 0 stands for all connections of that host.
    Address(SocketAddr),
    /// A connection on a Unix socket.
    Socket(u64),
}

impl Holder {
    fn into_host(self) -> Holder {
        self.address().map_or(self, |address| Holder::Address(SocketAddr::new(address.ip(), 0)))
    }

    pub fn user(&self) -> Option<Arc<str>> {
        if let Holder::User(name) = self { Some(name.clone()) } else { None }
    }

    pub fn address(&self) -> Option<SocketAddr> {
        if let Holder::Address(address) = self { Some(*address) } else { None }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Streams,
    Watchers,
    Leases,
}

/// A call that stays open for as long as its client likes.
#[derive(Debug)]
pub struct Lasting {
    pub holder: Holder,
    hold: Option<Hold>,
}

impl Lasting {
    /// For a call that ends by itself, or for the internal stream of a call that is counted.
    pub fn uncounted(holder: Holder) -> Lasting {
        Lasting { holder, hold: None }
    }
}

/// A grant that is proposed and not yet applied.
#[derive(Debug)]
pub struct Granting {
    /// The holder's part, which the lease takes over.
    pub hold: Hold,
    _in_flight: Hold,
}

/// What a member has refused since its start, for lack of memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Refusals {
    pub streams: u64,
    pub watchers: u64,
    pub leases: u64,
    /// These were ended before their time.
    pub tokens: u64,
}

#[derive(Debug)]
pub struct Holders {
    /// In bytes.
    streams: Share<Holder>,
    /// In bytes.
    watchers: Share<Holder>,
    /// In leases without keys. It is created at the first grant, since its size depends on the member's quota.
    leases: Option<Share<Holder>>,
    /// The leases that were granted from the margin, and are not in `leases`. Only its accounts are used.
    margin: Share<Holder>,
    /// The sum of all [`Granting`].
    grants: Share<()>,
    next_log_at: [Time; 3],
}

impl Holders {
    pub fn new(budget: &Budget) -> Holders {
        Holders {
            streams: Share::new(budget.shares().streams),
            watchers: Share::new(budget.shares().watchers),
            leases: None,
            margin: Share::new(usize::MAX),
            grants: Share::new(usize::MAX),
            next_log_at: [Time::ZERO; 3],
        }
    }

    /// Returns the hold in which a watch stream counts the bytes of its watchers.
    pub fn open_watchers(&mut self, holder: &Holder) -> Hold {
        self.watchers.open(holder)
    }

    /// Yields the holders of leases without keys, in a random order, with numbers of them. A holder may come twice.
    pub fn of_leases(&self) -> impl Iterator<Item = (&Holder, usize)> {
        self.leases.iter().chain([&self.margin]).flat_map(Share::holders)
    }

    pub fn refusals(&self, tokens: u64) -> Refusals {
        Refusals {
            streams: self.streams.refusals(),
            watchers: self.watchers.refusals(),
            leases: self.leases.as_ref().map_or(0, Share::refusals),
            tokens,
        }
    }

    #[cold]
    fn refuse(&mut self, kind: Kind, holder: &Holder, now: Time) -> Status {
        let next_log_at = &mut self.next_log_at[kind as usize];
        if now >= *next_log_at {
            *next_log_at = now + LOG_INTERVAL_MS;
            let user = ClientName::new(holder.user().as_deref(), None).user.unwrap_or_default();
            let remote = holder.address().map_or(String::new(), |address| address.to_string());
            let noun = match kind {
                Kind::Streams => "stream",
                Kind::Watchers => "watcher",
                Kind::Leases => "lease",
            };
            log::warn!(user, "remote-addr" = remote; "refused a {noun} for lack of memory");
        }

        match kind {
            Kind::Streams => Status::too_many_streams(),
            Kind::Watchers => status::too_many_watchers(),
            Kind::Leases => status::too_many_leases(),
        }
    }

    /// Admits a call that stays open. `bytes` is its memory beside that of its stream.
    pub fn admit_lasting(
        &mut self,
        holder: Holder,
        id: CallId,
        metadata: &Metadata,
        bytes: usize,
        now: Time,
    ) -> Result<Lasting, Status> {
        // Over HTTP/1.1, each of the gateway's streams needs a connection of its own, so its host stands in for that.
        let holder = if id.is_json() { holder.into_host() } else { holder };

        let stream_bytes = if id.is_json() { JSON_STREAM_BYTES } else { GRPC_STREAM_BYTES };
        match self.streams.take(&holder, stream_bytes + metadata.headers.bytes() + bytes) {
            Some(hold) => Ok(Lasting { holder, hold: Some(hold) }),
            None => Err(self.refuse(Kind::Streams, &holder, now)),
        }
    }

    /// Admits a watcher of this many bytes, for the stream that has `hold` from [`Holders::open_watchers`].
    pub fn admit_watcher(
        &mut self,
        stream: &Lasting,
        hold: &Hold,
        bytes: usize,
        member: &Member,
        now: Time,
    ) -> Result<(), Status> {
        // The one watcher of a lock or an election was admitted with its call. The hub's sum includes the watchers of closed
        // streams that it has yet to free.
        match stream.hold.is_none() || self.watchers.admits(hold, bytes, member.hub().bytes()) {
            true => Ok(()),
            false => Err(self.refuse(Kind::Watchers, &stream.holder, now)),
        }
    }

    /// Admits the grant of a lease. Until it is applied, it counts once for each member, because each of them may have as
    /// many grants in flight.
    #[inline]
    pub fn admit_lease(
        &mut self,
        holder: &Holder,
        budget: &Budget,
        member: &Member,
        now: Time,
    ) -> Result<Granting, Status> {
        let leases = self.leases.get_or_insert_with(|| Share::new(leases_max(budget, member)));
        let before_margin = leases.size() - leases.size() / MARGIN_DIVISOR;
        let stored = member.state().leases().empty_count() + self.grants.used();
        let (mut hold, weight) = (leases.open(holder), member.state().members().len().max(1));

        let is_admitted = if stored < before_margin {
            leases.admits(&hold, weight, stored)
        } else {
            let earlier = mem::replace(&mut hold, self.margin.open(&holder.clone().into_host()));
            leases
                .admits_sum(before_margin + self.margin.used() + weight, earlier.own() + hold.own() + weight)
        };
        if !is_admitted {
            return Err(self.refuse(Kind::Leases, holder, now));
        }

        let mut in_flight = self.grants.open(&());
        hold.set(weight);
        in_flight.set(weight);
        Ok(Granting { hold, _in_flight: in_flight })
    }
}

fn leases_max(budget: &Budget, member: &Member) -> usize {
    let by_quota =
        member.settings().quota_bytes.unwrap_or(u64::MAX) / QUOTA_DIVISOR / state::lease_grant_cost();
    (budget.shares().leases / LEASE_BYTES).min(by_quota as usize).max(LEASES_MIN)
}
