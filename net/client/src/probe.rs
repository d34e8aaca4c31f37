//! Finds out whether an endpoint accepts connections, and whether it expects TLS. The latter needs a probe, because Go
//! etcd closes a plaintext connection to a TLS port without saying why.

use std::time::Duration;

use dns::host::{self, LookupError, Resolver};
use tokio_rustls::rustls;

use crate::client::Client;
use crate::config::Tls;
use crate::dial;
use crate::endpoint::Endpoint;
use crate::transport::{Protocol, open, open_resolved};

/// Returns true if `endpoint` accepts a connection within `timeout`, which begins after the name lookup. A host that does not
/// exist accepts none. The probe sends nothing.
///
/// # Errors
/// The name lookup has got no answer, so a member may be running there. The text is the cause.
pub async fn is_listening(endpoint: &str, timeout: Duration) -> Result<bool, String> {
    is_listening_with(host::resolve, endpoint, timeout).await
}

async fn is_listening_with(resolver: Resolver, endpoint: &str, timeout: Duration) -> Result<bool, String> {
    let address = Endpoint::parse(endpoint).address;
    let resolved = match dial::look_up(&address, resolver).await {
        Ok(resolved) => resolved,
        Err(LookupError::NoSuchHost) => return Ok(false),
        Err(LookupError::Failed(cause)) => return Err(cause),
    };

    let opened = open_resolved(address, resolved, String::new(), None, Protocol::Http1);
    Ok(matches!(tokio::time::timeout(timeout, opened).await, Ok(Ok(_))))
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
    let protocol = Protocol::Http2 { ping_timeout: None };
    match open(endpoint.address.clone(), endpoint.host().to_owned(), Some(tls), protocol).await {
        Ok(_) => true,
        // An alert also proves TLS: in TLS 1.2, a server that requires a client certificate fails the handshake.
        Err(error) => matches!(
            error.get_ref().and_then(|inner| inner.downcast_ref()),
            Some(rustls::Error::AlertReceived(_))
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{net::TcpListener, thread};

    #[tokio::test]
    async fn a_slow_or_failed_lookup_does_not_make_a_member_look_down() {
        const TIMEOUT: Duration = Duration::from_secs(2);
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://member.test:{}", listener.local_addr().unwrap().port());
        let probe = |resolver: Resolver| is_listening_with(resolver, &url, TIMEOUT);

        let slow: Resolver = |_, port| {
            thread::sleep(TIMEOUT + TIMEOUT / 4);
            host::resolve("127.0.0.1", port)
        };
        assert_eq!(probe(slow).await, Ok(true));
        assert_eq!(probe(|_, _| Err(LookupError::NoSuchHost)).await, Ok(false));
        assert_eq!(probe(|_, _| Err(LookupError::Failed("cause".into()))).await, Err("cause".into()));
    }
}
