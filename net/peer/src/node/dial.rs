//! Opens connections: resolves the host, tries its addresses in order within one deadline, then runs the TLS handshake.
//!
//! Each DNS lookup runs on its own thread. Concurrent attempts to reach the same host share one lookup.

use super::{
    context::{Context, Task},
    outgoing::Target,
    role::{Attempt, CloseReason, Dialling, OpenError, Role},
};
use crate::{LookupError, blocking, endpoint::Endpoint, mailbox::Command};
use link::{Address, Handshake, HandshakeCallback, Handshakes, Side, Stream};
use std::{
    collections::{HashMap, VecDeque},
    io,
    net::{SocketAddr, ToSocketAddrs},
    thread,
};
use units::MemberId;

/// Limit on outgoing TLS handshakes in flight. Each member needs only a few.
const HANDSHAKES_MAX: usize = 1024;

/// The connection attempts that wait for another thread.
pub(super) struct Dials {
    /// Attempts that wait for a DNS lookup, keyed by host name.
    lookups: HashMap<String, Vec<Attempt>>,
    stream_addresses: StreamAddresses,
    /// The thread for outgoing handshakes. It is separate from the listeners' handshake thread, so that non-members
    /// cannot delay outgoing connections.
    handshakes: Handshakes,
    handshaking: HashMap<u64, Dialling>,
    last_handshake_id: u64,
}

/// The result of the last lookup for a stream to each host, if it succeeded.
///
/// Requests use it when their own lookup fails, so a peer whose streams are up stays reachable after its name is gone.
/// Kubernetes deletes the names of pods that still have to agree on their stop.
#[derive(Default)]
struct StreamAddresses(HashMap<String, Vec<SocketAddr>>);

impl StreamAddresses {
    /// Records the result of a lookup, and returns the addresses to dial.
    fn complete(
        &mut self,
        host: &str,
        is_stream: bool,
        result: Result<Vec<SocketAddr>, String>,
    ) -> Result<Vec<SocketAddr>, String> {
        if is_stream {
            self.0.remove(host);
            if let Ok(addresses) = &result {
                self.0.insert(host.to_owned(), addresses.clone());
            }
        }
        result.or_else(|error| self.0.get(host).cloned().ok_or(error))
    }
}

impl Dials {
    pub(super) fn new() -> io::Result<Dials> {
        let handshakes = Handshakes::start("peer-tls-out", 1, HANDSHAKES_MAX)?;
        Ok(Dials {
            lookups: HashMap::new(),
            stream_addresses: StreamAddresses::default(),
            handshakes,
            handshaking: HashMap::new(),
            last_handshake_id: 0,
        })
    }

    pub(super) fn start(&mut self, cx: &mut Context, target: Target, endpoint: Endpoint) {
        let mut deadline = cx.now + cx.config.dial_timeout;
        if let Target::Exchange(exchange) = &target {
            deadline = deadline.min(exchange.deadline);
        }

        let attempt = Attempt { target, endpoint, deadline };
        match attempt.endpoint.address() {
            Some(address) => connect(cx, attempt, VecDeque::from([address])),
            None => self.look_up(cx, attempt),
        }
    }

    fn look_up(&mut self, cx: &mut Context, attempt: Attempt) {
        cx.wake_at(attempt.deadline);

        let host = attempt.endpoint.host.clone();
        if let Some(waiting) = self.lookups.get_mut(&host) {
            waiting.push(attempt);
            return;
        }
        self.lookups.insert(host.clone(), vec![attempt]);

        let mailbox = cx.mailbox.clone();
        let name = host.clone();
        let spawned = thread::Builder::new()
            .name("peer-resolve".into())
            .spawn(move || {
                // The attempts that share this lookup each set their own port. They are repeated after any failure, so
                // asking the name servers for its cause would only double their load.
                let found = (name.as_str(), 0).to_socket_addrs().map(Vec::from_iter);
                let result = found.map_err(|_| blocking::lookup_error(&name, &LookupError::NoSuchHost));
                mailbox.post(Command::Resolved { host: name, result });
            })
            .map_err(notation::os_context("start thread peer-resolve"));
        if let Err(error) = spawned {
            self.on_resolved(cx, &host, Err(blocking::error_text(&error)));
        }
    }

    pub(super) fn on_resolved(
        &mut self,
        cx: &mut Context,
        host: &str,
        result: Result<Vec<SocketAddr>, String>,
    ) {
        for attempt in self.lookups.remove(host).unwrap_or_default() {
            let is_stream = matches!(attempt.target, Target::Stream { .. });
            match self.stream_addresses.complete(host, is_stream, result.clone()) {
                Ok(addresses) => {
                    let port = attempt.endpoint.port;
                    let with_port = |mut address: SocketAddr| {
                        // Setting only the port preserves the zone of an IPv6 address.
                        address.set_port(port);
                        Address::Tcp(address)
                    };
                    connect(cx, attempt, addresses.into_iter().map(with_port).collect());
                }
                Err(error) => finish(cx, attempt, Err(OpenError::Other(error))),
            }
        }
    }

    /// Fails the attempts whose deadline passed during a lookup. The lookup continues, for later attempts.
    pub(super) fn expire_lookups(&mut self, cx: &mut Context) {
        let now = cx.now;
        for (host, waiting) in &mut self.lookups {
            for attempt in waiting.extract_if(.., |attempt| attempt.deadline <= now) {
                finish(cx, attempt, Err(OpenError::Other(format!("dial tcp: lookup {host}: i/o timeout"))));
            }
            for attempt in waiting {
                cx.wake_at(attempt.deadline);
            }
        }
    }

