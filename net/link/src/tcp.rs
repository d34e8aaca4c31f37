//! Sets the options of TCP connections, whether dialled or accepted, to the values that Go etcd's have.
//!
//! Every connection sends without delay, and probes a silent peer. Without probes, a connection that only reads would
//! never notice a host that has lost power.
//!
//! Two kinds of connection do not pass through here, and limit each of their waits themselves: DNS queries, and those of
//! `reqwest`, which does not expose its sockets and turns on both options by itself.

use socket2::{SockRef, TcpKeepalive};
use std::{io, os::fd::AsFd, time::Duration};

/// The silence before the first probe, in Go's package `net`.
const GO_IDLE: Duration = Duration::from_secs(15);
/// The silence before the first probe, in etcd's package `transport` and in Go's default HTTP client.
const ETCD_IDLE: Duration = Duration::from_secs(30);
/// The time between two probes, as in Go.
const PROBE_INTERVAL: Duration = Duration::from_secs(15);
/// The number of unanswered probes that ends a connection, as in Go.
const PROBES_MAX: u32 = 9;

/// A set of options, named after the Go code that would open the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Profile {
    /// Go's `net.Dial` and `net.Listen`: both sides of the gateway, and the listeners of our tools.
    Go,
    /// etcd's package `transport`: the listeners of a member and of the gRPC proxy, dials of peers, and HTTP requests.
    Etcd,
    /// A dial of grpc-go. That leaves the timing of the probes to the system, which waits for two hours. Here it is that of [`Profile::Go`].
    Grpc {
        /// The time that the connection's pings wait for an answer; `None` without pings. Data that stays unacknowledged
        /// for this long ends the connection too (`TCP_USER_TIMEOUT`).
        ping_timeout: Option<Duration>,
    },
}

impl Profile {
    /// Sets the options. As in Go, a connection on which that fails is still used.
    pub fn apply(self, socket: &impl AsFd) {
        if let Err(error) = self.set_options(&SockRef::from(socket)) {
            log::debug!(error:% = error; "failed to set options of a connection");
        }
    }

    fn set_options(self, socket: &SockRef<'_>) -> io::Result<()> {
        let probes = TcpKeepalive::new().with_interval(PROBE_INTERVAL).with_retries(PROBES_MAX);

        socket.set_tcp_nodelay(true)?;
        match self {
            Profile::Go => socket.set_tcp_keepalive(&probes.with_time(GO_IDLE)),
            Profile::Etcd => socket.set_tcp_keepalive(&probes.with_time(ETCD_IDLE)),
            Profile::Grpc { ping_timeout } => {
                socket.set_tcp_keepalive(&probes.with_time(GO_IDLE))?;
                socket.set_tcp_user_timeout(ping_timeout)
            }
        }
    }
}

/// Accepts the next connection on an event loop of tokio, and sets its options. An error usually means that the file
/// descriptors are used up, so it is followed by a pause.
pub async fn accept(listener: &tokio::net::TcpListener, profile: Profile) -> tokio::net::TcpStream {
    const PAUSE: Duration = Duration::from_millis(100);
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                profile.apply(&stream);
                return stream;
            }
            Err(error) => {
                log::warn!(error = notation::os_error(&error); "failed to accept a connection");
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use socket2::{Domain, Socket, Type};

    /// Returns the idle time and the interval in seconds, and the number of probes.
    fn timing(socket: &Socket) -> [u64; 3] {
        [
            socket.tcp_keepalive_time().unwrap().as_secs(),
            socket.tcp_keepalive_interval().unwrap().as_secs(),
            socket.tcp_keepalive_retries().unwrap().into(),
        ]
    }

    #[test]
    fn each_profile_probes_within_seconds() {
        let open = || Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        let ping_timeout = Some(Duration::from_secs(6));
        for (profile, expected, user_timeout) in [
            (Profile::Go, [15, 15, 9], None),
            (Profile::Etcd, [30, 15, 9], None),
            (Profile::Grpc { ping_timeout: None }, [15, 15, 9], None),
            (Profile::Grpc { ping_timeout }, [15, 15, 9], ping_timeout),
        ] {
            let socket = open();
            profile.apply(&socket);
            assert!(socket.tcp_nodelay().unwrap(), "{profile:?}");
            assert!(socket.keepalive().unwrap(), "{profile:?}");
            assert_eq!(timing(&socket), expected, "{profile:?}");
            assert_eq!(socket.tcp_user_timeout().unwrap(), user_timeout, "{profile:?}");
        }
    }
}
