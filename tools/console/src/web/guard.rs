//! Admits only requests that come from the console's own pages, or from the address bar.
//!
//! The secret is the first segment of every path. A cookie would not do: a browser sends it to every port of the host.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use aws_lc_rs::constant_time::verify_slices_are_equal;
use http::{Method, request::Parts, uri::Authority};

pub struct Guard {
    address: SocketAddr,
    secret: String,
}

/// Any other name may be one that an attacker's DNS points at the loopback address. A tunnel may change the port.
fn is_loopback(host: &[u8]) -> bool {
    // The parser would take the text before an `@` as a user, and ignore it.
    if host.contains(&b'@') {
        return false;
    }
    let Ok(authority) = Authority::try_from(host) else { return false };

    let name = authority.host().trim_matches(['[', ']']);
    name.eq_ignore_ascii_case("localhost") || name.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

impl Guard {
    pub fn new(address: SocketAddr) -> Guard {
        let mut random = [0; 16];
        aws_lc_rs::rand::fill(&mut random).expect("the system has random numbers");
        let ip = if address.ip().is_loopback() { address.ip() } else { Ipv4Addr::LOCALHOST.into() };
        Guard {
            address: SocketAddr::new(ip, address.port()),
            secret: format!("{:032x}", u128::from_be_bytes(random)),
        }
    }

    pub fn url(&self) -> String {
        format!("http://{}/{}/", self.address, self.secret)
    }

    /// Returns the path after the secret, if the request may be served.
    pub fn admit<'a>(&self, request: &'a Parts) -> Option<&'a str> {
        let header = |name| request.headers.get(name).map(|value| value.as_bytes());
        let host = header("host").filter(|host| is_loopback(host))?;

        let is_own = |origin: &[u8]| origin.strip_prefix(b"http://") == Some(host);
        let is_trusted = match (header("sec-fetch-site"), header("origin")) {
            // Under the policy `no-referrer`, a form sends the origin `null` even to its own.
            (Some(b"same-origin"), origin) => origin.is_none_or(|origin| origin == b"null" || is_own(origin)),
            (None, Some(origin)) => is_own(origin),
            (Some(b"none") | None, None) => request.method == Method::GET,
            _ => false,
        };

        let has_host =
            request.headers.get_all("host").iter().count() == 1 && request.uri.authority().is_none();
        let (secret, path) = request.uri.path().strip_prefix('/')?.split_once('/')?;
        let has_secret = verify_slices_are_equal(secret.as_bytes(), self.secret.as_bytes()).is_ok();
        (is_trusted && has_host && has_secret).then_some(path)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `request` has the method, the path with `S` for the secret, and the headers.
    fn admits(request: &str) -> bool {
        let guard = Guard::new("127.0.0.1:7000".parse().unwrap());
        let words: Vec<&str> = request.split(' ').collect();
        let mut builder = http::Request::builder().method(words[0]).uri(words[1].replace('S', &guard.secret));
        for (name, value) in words[2..].iter().filter_map(|header| header.split_once('=')) {
            builder = builder.header(name, value);
        }
        guard.admit(&builder.body(()).unwrap().into_parts().0).is_some()
    }

    #[test]
    fn own_pages_and_the_address_bar_are_admitted() {
        for request in [
            "GET /S/ host=127.0.0.1:7000",
            "GET /S/ host=[::1]",
            "POST /S/write host=localhost:9 origin=http://localhost:9",
            "GET /S/keys host=127.0.0.1:7000 sec-fetch-site=none",
            "POST /S/write host=127.0.0.1:7000 sec-fetch-site=same-origin origin=null",
            "POST /S/write host=127.0.0.1:7000 origin=http://127.0.0.1:7000",
        ] {
            assert!(admits(request), "{request}");
        }
    }

    #[test]
    fn all_others_are_refused() {
        for request in [
            "GET / host=127.0.0.1:7000",
            "GET //keys host=127.0.0.1:7000",
            "GET /S0/ host=127.0.0.1:7000",
            "GET /S/",
            "GET /S/ host=localhost.example.test:7000",
            "GET /S/ host=10.0.0.1:7000",
            "POST /S/write host=localhost:9 origin=http://localhost:7000",
            "GET /S/ host=127.0.0.1:7000 host=example.test",
            "GET http://example.test/S/ host=127.0.0.1:7000",
            "GET /S/ host=127.0.0.1:7000 sec-fetch-site=cross-site",
            "GET /S/ host=127.0.0.1:7000 sec-fetch-site=same-site",
            "GET /S/ host=127.0.0.1:7000 origin=http://127.0.0.1:7001",
            "POST /S/write host=127.0.0.1:7000",
            "POST /S/write host=127.0.0.1:7000 origin=null",
            "POST /S/write host=127.0.0.1:7000 sec-fetch-site=same-origin origin=http://example.test",
        ] {
            assert!(!admits(request), "{request}");
        }
    }
}
