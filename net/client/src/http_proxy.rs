//! Selects an HTTP proxy from the environment by the rules of Go's `net/http`.
//!
//! As in grpc-go, gRPC uses `HTTPS_PROXY` with or without TLS; `HTTP_PROXY` is for plain HTTP requests. Loopback and
//! unspecified addresses bypass the proxy.

use std::io;
use std::net::IpAddr;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::header::{HOST, PROXY_AUTHORIZATION};
use http::{Request, StatusCode, request::Builder};
use http_body_util::Empty;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use notation::{UrlParts, split_host_port};

use crate::dial::{self, Profile};
use crate::http1;

/// Size limit for the head of a proxy's response to CONNECT, which is usually a few hundred bytes.
const HEAD_BYTES_MAX: usize = 16 << 10;

type Tunnel = TokioIo<Upgraded>;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct HttpProxy {
    pub(crate) address: String,
    /// The value of the header `Proxy-Authorization`.
    authorization: Option<String>,
}

impl HttpProxy {
    /// Returns the proxy named by the environment variable `variable`, in upper or lower case. Returns `None` if
    /// `target` (`host:port`) is local or matches `NO_PROXY`.
    pub(crate) fn from_environment(variable: &str, target: &str) -> Option<HttpProxy> {
        let read = |name: &str| {
            let values = [name, &name.to_lowercase()].map(std::env::var);
            values.into_iter().flatten().find(|value| !value.is_empty())
        };

        let proxy = HttpProxy::parse(&read(variable)?)?;
        let no_proxy = read("NO_PROXY").unwrap_or_default();
        if bypasses_proxy(target, &no_proxy) { None } else { Some(proxy) }
    }

    fn parse(text: &str) -> Option<HttpProxy> {
        let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
        let mut address = UrlParts::parse(&format!("{scheme}://{rest}")).ok()?.host;
        if split_host_port(&address).is_none() {
            address += if scheme == "https" { ":443" } else { ":80" };
        }

        let authorization = rest.rsplit_once('@').map(|(user, _)| {
            let user = if user.contains(':') { user.to_owned() } else { format!("{user}:") };
            let user: Vec<u8> = percent_encoding::percent_decode_str(&user).collect();
            format!("Basic {}", STANDARD.encode(user))
        });
        Some(HttpProxy { address, authorization })
    }

    /// Connects to `target` through the proxy, which also resolves the name.
    pub(crate) async fn tunnel(&self, target: &str, profile: Profile) -> io::Result<Tunnel> {
        let named =
            |error| io::Error::other(format!("proxy {}: {}", self.address, notation::os_error(&error)));
        self.connect(target, profile).await.map_err(named)
    }

    async fn connect(&self, target: &str, profile: Profile) -> io::Result<Tunnel> {
        let request = self.authorize(Request::connect(target).header(HOST, target));
        let request = request.body(Empty::new()).map_err(io::Error::other)?;
        let failed = |error: hyper::Error| match error.is_parse_too_large() {
            true => io::Error::other("the response to CONNECT is too long"),
            false => http1::io_cause(&error).unwrap_or_else(|| io::Error::other(error)),
        };

        let stream = dial::tcp(&self.address, profile).await?;
        let response = http1::send(stream, request, HEAD_BYTES_MAX).await.map_err(failed)?;
        if response.status() != StatusCode::OK {
            let line = http1::status_line(&response);
            return Err(io::Error::other(format!("failed to do connect handshake, response: {line:?}")));
        }
        hyper::upgrade::on(response).await.map(TokioIo::new).map_err(failed)
    }

    /// Adds the credentials, if there are any, to a request for the proxy.
    pub(crate) fn authorize(&self, request: Builder) -> Builder {
        match &self.authorization {
            Some(credentials) => request.header(PROXY_AUTHORIZATION, credentials),
            None => request,
        }
    }
}

