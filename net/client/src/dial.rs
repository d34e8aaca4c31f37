//! Opens a TCP connection to `host:port`, racing the host's addresses (RFC 8305).
//!
//! An address that does not answer never delays the next one by more than [`ATTEMPT_DELAY`].

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use dns::host::{LookupError, Resolver};
pub use link::tcp::Profile;
use rustix::io::Errno;
use tokio::net::{TcpStream, lookup_host};
use tokio::task::JoinSet;

use crate::call::Boxed;
use crate::endpoint::Address;

/// Delay before the next address is tried concurrently, as in Go.
const ATTEMPT_DELAY: Duration = Duration::from_millis(300);
/// Limits a lookup whose resolver hangs. It leaves time to wait for a dead name server in each of several search domains.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(90);

/// Connects to `host:port`. An empty host, `0.0.0.0` and `::` mean this machine. An IPv6 address may have a zone:
/// `[fe80::1%eth0]:2379`.
///
/// # Errors
/// The lookup fails, or all attempts fail. The error is a [shortage](is_shortage) if an attempt met one, and otherwise the
/// first failure.
pub fn tcp(address: &str, profile: Profile) -> Boxed<'_, TcpStream, io::Error> {
    Box::pin(async move { tcp_to(resolve(address).await?, profile).await })
}

/// Connects to the first of a host's addresses that accepts.
pub(crate) async fn tcp_to(addresses: Vec<SocketAddr>, profile: Profile) -> io::Result<TcpStream> {
    let stream = race(addresses, TcpStream::connect).await?;
    profile.apply(&stream);
    Ok(stream)
}

/// Resolves the host of `address` ahead of a connection. Returns `None` if it has no host to resolve.
pub(crate) async fn look_up(
    address: &Address,
    resolver: Resolver,
) -> Result<Option<Vec<SocketAddr>>, LookupError> {
    let Address::Tcp(address) = address else { return Ok(None) };
    let parts = notation::split_host_port(address).filter(|(host, _)| !is_unspecified_host(host));
    let Some((host, Ok(port))) = parts.map(|(host, port)| (host.to_owned(), port.parse())) else {
        return Ok(None);
    };

    let lookup = tokio::task::spawn_blocking(move || resolver(&host, port));
    match tokio::time::timeout(LOOKUP_TIMEOUT, lookup).await {
        Ok(Ok(found)) => Ok(Some(interleave(&found?))),
        Ok(Err(error)) => Err(LookupError::Failed(error.to_string())),
        Err(_) => Err(LookupError::Failed(format!("no answer within {} s", LOOKUP_TIMEOUT.as_secs()))),
    }
}

/// Returns true if this host has run out of descriptors or memory. Such an error says nothing about the other side.
pub fn is_shortage(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM | Errno::NOBUFS))
}

pub(crate) fn is_unspecified_host(host: &str) -> bool {
    host.is_empty() || host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())
}

/// Returns the addresses in the resolver's order, interleaving IPv4 and IPv6.
async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    let invalid = |text| io::Error::new(io::ErrorKind::InvalidInput, text);
    let (host, port) = notation::split_host_port(address).ok_or_else(|| invalid("invalid socket address"))?;
    let port: u16 = port.parse().map_err(|_| invalid("invalid port value"))?;
    if is_unspecified_host(host) {
        return Ok(vec![(Ipv4Addr::LOCALHOST, port).into(), (Ipv6Addr::LOCALHOST, port).into()]);
    }

    let found: Vec<SocketAddr> = lookup_host((host, port)).await?.collect();
    Ok(interleave(&found))
}

fn interleave(found: &[SocketAddr]) -> Vec<SocketAddr> {
    let mut ordered = found.to_vec();
    // The key is an address's position within its own family, so the stable sort alternates the families.
    ordered.sort_by_key(|this| {
        found
            .iter()
            .take_while(|other| *other != this)
            .filter(|other| other.is_ipv6() == this.is_ipv6())
            .count()
    });
    ordered
}

async fn race<T, F>(addresses: Vec<SocketAddr>, connect: impl Fn(SocketAddr) -> F) -> io::Result<T>
where
    T: Send + 'static,
    F: Future<Output = io::Result<T>> + Send + 'static,
{
    let mut untried = addresses.into_iter();
    let mut attempts = JoinSet::new();
    let mut failure = None;

    loop {
        if let Some(address) = untried.next() {
            attempts.spawn(connect(address));
        }

        match tokio::time::timeout(ATTEMPT_DELAY, attempts.join_next()).await {
            Ok(Some(attempt)) => match attempt? {
                Ok(connection) => return Ok(connection),
                Err(error) if is_shortage(&error) => failure = Some(error),
                Err(error) => failure = failure.or(Some(error)),
            },
            Ok(None) => return Err(failure.unwrap_or_else(|| io::Error::other("no such host"))),
            Err(_still_running) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn unresponsive_and_refusing_addresses_are_skipped() {
        let connect = |address: SocketAddr| async move {
            match address.port() {
                1 => std::future::pending().await,
                2 => Err(io::ErrorKind::ConnectionRefused.into()),
                port => Ok(port),
            }
        };
        let addresses =
            |ports: &[u16]| ports.iter().map(|port| (Ipv4Addr::LOCALHOST, *port).into()).collect();
        assert_eq!(race(addresses(&[1, 2, 3]), connect).await.unwrap(), 3);
        assert_eq!(
            race(addresses(&[2, 2]), connect).await.unwrap_err().kind(),
            io::ErrorKind::ConnectionRefused
        );
    }

    #[tokio::test]
    async fn a_refusal_does_not_hide_a_shortage() {
        let connect = |address: SocketAddr| async move {
            Err::<(), _>(if address.port() == 2 { Errno::MFILE } else { Errno::CONNREFUSED }.into())
        };
        let addresses = [1, 2, 3].map(|port| (Ipv4Addr::LOCALHOST, port).into()).to_vec();
        assert!(is_shortage(&race(addresses, connect).await.unwrap_err()));
    }

    #[tokio::test]
    async fn a_zone_names_an_interface() {
        assert_eq!(resolve("[fe80::1%lo]:9").await.unwrap(), ["[fe80::1%1]:9".parse().unwrap()]);
    }
}
