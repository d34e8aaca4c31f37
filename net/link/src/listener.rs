//! Non-blocking TCP and Unix listening sockets.

use crate::{Stream, tcp::Profile};
use mio::{Interest, Registry, Token, event::Source};
use socket2::{Domain, Socket, Type};
use std::{
    fmt, fs, io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs},
    os::unix::fs::FileTypeExt,
    path::{Path, PathBuf},
};

/// Length of the kernel's accept queue. `net.core.somaxconn` may lower it.
const BACKLOG: i32 = 4096;

/// The address of a listening socket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    Tcp(SocketAddr),
    Unix(PathBuf),
}

impl Address {
    /// Returns `None` for a Unix socket.
    pub fn tcp(&self) -> Option<SocketAddr> {
        match self {
            Address::Tcp(address) => Some(*address),
            Address::Unix(_) => None,
        }
    }

    /// Returns the network name that Go uses in error messages.
    pub fn network(&self) -> &'static str {
        match self {
            Address::Tcp(_) => "tcp",
            Address::Unix(_) => "unix",
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Address::Tcp(address) => address.fmt(f),
            Address::Unix(path) => path.display().fmt(f),
        }
    }
}

/// Formats a client's address as Go does. `None` stands for a client of a Unix socket.
pub fn remote_text(remote: Option<SocketAddr>) -> String {
    remote.map_or_else(|| "@".to_owned(), |remote| remote.to_string())
}

/// A listening socket. Dropping it removes the file of a Unix socket.
#[derive(Debug)]
pub struct Listener {
    socket: Listening,
    address: Address,
}

#[derive(Debug)]
enum Listening {
    Tcp(mio::net::TcpListener),
    Unix(mio::net::UnixListener),
}

impl Listener {
    /// Binds `address`, replacing an existing Unix socket file. With `reuse_port`, other processes may listen on the
    /// same port.
    pub fn bind(address: &Address, reuse_port: bool) -> io::Result<Listener> {
        let (socket, address) = match address {
            Address::Tcp(address) => {
                let socket = mio::net::TcpListener::from_std(bind_port(*address, reuse_port)?);
                let bound = socket.local_addr()?;
                (Listening::Tcp(socket), Address::Tcp(bound))
            }
            Address::Unix(path) => (Listening::Unix(bind_file(path)?), address.clone()),
        };
        Ok(Listener { socket, address })
    }

    /// Returns the bound address. If port 0 was requested, it has the port that the system chose.
    pub fn address(&self) -> &Address {
        &self.address
    }

    /// Registers for edge-triggered readiness events.
    pub fn register(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        self.source().register(registry, token, Interest::READABLE)
    }

    pub fn deregister(&mut self, registry: &Registry) -> io::Result<()> {
        self.source().deregister(registry)
    }

    fn source(&mut self) -> &mut dyn Source {
        match &mut self.socket {
            Listening::Tcp(socket) => socket,
            Listening::Unix(socket) => socket,
        }
    }

    /// Returns the next connection and its remote address, which is `None` for a Unix socket.
    pub fn accept(&self) -> io::Result<(Stream, Option<SocketAddr>)> {
        match &self.socket {
            Listening::Tcp(socket) => {
                let (stream, mut remote) = socket.accept()?;
                // Convert to the plain IPv4 address: a dual-stack socket reports an IPv4 client as `::ffff:a.b.c.d`,
                // which matches no certificate.
                remote.set_ip(remote.ip().to_canonical());
                Profile::Etcd.apply(&stream);
                Ok((stream.into(), Some(remote)))
            }
            Listening::Unix(socket) => Ok((socket.accept()?.0.into(), None)),
        }
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let Address::Unix(path) = &self.address
            && let Err(error) = fs::remove_file(path)
        {
            log::debug!(error:% = error; "failed to remove a unix socket");
        }
    }
}

/// Like [`bind_port`], for `host:port` as Go's `net.Listen` takes it. An empty host is a wildcard. If a name has several
/// addresses, IPv4 is preferred.
pub fn bind_host_port(address: &str) -> io::Result<TcpListener> {
    let (host, port) = address.rsplit_once(':').ok_or_else(|| io::Error::other("missing port in address"))?;
    let port: u16 = port.parse().map_err(|_| io::Error::other("invalid port"))?;
    let host = host.strip_circumfix('[', ']').unwrap_or(host);

    let found = (if host.is_empty() { "::" } else { host }, port).to_socket_addrs()?;
    bind_port(found.min_by_key(SocketAddr::is_ipv6).ok_or(io::ErrorKind::AddrNotAvailable)?, false)
}

/// Binds a non-blocking TCP listener. As in Go, `0.0.0.0` and `::` both mean all IPv4 and IPv6 addresses, or all IPv4
/// addresses if IPv6 is disabled.
pub fn bind_port(address: SocketAddr, reuse_port: bool) -> io::Result<TcpListener> {
    let open =
        |address: SocketAddr| Ok((Socket::new(Domain::for_address(address), Type::STREAM, None)?, address));
    let wildcard = address.ip().to_canonical().is_unspecified();
    let opened: io::Result<_> = match wildcard {
        true => open((Ipv6Addr::UNSPECIFIED, address.port()).into())
            .or_else(|_| open((Ipv4Addr::UNSPECIFIED, address.port()).into())),
        false => open(address),
    };
    let (socket, address) = opened?;

    socket.set_reuse_address(true)?;
    if reuse_port {
        socket.set_reuse_port(true)?;
    }
    if address.is_ipv6() {
        socket.set_only_v6(!wildcard)?;
    }
    socket.set_nonblocking(true)?;

    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

fn bind_file(path: &Path) -> io::Result<mio::net::UnixListener> {
    if fs::symlink_metadata(path).is_ok_and(|found| found.file_type().is_socket()) {
        fs::remove_file(path)?;
    }
    mio::net::UnixListener::bind(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{IpAddr, TcpStream};

    #[test]
    fn a_wildcard_serves_both_families() {
        for wildcard in ["0.0.0.0:0", "[::]:0"] {
            let listener = Listener::bind(&Address::Tcp(wildcard.parse().unwrap()), false).unwrap();
            let port = listener.address().tcp().unwrap().port();
            let loopbacks: [IpAddr; 2] = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
            for ip in loopbacks.into_iter().filter(|ip| TcpListener::bind((*ip, 0)).is_ok()) {
                let _client = TcpStream::connect((ip, port)).unwrap();
                let (_, remote) = (0..1_000_000).find_map(|_| listener.accept().ok()).unwrap();
                assert_eq!(remote.unwrap().ip(), ip);
            }
        }
    }

    #[test]
    fn every_spelling_of_a_wildcard_binds_the_same_address() {
        let bound = |address| bind_host_port(address).unwrap().local_addr().unwrap().ip();
        for wildcard in [":0", "0.0.0.0:0", "[::ffff:0.0.0.0]:0"] {
            assert_eq!(bound(wildcard), bound("[::]:0"), "{wildcard}");
        }
        assert_eq!(bound("localhost:0"), Ipv4Addr::LOCALHOST);
    }
}
