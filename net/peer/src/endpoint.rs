//! Parsed peer URLs, and failover among the URLs of one member.

use link::Address;
use notation::Url;
use std::net::{IpAddr, SocketAddr};

/// A parsed peer URL.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Endpoint {
    pub(crate) url: Url,
    /// A name or an IP address, without brackets. The server's certificate must be valid for it, even on a Unix socket.
    pub(crate) host: String,
    /// 0 for a Unix socket.
    pub(crate) port: u16,
    pub(crate) secure: bool,
}

impl Endpoint {
    /// # Errors
    /// The text is not a valid peer URL.
    pub(crate) fn parse(text: &str) -> Result<Endpoint, String> {
        let url = Url::parse(text).map_err(|error| error.to_string())?;
        let host = url.host().to_owned();
        let secure = url.scheme().is_tls();
        if url.scheme().is_unix() {
            return Ok(Endpoint { host, port: 0, secure, url });
        }

        match url.port().parse() {
            Ok(port) if !host.is_empty() => Ok(Endpoint { host, port, secure, url }),
            _ => Err(format!("URL address does not have the form \"host:port\": {text}")),
        }
    }

    /// Returns `host:port`, for the `Host` header.
    pub(crate) fn authority(&self) -> &str {
        self.url.authority()
    }

    /// Returns `None` if the host is a name that must be resolved.
    pub(crate) fn address(&self) -> Option<Address> {
        if self.url.scheme().is_unix() {
            return Some(Address::Unix(self.url.socket().into()));
        }
        let address: IpAddr = self.host.parse().ok()?;
        Some(Address::Tcp(SocketAddr::new(address, self.port)))
    }
}

/// The URLs of one member. The current URL is used until it fails.
#[derive(Clone, Debug)]
pub(crate) struct Picker {
    /// Never empty.
    endpoints: Vec<Endpoint>,
    picked: usize,
}

impl Picker {
    /// # Errors
    /// The list is empty or contains an invalid URL.
    pub(crate) fn parse<S: AsRef<str>>(urls: &[S]) -> Result<Picker, String> {
        let endpoints =
            urls.iter().map(|url| Endpoint::parse(url.as_ref())).collect::<Result<Vec<_>, _>>()?;
        if endpoints.is_empty() {
            return Err("no valid urls given".to_owned());
        }
        Ok(Picker { endpoints, picked: 0 })
    }

    pub(crate) fn contains(&self, url: &str) -> bool {
        self.endpoints.iter().any(|endpoint| endpoint.url.as_str() == url)
    }

    pub(crate) fn pick(&self) -> &Endpoint {
        &self.endpoints[self.picked]
    }

    /// Records that `endpoint` has failed: switches to the next URL if `endpoint` is still the current URL.
    pub(crate) fn unreachable(&mut self, endpoint: &Endpoint) {
        if self.pick() == endpoint {
            self.picked = (self.picked + 1) % self.endpoints.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_parsed() {
        let good = [
            ("http://10.0.0.1:2380", "10.0.0.1", 2380, "10.0.0.1:2380"),
            ("http://[::1]:80", "::1", 80, "[::1]:80"),
            ("http://node-1.example:1", "node-1.example", 1, "node-1.example:1"),
            ("http://u@a:1", "a", 1, "a:1"),
            ("https://a:1", "a", 1, "a:1"),
        ];
        for (url, host, port, authority) in good {
            let endpoint = Endpoint::parse(url).unwrap();
            assert_eq!((endpoint.host.as_str(), endpoint.port), (host, port), "{url}");
            assert_eq!(endpoint.authority(), authority);
            assert_eq!(endpoint.secure, url.starts_with("https"));
            assert_eq!(endpoint.address().is_some(), host.parse::<IpAddr>().is_ok());
        }
        for url in [
            "",
            "10.0.0.1:2380",
            "http://a",
            "http://:1",
            "http://a:65536",
            "http://a:+1",
            "http://a:1/path",
            "http://::1:80",
            "http://a b:1",
            "http://a\r\nX: y:1",
        ] {
            assert!(Endpoint::parse(url).is_err(), "{url}");
        }
    }

    #[test]
    fn unix_sockets_are_files() {
        for (url, file, secure) in [
            ("unix://a.sock:1", "a.sock:1", false),
            ("unixs://A:1", "A:1", true),
            ("unix://a:1/ignored", "a:1", false),
            ("unix:///run/a.sock", "/run/a.sock", false),
        ] {
            let endpoint = Endpoint::parse(url).unwrap();
            assert_eq!((endpoint.address(), endpoint.secure), (Some(Address::Unix(file.into())), secure));
        }
    }

    #[test]
    fn a_failed_url_is_skipped_once() {
        let mut picker = Picker::parse(&["http://a:1", "http://b:1"]).unwrap();
        let first = picker.pick().clone();
        picker.unreachable(&first);
        assert_eq!(picker.pick().host, "b");
        picker.unreachable(&first);
        assert_eq!(picker.pick().host, "b", "two streams that failed on the same URL");
        let second = picker.pick().clone();
        picker.unreachable(&second);
        assert_eq!(picker.pick(), &first);
        assert!(Picker::parse::<&str>(&[]).is_err());
    }
}
