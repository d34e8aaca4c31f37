//! Finds out whether an endpoint accepts connections, and whether it expects TLS. The latter needs a probe, because Go
//! etcd closes a plaintext connection to a TLS port without saying why.

use tokio_rustls::rustls;

use crate::client::Client;
use crate::config::Tls;
use crate::connect::{Protocol, open};
use crate::endpoint::Endpoint;

/// Returns true if `endpoint` accepts a connection. The probe sends nothing.
pub async fn is_listening(endpoint: &str) -> bool {
    let endpoint = Endpoint::parse(endpoint);
    open(endpoint.address.clone(), endpoint.host().to_owned(), None, Protocol::Http1).await.is_ok()
}

/// Waits until `endpoint` refuses or ends a connection on which nothing was sent. A member keeps such a connection open, and a
/// balancer without members does not.
pub async fn until_closed(endpoint: &str) {
    let endpoint = Endpoint::parse(endpoint);
    if let Ok(mut stream) =
        open(endpoint.address.clone(), endpoint.host().to_owned(), None, Protocol::Http1).await
    {
        // An error ends the connection too.
        let _ = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await;
    }
}

/// Returns true if the client is configured without TLS, but `endpoint` answers a TLS handshake. The probe does not
/// verify the server's certificate, which is safe because it sends nothing after the handshake.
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
        // An alert also proves TLS: in TLS 1.2, a server that requires a client certificate fails the handshake.
        Err(error) => matches!(
            error.get_ref().and_then(|inner| inner.downcast_ref()),
            Some(rustls::Error::AlertReceived(_))
        ),
    }
}
