//! Maps the configured URLs to listening sockets. Error texts match etcd's.

use crate::Error;
use config::Listen;
use notation::Url;
use rpc::{Address, ListenOptions, Protocols, Security, Server};
use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
};
use tls::Acceptor;

/// One socket to bind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    pub address: Address,
    /// True if a URL for this address has a plaintext scheme.
    pub plain: bool,
    /// True if a URL for this address has a TLS scheme.
    pub secure: bool,
    pub protocols: Protocols,
}

impl Listener {
    /// The address as etcd logs it. Go reports a listener on `0.0.0.0` as `[::]`.
    pub fn shown(&self) -> String {
        match &self.address {
            Address::Tcp(address) if address.ip().is_unspecified() => format!("[::]:{}", address.port()),
            address => address.to_string(),
        }
    }

    pub fn bind_error(&self, error: std::io::Error) -> Error {
        Error::Bind { address: self.address.clone(), error }
    }

    /// Chooses plaintext, TLS or both, according to the URL schemes. Without an `acceptor`, the listener uses
    /// plaintext.
    pub fn security(&self, acceptor: Option<&Arc<Acceptor>>) -> Security {
        match acceptor {
            Some(acceptor) if self.secure && self.plain => Security::Either(acceptor.clone()),
            Some(acceptor) if self.secure => Security::Tls(acceptor.clone()),
            _ => Security::Plain,
        }
    }
}

/// Binds a listener of the RPC server.
pub fn bind(server: &mut Server, listener: &Listener, options: ListenOptions) -> Result<(), Error> {
    server.listen(&listener.address, options).map(drop).map_err(|error| listener.bind_error(error))
}

pub fn peer_listeners(listen: &Listen) -> Result<Vec<Listener>, Error> {
    listen.peer_urls.iter().map(|url| listener(url, url.socket(), Protocols::Http)).collect()
}

/// Returns the listeners for the client URLs. URLs with the same address share one listener.
pub fn client_listeners(listen: &Listen) -> Result<Vec<Listener>, Error> {
    let both = &listen.client_urls;
    let http = &listen.client_http_urls;
    let protocols = if http.is_empty() { Protocols::Both } else { Protocols::Grpc };
    let urls = both.iter().map(|url| (url, protocols)).chain(http.iter().map(|url| (url, Protocols::Http)));

    let mut listeners: Vec<Listener> = Vec::new();
    for (url, protocols) in urls {
        let fresh = listener(url, &format!("{}{}", url.authority(), url.path()), protocols)?;
        match listeners.iter_mut().find(|known| known.address == fresh.address) {
            None => listeners.push(fresh),
            Some(known) if known.protocols == protocols => {
                known.plain |= fresh.plain;
                known.secure |= fresh.secure;
            }
            Some(_) => {
                return Err(Error::SharedClientUrl(url.to_string()));
            }
        }
    }
    Ok(listeners)
}

/// The listeners that serve only metrics and health.
pub fn metrics_listeners(listen: &Listen) -> Result<Vec<Listener>, Error> {
    listen.metrics_urls.iter().map(|url| listener(url, url.socket(), Protocols::Http)).collect()
}

/// `socket` is the path to use if the URL names a Unix socket.
fn listener(url: &Url, socket: &str, protocols: Protocols) -> Result<Listener, Error> {
    let address = match url.scheme().is_unix() {
        true => Address::Unix(socket.into()),
        false => Address::Tcp(address(url)?),
    };
    let secure = url.scheme().is_tls();
    Ok(Listener { address, plain: !secure, secure, protocols })
}

/// Returns the socket address of a URL. `localhost` means 127.0.0.1, and an empty port lets the system choose the port.
fn address(url: &Url) -> Result<SocketAddr, Error> {
    let ip = match url.host() {
        "localhost" => IpAddr::V4(Ipv4Addr::LOCALHOST),
        host => host.parse().map_err(|_| Error::ListenHost(url.authority().to_owned()))?,
    };
    let port = match url.port() {
        "" => 0,
        port => port.parse().map_err(|_| Error::ListenPort(port.to_owned()))?,
    };
    Ok(SocketAddr::new(ip, port))
}

#[cfg(test)]
mod tests {
    use super::*;
    use notation::parse_urls;

    fn listen(peer: &str, client: &str, http: &str) -> Listen {
        let urls = |text: &str| if text.is_empty() { Vec::new() } else { parse_urls(text).expect("valid") };
        Listen {
            peer_urls: urls(peer),
            client_urls: urls(client),
            client_http_urls: urls(http),
            metrics_urls: urls(client),
            reuse_port: false,
            reuse_address: false,
        }
    }

    #[test]
    fn urls_become_addresses() {
        let listen = listen(
            "http://[::1]:2380,http://0.0.0.0:,unix://b:1/c",
            "http://localhost:2379,https://127.0.0.1:2379,unix:///run/etcd.sock,unix://a:1",
            "",
        );
        let texts = |listeners: Result<Vec<Listener>, Error>| -> Vec<String> {
            listeners.expect("resolves").iter().map(|listener| listener.address.to_string()).collect()
        };
        assert_eq!(texts(peer_listeners(&listen)), ["0.0.0.0:0", "[::1]:2380", "b:1"]);
        assert_eq!(texts(client_listeners(&listen)), ["127.0.0.1:2379", "/run/etcd.sock", "a:1"]);
        let clients = client_listeners(&listen).expect("resolves");
        assert!(clients[0].plain && clients[0].secure, "one socket for both schemes");
        let shown: Vec<String> =
            peer_listeners(&listen).expect("resolves").iter().map(Listener::shown).collect();
        assert_eq!(shown, ["[::]:0", "[::1]:2380", "b:1"]);
    }

    #[test]
    fn http_may_have_sockets_of_its_own() {
        let apart = listen("", "http://127.0.0.1:1", "http://127.0.0.1:2");
        let protocols: Vec<Protocols> =
            client_listeners(&apart).expect("resolves").iter().map(|listener| listener.protocols).collect();
        assert_eq!(protocols, [Protocols::Grpc, Protocols::Http]);
        assert_eq!(
            client_listeners(&listen("", "http://127.0.0.1:1", "http://127.0.0.1:1"))
                .unwrap_err()
                .to_string(),
            "cannot bind both --listen-client-urls and --listen-client-http-urls on the same url \
                 http://127.0.0.1:1"
        );
    }

    #[test]
    fn an_invalid_port_is_named() {
        let listen = listen("http://127.0.0.1:70000", "", "");
        assert_eq!(
            peer_listeners(&listen).unwrap_err().to_string(),
            "listen tcp: address 70000: invalid port"
        );
    }
}
