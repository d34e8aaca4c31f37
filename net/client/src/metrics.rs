//! Fetches a member's `/metrics` and other plain HTTP pages, which hold information that the gRPC API lacks.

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
    let fetched = call.bound(get(client, Endpoint::parse(endpoint), "/metrics")).await?;
    fetched
        .and_then(|page| match page.status {
            200 => Ok(page.body),
            _ => Err(unexpected(&page.status_line)),
        })
        .map_err(|error| Error::Plain(format!("metrics of {endpoint}: {}", notation::os_error(&error))))
}

/// An HTTP response.
#[derive(Debug)]
pub struct Page {
    pub status: u16,
    status_line: String,
    pub body: String,
}

/// Requests `path` from `endpoint` with the client's TLS settings.
///
/// # Errors
/// No HTTP response arrives in time.
pub async fn page(client: &Client, endpoint: &str, path: &str, call: CallOptions) -> Result<Page, Error> {
    let fetched = call.bound(get(client, Endpoint::parse(endpoint), path)).await?;
    fetched.map_err(|error| Error::Plain(notation::os_error(&error)))
}

fn unexpected(status_line: &str) -> io::Error {
    io::Error::other(format!("unexpected response {status_line:?}"))
}

async fn get(client: &Client, endpoint: Endpoint, path: &str) -> io::Result<Page> {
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
    let request = format!("GET {origin}{path} HTTP/1.0\r\nHost: {host}\r\n{authorization}\r\n");
    stream.write_all(request.as_bytes()).await?;
    stream.flush().await?;
    let mut response = String::new();
    stream.take(RESPONSE_BYTES_MAX).read_to_string(&mut response).await.map_err(tls::with_go_error_text)?;
    let status_line = response.lines().next().unwrap_or_default().to_owned();
    let status = status_line.split(' ').nth(1).and_then(|code| code.parse().ok());
    match (status, response.split_once("\r\n\r\n")) {
        (Some(status), Some((_, body))) => Ok(Page { status, status_line, body: body.to_owned() }),
        _ => Err(unexpected(&status_line)),
    }
}
