//! Fetches a member's `/metrics`, which hold information that the gRPC API lacks.

use std::io;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::call::CallOptions;
use crate::client::Client;
use crate::connect::{Protocol, open};
use crate::endpoint::{Address, Endpoint, Security};
use crate::error::Error;
use crate::http_proxy::HttpProxy;

/// Size limit for a response. With `--metrics=extensive` a response is about a megabyte.
const RESPONSE_BYTES_MAX: u64 = 32 << 20;

/// The metrics at `endpoint` in Prometheus's text format, fetched with the client's TLS settings.
///
/// # Errors
/// The endpoint cannot be reached in time, or serves no metrics.
pub async fn fetch(client: &Client, endpoint: &str, call: CallOptions) -> Result<String, Error> {
    let fetched = call.bound(get(client, Endpoint::parse(endpoint))).await?;
    fetched.map_err(|error| Error::Plain(format!("metrics of {endpoint}: {}", notation::os_error(&error))))
}

async fn get(client: &Client, endpoint: Endpoint) -> io::Result<String> {
    let tls = client.config().tls.clone().filter(|_| endpoint.security != Security::Disabled);
    let proxy = match (&endpoint.address, &tls) {
        (Address::Tcp(target), None) => HttpProxy::from_environment("HTTP_PROXY", target),
        _ => None,
    };
    let host = &endpoint.server_name;
    let (address, origin, authorization) = match proxy {
        Some(proxy) => (Address::Tcp(proxy.address), format!("http://{host}"), proxy.authorization),
        None => (endpoint.address.clone(), String::new(), String::new()),
    };
    let mut stream = open(address, endpoint.host().to_owned(), tls, Protocol::Http1).await?;
    // An HTTP/1.0 response has no chunked encoding, and ends when the connection closes.
    let request = format!("GET {origin}/metrics HTTP/1.0\r\nHost: {host}\r\n{authorization}\r\n");
    stream.write_all(request.as_bytes()).await?;
    stream.flush().await?;
    let mut response = String::new();
    stream.take(RESPONSE_BYTES_MAX).read_to_string(&mut response).await.map_err(tls::with_go_error_text)?;
    match response.split_once("\r\n\r\n") {
        Some((head, body)) if head.split(' ').nth(1) == Some("200") => Ok(body.to_owned()),
        _ => Err(io::Error::other(format!(
            "unexpected response {:?}",
            response.lines().next().unwrap_or_default()
        ))),
    }
}
