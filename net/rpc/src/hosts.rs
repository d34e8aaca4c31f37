//! Divides the memory for connections among the clients' hosts, by the rule in [`shares`]. A connection has no user when
//! it is accepted, so its host is its holder.

use crate::listener::{Listener, Security};
use shares::{Hold, Share};
use std::{
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

/// The measured memory of an idle HTTP/2 connection, with the kernel's socket, which a container is charged for.
const PLAIN_BYTES: usize = 7 << 10;
const TLS_BYTES: usize = 15 << 10;
/// The minimum interval between warnings about refused connections.
const WARN_INTERVAL: Duration = Duration::from_secs(10);

/// A host, which is `None` on a Unix socket, and whether the listener has reserved connections. So a host that leaks
/// connections to the client port can still probe the member's health.
type Holder = (Option<IpAddr>, bool);

#[derive(Debug)]
pub(crate) struct Hosts {
    share: Share<Holder>,
    warned: Option<Instant>,
}

impl Hosts {
    pub(crate) fn new(bytes: usize) -> Hosts {
        Hosts { share: Share::new(bytes), warned: None }
    }

    /// Returns `None` if the connection must be closed.
    pub(crate) fn admit(
        &mut self,
        peer: Option<SocketAddr>,
        listener: &Listener,
        now: Instant,
    ) -> Option<Hold> {
        let bytes = if matches!(listener.security, Security::Plain) { PLAIN_BYTES } else { TLS_BYTES };
        let host = peer.map(|peer| peer.ip().to_canonical());
        let hold = self.share.take(&(host, listener.reserved_connections > 0), bytes);

        if hold.is_none() && self.warned.is_none_or(|at| now.saturating_duration_since(at) >= WARN_INTERVAL) {
            self.warned = Some(now);
            let remote = peer.map_or(String::new(), |peer| peer.to_string());
            log::warn!("remote-addr" = remote; "refused a connection for lack of memory");
        }
        hold
    }

    pub(crate) fn refusals(&self) -> u64 {
        self.share.refusals()
    }
}
