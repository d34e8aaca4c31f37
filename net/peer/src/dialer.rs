//! Opens sockets to other members, and holds the resolver, the source address and the TLS configuration for them.

use crate::{LookupError, Resolver, endpoint::Endpoint};
use link::{Address, Blocking, Stream, tcp::Profile};
use socket2::{Domain, SockAddr, Socket, Type};
use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

#[derive(Clone, Debug)]
pub struct Dialer {
    /// The source address. With `None`, the system chooses it.
    pub from: Option<IpAddr>,
    pub connector: Arc<tls::Connector>,
    pub resolve: Resolver,
}

impl Dialer {
    /// Returns the addresses of an endpoint. Blocks if its host is a name.
    pub(crate) fn addresses(&self, endpoint: &Endpoint) -> Result<Vec<Address>, LookupError> {
        match endpoint.address() {
            Some(address) => Ok(vec![address]),
            None => {
                Ok((self.resolve)(&endpoint.host, endpoint.port)?.into_iter().map(Address::Tcp).collect())
            }
        }
    }

    fn socket(&self, to: &Address) -> io::Result<(Socket, SockAddr)> {
        match to {
            Address::Tcp(to) => {
                let socket = Socket::new(Domain::for_address(*to), Type::STREAM, None)?;
                if let Some(from) = self.from {
                    socket.bind(&SocketAddr::new(from, 0).into())?;
                }
                Profile::Etcd.apply(&socket);
                Ok((socket, (*to).into()))
            }
            Address::Unix(path) => {
                Ok((Socket::new(Domain::UNIX, Type::STREAM, None)?, SockAddr::unix(path)?))
            }
        }
    }

    /// Blocks until the connection is established.
    pub(crate) fn connect(&self, to: &Address, timeout: Duration) -> io::Result<Blocking> {
        let (socket, to) = self.socket(to)?;
        socket.connect_timeout(&to, timeout)?;
        Ok(socket.into())
    }

    /// Starts a non-blocking connect. [`Stream::connected`] reports the result.
    pub(crate) fn start_connect(&self, to: &Address) -> io::Result<Stream> {
        let (socket, to) = self.socket(to)?;
        socket.set_nonblocking(true)?;
        match socket.connect(&to) {
            Err(error) if error.raw_os_error() != Some(IN_PROGRESS) => Err(error),
            _ => Stream::from_blocking(socket.into()),
        }
    }
}

/// `EINPROGRESS`, for which there is no stable `ErrorKind`.
const IN_PROGRESS: i32 = 115;

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{Ipv4Addr, TcpListener};

    #[test]
    fn members_see_the_chosen_address() {
        let connector = Arc::new(tls::Connector::new(tls::Settings::default(), &[]).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let local = listener.local_addr().unwrap();
        let to = Address::Tcp(local);
        for from in [None, Some(Ipv4Addr::new(127, 0, 0, 7).into())] {
            let dialer = Dialer { from, connector: connector.clone(), resolve: crate::resolve };
            let expected = from.unwrap_or(local.ip());
            let blocking = dialer.connect(&to, Duration::from_secs(10)).unwrap();
            assert_eq!(listener.accept().unwrap().1.ip(), expected);
            let non_blocking = dialer.start_connect(&to).unwrap();
            assert_eq!(listener.accept().unwrap().1.ip(), expected);
            drop((blocking, non_blocking));
        }
    }

    #[test]
    fn a_silent_member_is_probed() {
        let connector = Arc::new(tls::Connector::new(tls::Settings::default(), &[]).unwrap());
        let dialer = Dialer { from: None, connector, resolve: crate::resolve };
        let (socket, _) = dialer.socket(&Address::Tcp((Ipv4Addr::LOCALHOST, 1).into())).unwrap();
        assert!(socket.keepalive().unwrap());
    }
}