    /// Checks whether a non-blocking connect has completed.
    pub(super) fn on_writable(&mut self, cx: &mut Context, key: usize) {
        let connection = &mut cx.connections[key];
        match connection.socket.connected() {
            None => {}
            Some(Err(error)) => cx.close(key, error.into()),
            Some(Ok(())) => {
                let Role::Dialling(dialling) = connection.role.take() else {
                    unreachable!("the caller checked the role")
                };
                if dialling.attempt.endpoint.secure {
                    self.start_handshake(cx, key, dialling);
                    return;
                }
                finish(cx, dialling.attempt, Ok(key));
            }
        }
    }

    /// Moves a connection to the handshake thread. The result arrives as [`Command::OutgoingSecured`].
    fn start_handshake(&mut self, cx: &mut Context, key: usize, dialling: Dialling) {
        let connection = cx.connections.remove(key).expect("it is just connected");

        self.last_handshake_id += 1;
        let id = self.last_handshake_id;
        let mailbox = cx.mailbox.clone();
        let done = move |result: Result<Stream, link::Failure>| {
            mailbox.post(Command::OutgoingSecured { id, result });
        };

        self.handshakes.begin(Handshake {
            stream: connection.socket,
            remote: dialling.address.tcp(),
            side: Side::Connect {
                connector: cx.config.dialer.connector.clone(),
                host: dialling.attempt.endpoint.host.clone(),
            },
            done: HandshakeCallback::new(done),
        });
        self.handshaking.insert(id, dialling);
    }

    pub(super) fn on_handshake_ended(
        &mut self,
        cx: &mut Context,
        id: u64,
        result: Result<Stream, link::Failure>,
    ) {
        // The entry is missing if the member was removed during the handshake.
        let Some(Dialling { attempt, address, .. }) = self.handshaking.remove(&id) else { return };

        let failed = |link::Failure { error, is_tls, .. }| {
            if is_tls { OpenError::Tls(error) } else { OpenError::Other(error) }
        };
        let result = result.map_err(failed).and_then(|socket| {
            let key = cx.connections.insert(socket, address.tcp(), attempt.deadline);
            key.map_err(|error| OpenError::Other(blocking::error_text(&error)))
        });
        finish(cx, attempt, result);
    }

    /// Drops the attempts for a member's streams, pipeline and probes, without reporting a result.
    pub(super) fn cancel(&mut self, id: MemberId) {
        for waiting in self.lookups.values_mut() {
            waiting.retain(|attempt| attempt.peer() != Some(id));
        }
        self.handshaking.retain(|_, dialling| dialling.peer() != Some(id));
    }
}

/// Starts connecting to the first address that does not fail immediately.
fn connect(cx: &mut Context, attempt: Attempt, mut untried: VecDeque<Address>) {
    let mut last_error =
        OpenError::Other(format!("dial tcp: lookup {}: no such host", attempt.endpoint.host));
    while let Some(address) = untried.pop_front() {
        // The remaining addresses share the remaining time equally.
        let left = attempt.deadline.saturating_duration_since(cx.now);
        let deadline = cx.now + left / (untried.len() as u32 + 1);

        let socket = cx.config.dialer.start_connect(&address);
        match socket.and_then(|socket| cx.connections.insert(socket, address.tcp(), deadline)) {
            Ok(key) => {
                cx.connections[key].role = Role::Dialling(Dialling { attempt, address, untried });
                cx.wake_at(deadline);
                return;
            }
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                last_error = OpenError::Refused(blocking::dial_error(&address, &error))
            }
            Err(error) => last_error = OpenError::Other(blocking::dial_error(&address, &error)),
        }
    }

    finish(cx, attempt, Err(last_error));
}

fn finish(cx: &mut Context, attempt: Attempt, result: Result<usize, OpenError>) {
    cx.queue(Task::Dialled { target: attempt.target, endpoint: attempt.endpoint, result });
}

/// Tries the next address, or fails the attempt if no address or no time is left.
pub(super) fn on_closed(cx: &mut Context, dialling: Dialling, reason: &CloseReason) {
    let Dialling { attempt, address, untried } = dialling;
    if !untried.is_empty() && cx.now < attempt.deadline {
        connect(cx, attempt, untried);
        return;
    }

    let network = address.network();
    let error = match reason {
        CloseReason::TimedOut | CloseReason::Eof => {
            OpenError::Other(format!("dial {network} {address}: {reason}"))
        }
        CloseReason::Refused => OpenError::Refused(format!("dial {network} {address}: connect: {reason}")),
        CloseReason::Error(_) => OpenError::Other(format!("dial {network} {address}: connect: {reason}")),
    };
    finish(cx, attempt, Err(error));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_is_gone_serves_requests_until_a_stream_is_dialled_again() {
        let found = Ok(vec![SocketAddr::from(([10, 0, 0, 1], 0))]);
        let gone = Err("no such host".to_owned());
        let mut addresses = StreamAddresses::default();
        for (is_stream, result, expected) in [
            (false, &found, &found),
            (false, &gone, &gone),
            (true, &found, &found),
            (false, &gone, &found),
            (true, &gone, &gone),
            (false, &gone, &gone),
        ] {
            assert_eq!(&addresses.complete("pod", is_stream, result.clone()), expected);
        }
    }
}
