//! Parses the endpoint strings that etcd's tools accept into addresses to dial.
//!
//! The forms are `host:port`, `http://host:port`, `https://host:port`, `unix:path`, `unix://path` (a legacy form for
//! relative paths), `unix:///absolute`, and the last three with `unixs`. Any other string is treated as `host:port`.

use notation::{UrlParts, split_host_port};

/// An address to dial and its TLS requirement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    pub address: Address,
    /// The `:authority` header of each request. The server's certificate must be valid for the host in this name.
    pub server_name: String,
    pub security: Security,
}

/// A dialable address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Address {
    /// `host:port`.
    Tcp(String),
    /// Path of a socket file.
    Unix(String),
}

/// Whether connections to an endpoint use TLS. A client applies its first endpoint's setting to all its endpoints.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Security {
    /// TLS is always used (`https://` and `unixs:`).
    Required,
    /// TLS is never used, even if it is configured (`http://`).
    Disabled,
    /// TLS is used only if it is configured (`unix:`, or no scheme).
    IfConfigured,
}

impl Endpoint {
    /// Parses any string. An invalid endpoint fails later, when it is dialed.
    #[must_use]
    pub fn parse(text: &str) -> Endpoint {
        if let Some((scheme, rest)) = text.split_once(':')
            && (scheme == "unix" || scheme == "unixs")
        {
            let path = rest.trim_prefix("//");
            let name = path.trim_end_matches('/').rsplit('/').next().unwrap_or(path);
            let security = if scheme == "unixs" { Security::Required } else { Security::IfConfigured };
            return Endpoint {
                address: Address::Unix(path.to_owned()),
                server_name: name.to_owned(),
                security,
            };
        }

        let parts = if text.contains("://") { UrlParts::parse(text).ok() } else { None };
        let name = parts.as_ref().map_or(text, |parts| parts.host.as_str());
        let (host, security) = match parts.as_ref().map(|parts| parts.scheme.as_str()) {
            Some("http") => (name, Security::Disabled),
            Some("https") => (name, Security::Required),
            _ => (text, Security::IfConfigured),
        };

        let server_name = match split_host_port(name) {
            Some(("", port)) => format!("localhost:{port}"),
            // Drop an IPv6 zone, which has no meaning for the server.
            Some((host, port)) => {
                host.split_once('%').map_or_else(|| name.to_owned(), |(ip, _)| format!("[{ip}]:{port}"))
            }
            None => name.to_owned(),
        };
        Endpoint { address: Address::Tcp(host.to_owned()), server_name, security }
    }

    /// Returns the host part of `server_name`, without the port or the brackets of an IPv6 address.
    #[must_use]
    pub fn host(&self) -> &str {
        let name = &self.server_name;
        let host = match name.rsplit_once(':') {
            Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
            _ => name,
        };
        host.strip_circumfix('[', ']').unwrap_or(host)
    }
}

impl std::fmt::Display for Address {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Address::Tcp(host) => f.write_str(host),
            Address::Unix(path) => f.write_str(path),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, address: Address, name: &str, security: Security) {
        assert!(!Endpoint::parse(text).host().contains(']'));
        assert_eq!(Endpoint::parse(text), Endpoint { address, server_name: name.to_owned(), security });
    }

    #[test]
    fn every_form() {
        let tcp = |text: &str| Address::Tcp(text.to_owned());
        let unix = |text: &str| Address::Unix(text.to_owned());
        check("127.0.0.1:2379", tcp("127.0.0.1:2379"), "127.0.0.1:2379", Security::IfConfigured);
        check("http://h:1/x", tcp("h:1"), "h:1", Security::Disabled);
        check("https://u:p@h:1?a=b", tcp("h:1"), "h:1", Security::Required);
        check("http://[::1]:2379", tcp("[::1]:2379"), "[::1]:2379", Security::Disabled);
        check("http://[fe80::1%25lo]:1", tcp("[fe80::1%lo]:1"), "[fe80::1]:1", Security::Disabled);
        check("HTTPS://h:1", tcp("h:1"), "h:1", Security::Required);
        check("http://h:x", tcp("http://h:x"), "http://h:x", Security::IfConfigured);
        check("dns://h:1/x", tcp("dns://h:1/x"), "h:1", Security::IfConfigured);
        check("unix:localhost:23", unix("localhost:23"), "localhost:23", Security::IfConfigured);
        check("unix:///run/etcd.sock", unix("/run/etcd.sock"), "etcd.sock", Security::IfConfigured);
        check("unixs://a/b:1", unix("a/b:1"), "b:1", Security::Required);
        check("", tcp(""), "", Security::IfConfigured);
    }
}