fn bypasses_proxy(target: &str, no_proxy: &str) -> bool {
    let target = target.to_lowercase();
    let Some((host, port)) = split_host_port(&target) else { return true };
    let ip = host.split('%').next().and_then(|host| host.parse::<IpAddr>().ok());

    let matches = |rule: &str| {
        if let Some((network, bits)) = rule.split_once('/') {
            return ip.and_then(|ip| is_in_network(ip, network.parse().ok()?, bits.parse().ok()?))
                == Some(true);
        }

        let (name, only_port) = split_host_port(rule).unwrap_or((rule, ""));
        let same_host = match (ip, name.strip_prefix("*.").or_else(|| name.strip_prefix('.'))) {
            (Some(ip), _) => name.parse() == Ok(ip),
            (None, Some(domain)) => host.ends_with(&format!(".{domain}")),
            (None, None) => !name.is_empty() && format!(".{host}").ends_with(&format!(".{name}")),
        };
        let same_port = only_port.is_empty() || only_port == port;
        rule == "*" || (same_host && same_port)
    };

    let is_local =
        host == "localhost" || dial::is_unspecified_host(host) || ip.is_some_and(|ip| ip.is_loopback());
    is_local || no_proxy.to_lowercase().split(',').map(str::trim).any(matches)
}

/// Returns whether `ip` is in `network/prefix_bits`, or `None` if one address is IPv4 and the other IPv6.
fn is_in_network(ip: IpAddr, network: IpAddr, prefix_bits: u32) -> Option<bool> {
    let common_bits = match (ip, network) {
        (IpAddr::V4(ip), IpAddr::V4(network)) => (ip.to_bits() ^ network.to_bits()).leading_zeros(),
        (IpAddr::V6(ip), IpAddr::V6(network)) => (ip.to_bits() ^ network.to_bits()).leading_zeros(),
        _ => return None,
    };
    Some(common_bits >= prefix_bits)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    #[test]
    fn no_proxy_rules() {
        let rules = "A.test, .b.test,*.c.test,d.test:1,192.0.2.0/25,2001:db8::1,,";
        for target in [
            "localhost:1",
            "[::1]:1",
            ":1",
            "a.test:1",
            "x.a.test:1",
            "x.b.test:1",
            "x.c.test:1",
            "d.test:1",
            "192.0.2.127:1",
            "[2001:db8::1]:1",
        ] {
            assert!(bypasses_proxy(target, rules), "{target}");
        }
        for target in
            ["xa.test:1", "b.test:1", "c.test:1", "d.test:2", "e.test.:1", "192.0.2.128:1", "[2001:db8::2]:1"]
        {
            assert!(!bypasses_proxy(target, rules) && bypasses_proxy(target, "*"), "{target}");
        }
    }

    #[tokio::test]
    async fn connect_sends_credentials() {
        const REQUEST: &str =
            "CONNECT m.test:1 HTTP/1.1\r\nHost: m.test:1\r\nProxy-Authorization: Basic dTpwQA==\r\n\r\n";
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = HttpProxy::parse(&format!("u:p%40@{}", listener.local_addr().unwrap())).unwrap();
        let respond = async |text: &str| {
            let mut stream = listener.accept().await.unwrap().0;
            let mut request = [0; REQUEST.len()];
            stream.read_exact(&mut request).await.unwrap();
            assert_eq!(request, REQUEST.as_bytes());
            stream.write_all(text.as_bytes()).await.unwrap();
        };
        let (tunnel, ()) =
            tokio::join!(proxy.tunnel("m.test:1", Profile::Go), respond("HTTP/1.1 200 OK\r\n\r\nx"));
        assert_eq!(tunnel.unwrap().read_u8().await.unwrap(), b'x');
        let (refused, ()) =
            tokio::join!(proxy.tunnel("m.test:1", Profile::Go), respond("HTTP/1.1 407 No\r\n\r\n"));
        assert!(refused.unwrap_err().to_string().ends_with("response: \"HTTP/1.1 407 No\""));
    }
}
