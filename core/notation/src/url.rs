//! Listen and advertise URLs (`http`, `https`, `unix`, `unixs`), with the error messages of etcd and Go's URL parser.
//! Host names are not resolved.
//!
//! Invariant: an `http` or `https` URL has `host:port` (either may be empty) and no path. URLs are ordered by their
//! text.

mod error;
mod parts;

pub use error::{UrlError, UrlSyntax};
pub use parts::UrlParts;
use std::{cmp::Ordering, fmt};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Scheme {
    Http,
    Https,
    Unix,
    Unixs,
}

impl Scheme {
    pub fn is_unix(self) -> bool {
        matches!(self, Scheme::Unix | Scheme::Unixs)
    }

    pub fn is_tls(self) -> bool {
        matches!(self, Scheme::Https | Scheme::Unixs)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Url {
    scheme: Scheme,
    parts: UrlParts,
}

impl Url {
    /// Parses one URL, ignoring surrounding whitespace.
    pub fn parse(text: &str) -> Result<Url, UrlError> {
        let text = text.trim();
        let parts = UrlParts::parse(text)?;
        let scheme = match parts.scheme.as_str() {
            "http" => Scheme::Http,
            "https" => Scheme::Https,
            "unix" => Scheme::Unix,
            "unixs" => Scheme::Unixs,
            _ => return Err(UrlError::Scheme(text.to_owned())),
        };

        if !scheme.is_unix() {
            if split_host_port(&parts.host).is_none() {
                return Err(UrlError::NoHostAndPort(text.to_owned()));
            }
            if !parts.path.is_empty() {
                return Err(UrlError::Path(text.to_owned()));
            }
        }

        Ok(Url { scheme, parts })
    }

    pub fn scheme(&self) -> Scheme {
        self.scheme
    }

    pub fn as_str(&self) -> &str {
        &self.parts.text
    }

    /// The `host:port` part, without any `user@`; empty for `unix:/path`.
    pub fn authority(&self) -> &str {
        &self.parts.host
    }

    /// Host without brackets or port; empty if absent.
    pub fn host(&self) -> &str {
        let (host, _) = self.split_authority();
        host.strip_circumfix('[', ']').unwrap_or(host)
    }

    /// Port as written; empty if absent.
    pub fn port(&self) -> &str {
        let (_, port) = self.split_authority();
        port
    }

    fn split_authority(&self) -> (&str, &str) {
        let split = self.authority().rsplit_once(':');
        let split = split.filter(|(_, port)| port.bytes().all(|byte| byte.is_ascii_digit()));
        split.unwrap_or((self.authority(), ""))
    }

    /// Path of a `unix` URL; empty for others.
    pub fn path(&self) -> &str {
        &self.parts.path
    }

    /// The socket file of a `unix` peer or metrics URL. As in etcd, this is the `host:port` part, or the path if that
    /// part is empty.
    pub fn socket(&self) -> &str {
        if self.authority().is_empty() { self.path() } else { self.authority() }
    }

    /// Returns a URL with this one's scheme and the given host and port.
    pub fn with_host(&self, host: &str, port: &str) -> Url {
        let scheme = self.parts.scheme.clone();
        let host = format!("{host}:{port}");
        let text = format!("{scheme}://{host}");
        Url { scheme: self.scheme, parts: UrlParts { scheme, host, path: String::new(), text } }
    }
}

/// True if `text` contains `://user:password@`. The text may be a list, and its URLs need not be valid.
pub fn has_url_password(text: &str) -> bool {
    let has_password = |rest: &str| rest.split_once('@').is_some_and(|(login, _)| login.contains(':'));
    let mut rests = text.split([',', ' ', '\n']).flat_map(|entry| entry.split("://").skip(1));
    // A URL without a host names a file or a socket, whose path may have any characters.
    rests.any(|rest| !rest.starts_with('/') && has_password(rest))
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Ord for Url {
    fn cmp(&self, other: &Url) -> Ordering {
        self.as_str().cmp(other.as_str())
    }
}

impl PartialOrd for Url {
    fn partial_cmp(&self, other: &Url) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl serde::Serialize for Url {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

/// Parses and sorts a comma-separated list of URLs, keeping duplicates.
pub fn parse_urls(text: &str) -> Result<Vec<Url>, UrlError> {
    let mut urls = crate::items(text).map(Url::parse).collect::<Result<Vec<_>, _>>()?;
    urls.sort();
    Ok(urls)
}

/// Splits `host:port` or `[v6]:port` into the host, without brackets, and the port. Returns `None` if the port's colon
/// is missing, a bracket is misplaced, or the host has colons but no brackets.
pub fn split_host_port(text: &str) -> Option<(&str, &str)> {
    let (host, port) = text.rsplit_once(':')?;
    let bare = match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']')?,
        None if host.contains(':') => return None,
        None => host,
    };
    let clean = !bare.contains(['[', ']']) && !port.contains(['[', ']']);
    clean.then_some((bare, port))
}

/// True for `localhost` and for a loopback address.
pub fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: std::net::IpAddr| ip.to_canonical().is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_found_in_any_url_of_a_list() {
        for text in ["http://u:p@a:1", "a=http://a:1,b=https://u:p/q@b:1", "ftp://:p@a"] {
            assert!(has_url_password(text), "{text}");
        }
        for text in ["http://u@a:1", "a=http://a:1,b@c=http://b:1", "unix:///run/a:b@c", "system:node@a"] {
            assert!(!has_url_password(text), "{text}");
        }
    }

    /// The expected messages are etcd 3.7.1's.
    #[test]
    fn errors_match_etcd() {
        for (url, error) in [
            ("", "URL scheme must be http, https, unix, or unixs: "),
            ("x", "URL scheme must be http, https, unix, or unixs: x"),
            ("ftp://a:1", "URL scheme must be http, https, unix, or unixs: ftp://a:1"),
            ("a/b:c", "URL scheme must be http, https, unix, or unixs: a/b:c"),
            ("http://a", "URL address does not have the form \"host:port\": http://a"),
            ("http:a:1", "URL address does not have the form \"host:port\": http:a:1"),
            ("http://a:1/p", "URL must not contain a path: http://a:1/p"),
            ("http://a:1/", "URL must not contain a path: http://a:1/"),
            ("http://a:b", "parse \"http://a:b\": invalid port \":b\" after host"),
            ("http://a:1\\b", "parse \"http://a:1\\\\b\": invalid port \":1\\\\b\" after host"),
            ("http://[::1:2", "parse \"http://[::1:2\": missing ']' in host"),
            ("http://[::1]x:1", "parse \"http://[::1]x:1\": invalid port \"x:1\" after host"),
            ("http://[zz]:1", "parse \"http://[zz]:1\": invalid host: ParseAddr(\"zz\"): unable to parse IP"),
            ("http://::1:80", "parse \"http://::1:80\": invalid port \"::1:80\" after host"),
            ("http://a:80:80", "parse \"http://a:80:80\": invalid port \":80:80\" after host"),
            ("http://a b:1", "parse \"http://a b:1\": invalid character \" \" in host name"),
            ("unix://a b", "parse \"unix://a b\": invalid character \" \" in host name"),
            ("http://a^b:1", "parse \"http://a^b:1\": invalid character \"^\" in host name"),
            ("http://a%zz:1", "parse \"http://a%zz:1\": invalid URL escape \"%zz\""),
            ("http://u%zz@a:1", "parse \"http://u%zz@a:1\": invalid URL escape \"%zz\""),
            ("http://a:1/%zz", "parse \"http://a:1/%zz\": invalid URL escape \"%zz\""),
            ("http://[fe80::1%en0]:1", "parse \"http://[fe80::1%en0]:1\": invalid URL escape \"%en\""),
            (":1", "parse \":1\": missing protocol scheme"),
            ("1:2", "parse \"1:2\": first path segment in URL cannot contain colon"),
            ("127.0.0.1:80", "parse \"127.0.0.1:80\": first path segment in URL cannot contain colon"),
            ("a%b:c", "parse \"a%b:c\": first path segment in URL cannot contain colon"),
            ("http://a:1\x01", "parse \"http://a:1\\x01\": net/url: invalid control character in URL"),
        ] {
            assert_eq!(Url::parse(url).unwrap_err().to_string(), error, "{url}");
        }
    }

    #[test]
    fn accepts_the_urls_that_etcd_accepts() {
        for (url, text, host, port, path) in [
            ("http://a:1", "http://a:1", "a", "1", ""),
            (" HTTP://a:1 ", "http://a:1", "a", "1", ""),
            ("http://:1", "http://:1", "", "1", ""),
            ("http://a:", "http://a:", "a", "", ""),
            ("https://[::1]:2", "https://[::1]:2", "::1", "2", ""),
            ("http://[fe80::1%25en0]:1", "http://[fe80::1%25en0]:1", "fe80::1%en0", "1", ""),
            ("http://u:p@a:1", "http://u:p@a:1", "a", "1", ""),
            ("http://a:1?q=1", "http://a:1?q=1", "a", "1", ""),
            ("http://a:1#f", "http://a:1#f", "a", "1", ""),
            ("http://é:1", "http://%C3%A9:1", "é", "1", ""),
            ("unix:foo", "unix:foo", "", "", ""),
            ("unix:/a/b", "unix:/a/b", "", "", "/a/b"),
            ("unix:///a/b", "unix:///a/b", "", "", "/a/b"),
            ("unixs://a/b c", "unixs://a/b%20c", "a", "", "/b c"),
            ("unix://name:1", "unix://name:1", "name", "1", ""),
        ] {
            let parsed = Url::parse(url).expect(url);
            assert_eq!(parsed.as_str(), text);
            assert_eq!((parsed.host(), parsed.port(), parsed.path()), (host, port, path), "{url}");
        }
    }

    #[test]
    fn lists_are_sorted_by_text() {
        let texts: Vec<String> = parse_urls("http://b:1, http://a:2,http://B:1")
            .expect("valid")
            .iter()
            .map(Url::to_string)
            .collect();
        assert_eq!(texts, ["http://B:1", "http://a:2", "http://b:1"]);
        let error = parse_urls("http://a:1, ").expect_err("an empty URL");
        assert_eq!(error.to_string(), "URL scheme must be http, https, unix, or unixs: ");
    }

    #[test]
    fn hosts_and_ports_split() {
        for (text, split) in [
            ("a:1", Some(("a", "1"))),
            (":", Some(("", ""))),
            ("[::1]:2", Some(("::1", "2"))),
            ("a", None),
            ("::1:2", None),
            ("[::1]", None),
            ("[::1:2", None),
        ] {
            assert_eq!(split_host_port(text), split, "{text}");
        }
    }
}
