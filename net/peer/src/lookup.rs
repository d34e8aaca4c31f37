//! Resolves host names with the system's resolver, and tells a name that does not exist from a lookup that has failed.
//!
//! Only the resolver's own timeouts apply. A lookup takes seconds while a name server is down, so the time limit of a
//! blocking connection begins after it.

use dns_lookup::{AddrInfoHints, LookupErrorKind, SockType, getaddrinfo};
use std::{fmt, io, net::SocketAddr};

/// Returns the addresses of a host with this port, in the order in which to try them.
pub type Resolver = fn(host: &str, port: u16) -> Result<Vec<SocketAddr>, LookupError>;

#[derive(Debug)]
pub enum LookupError {
    /// A name server has answered that the name has no address.
    NoSuchHost,
    /// There is no answer, so the host may exist.
    Failed(io::Error),
}

impl LookupError {
    /// Words the error as Go does for a dial.
    pub(crate) fn text(&self, host: &str) -> String {
        format!("dial tcp: lookup {host}: {self}")
    }
}

impl fmt::Display for LookupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LookupError::NoSuchHost => f.write_str("no such host"),
            LookupError::Failed(error) => error.fmt(f),
        }
    }
}

impl From<dns_lookup::LookupError> for LookupError {
    fn from(error: dns_lookup::LookupError) -> LookupError {
        match error.kind() {
            LookupErrorKind::NoName | LookupErrorKind::NoData => LookupError::NoSuchHost,
            _ => LookupError::Failed(error.into()),
        }
    }
}

/// The system's [`Resolver`]. The standard library's lookup would report its cause only as text.
pub fn resolve(host: &str, port: u16) -> Result<Vec<SocketAddr>, LookupError> {
    let hints = AddrInfoHints { socktype: SockType::Stream.into(), ..AddrInfoHints::default() };
    let with_port = |mut address: SocketAddr| {
        // Setting only the port preserves the zone of an IPv6 address.
        address.set_port(port);
        address
    };
    Ok(getaddrinfo(Some(host), None, Some(hints))?.flatten().map(|found| with_port(found.sockaddr)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_answer_shows_that_a_host_does_not_exist() {
        // Linux's `EAI_NONAME`, `EAI_NODATA`, `EAI_AGAIN`, `EAI_FAIL` and `EAI_MEMORY`.
        for (code, is_absent) in [(-2, true), (-5, true), (-3, false), (-4, false), (-10, false)] {
            let error = LookupError::from(dns_lookup::LookupError::new(code));
            assert_eq!(matches!(error, LookupError::NoSuchHost), is_absent, "{error}");
        }
    }

    #[test]
    fn an_address_resolves_to_itself() {
        assert_eq!(resolve("127.0.0.1", 7).unwrap(), ["127.0.0.1:7".parse().unwrap()]);
    }
}
