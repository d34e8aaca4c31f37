//! Finds out whether an endpoint expects TLS. Go etcd closes a plain connection to such a port without a reason.

use tokio_rustls::rustls;

use crate::client::Client;
use crate::config::Tls;
use crate::connect::{Protocol, open};
use crate::endpoint::Endpoint;

/// Returns true if the client talks to `endpoint` without TLS, although it answers a TLS handshake. Nothing is sent after the
/// handshake, so the server's certificate is not verified.
pub async fn lacks_tls(client: &Client, endpoint: &str) -> bool {
    if client.config().tls.is_some() {
        return false;
    }
    let Ok(tls) = Tls::new(tls::Settings { insecure_skip_verify: true, ..Default::default() }) else {
        return false;
    };
    let endpoint = Endpoint::parse(endpoint);
    match open(endpoint.address.clone(), endpoint.host().to_owned(), Some(tls), Protocol::Http2).await {
        Ok(_) => true,
        // In TLS 1.2, a server that requires a client certificate fails the handshake itself.
        Err(error) => matches!(
            error.get_ref().and_then(|inner| inner.downcast_ref()),
            Some(rustls::Error::AlertReceived(_))
        ),
    }
}
