//! Sends `GET /version` on a new connection, with or without TLS.

use kit::http::Endpoint;
use std::time::Duration;
use tls::Connector;

const TIMEOUT: Duration = Duration::from_secs(10);

pub fn plain(port: u16) -> Result<(), String> {
    version(Endpoint::loopback(port))
}

/// Like [`with`], using a new connector that reads the certificate files again.
pub fn secure(port: u16, settings: &tls::Settings) -> Result<(), String> {
    with(port, &Connector::new(settings.clone(), &[])?)
}

pub fn with(port: u16, connector: &Connector) -> Result<(), String> {
    version(Endpoint::loopback(port).with_tls(connector.config()))
}

fn version(endpoint: Endpoint) -> Result<(), String> {
    let response = endpoint.with_timeout(TIMEOUT).request("GET /version")?;
    if response.status == 200 { Ok(()) } else { Err(response.status_line) }
}
