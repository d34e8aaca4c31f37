//! Opens a byte stream to an endpoint: a TCP or Unix socket, through an HTTP proxy and with TLS where they apply.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::UnixStream;
use tokio_rustls::{TlsConnector, client::TlsStream};

use crate::config::Tls;
use crate::dial::{self, Profile};
use crate::endpoint::Address;
use crate::http_proxy::HttpProxy;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Http1,
    Http2 {
        /// The time that the connection's pings wait for an answer; `None` without pings.
        ping_timeout: Option<Duration>,
    },
}

pub(crate) trait Transport: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Transport for T {}

pub(crate) async fn open(
    address: Address,
    host: String,
    tls: Option<Tls>,
    protocol: Protocol,
) -> io::Result<Box<dyn Transport>> {
    open_resolved(address, None, host, tls, protocol).await
}

/// Like [`open`]. If `resolved` has the host's addresses, it connects to them directly, without a lookup.
pub(crate) async fn open_resolved(
    address: Address,
    resolved: Option<Vec<std::net::SocketAddr>>,
    host: String,
    tls: Option<Tls>,
    protocol: Protocol,
) -> io::Result<Box<dyn Transport>> {
    let profile = match protocol {
        Protocol::Http1 => Profile::Etcd,
        Protocol::Http2 { ping_timeout } => Profile::Grpc { ping_timeout },
    };

    let stream: Box<dyn Transport> = match (resolved, address) {
        (Some(addresses), _) => Box::new(dial::tcp_to(addresses, profile).await?),
        (None, Address::Tcp(target)) => match HttpProxy::from_environment("HTTPS_PROXY", &target) {
            Some(proxy) if protocol != Protocol::Http1 || tls.is_some() => {
                Box::new(proxy.tunnel(&target, profile).await?)
            }
            _ => Box::new(dial::tcp(&target, profile).await?),
        },
        (None, Address::Unix(path)) => Box::new(UnixStream::connect(path).await?),
    };
    let Some(tls) = tls else { return Ok(stream) };
    Ok(Box::new(secure(stream, &host, &tls, protocol).await?))
}

/// Performs the client's side of the TLS handshake.
pub(crate) async fn secure(
    stream: Box<dyn Transport>,
    host: &str,
    tls: &Tls,
    protocol: Protocol,
) -> io::Result<TlsStream<Box<dyn Transport>>> {
    let name = tls.connector.name_of(host).map_err(io::Error::other)?;
    let mut config = tls.connector.config();
    if protocol == Protocol::Http1 {
        // The connector offers `h2`, which the server must not select for this connection.
        Arc::make_mut(&mut config).alpn_protocols.clear();
    }
    TlsConnector::from(config).connect(name, stream).await
}
