//! Fetches a member's plain HTTP pages, which hold information that the gRPC API lacks.

use std::{
    io,
    net::SocketAddr,
    time::{Duration, SystemTime},
};

use dns::host::{self, LookupError};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::call::{Boxed, CallOptions};
use crate::client::Client;
use crate::config::Tls;
use crate::dial;
use crate::endpoint::{Address, Endpoint, Security};
use crate::error::Error;
use crate::http_proxy::HttpProxy;
use crate::transport::{Protocol, open_resolved};

/// Size limit for a response. With `--metrics=extensive` a response is about a megabyte.
const RESPONSE_BYTES_MAX: u64 = 32 << 20;

/// An HTTP response.
#[derive(Debug)]
pub struct Page {
    pub status: u16,
    status_line: String,
    /// The server's clock, rounded down to a second.
    pub date: Option<SystemTime>,
    pub body: String,
}

/// Sends a request without a body to `endpoint`, with the client's TLS settings and token. Like a gRPC call, it ignores
/// `HTTP_PROXY`.
///
/// # Errors
/// No HTTP response arrives in time.
pub async fn request(
    client: &Client,
    method: &str,
    endpoint: &str,
    path: &str,
    call: CallOptions,
) -> Result<Page, Error> {
    let endpoint = Endpoint::parse(endpoint);
    let mut head = format!("{method} {path} HTTP/1.0\r\nContent-Length: 0\r\n");
    if let Some(token) = client.token()
        && let Ok(token) = token.to_str()
    {
        head += &format!("Authorization: {token}\r\n");
    }

    let fetched = call.bound(exchange(client, &endpoint, endpoint.address.clone(), None, &head)).await?;
    fetched.map_err(|error| Error::Plain(notation::os_error(&error)))
}

/// The failure of [`get_after_lookup`].
#[derive(Debug, thiserror::Error)]
pub enum PageError {
    #[error("name lookup: {0}")]
    Lookup(#[from] LookupError),
    #[error(transparent)]
    Request(#[from] Error),
}

/// Fetches a page without a token. The timeout begins after the name lookup, so that a slow name server does not
/// make a member look silent.
///
/// # Errors
/// The lookup fails, or no HTTP response arrives in time.
pub async fn get_after_lookup(
    client: &Client,
    endpoint: &str,
    path: &str,
    timeout: Duration,
) -> Result<Page, PageError> {
    let endpoint = Endpoint::parse(endpoint);
    // A proxy resolves the name itself.
    let is_tunneled = tls_for(client, &endpoint).is_some()
        && matches!(&endpoint.address, Address::Tcp(target) if HttpProxy::from_environment("HTTPS_PROXY", target).is_some());
    let resolved = if is_tunneled { None } else { dial::look_up(&endpoint.address, host::resolve).await? };

    let head = format!("GET {path} HTTP/1.0\r\n");
    let call = CallOptions::with_timeout(timeout);
    let fetched = call.bound(exchange(client, &endpoint, endpoint.address.clone(), resolved, &head)).await?;
    Ok(fetched.map_err(|error| Error::Plain(notation::os_error(&error)))?)
}

fn unexpected(status_line: &str) -> io::Error {
    const SILENT: &str =
        "the port gives no HTTP response; it may speak TLS, or the member has --listen-client-http-urls";
    io::Error::other(if status_line.is_empty() {
        SILENT.into()
    } else {
        format!("unexpected response {status_line:?}")
    })
}

fn tls_for(client: &Client, endpoint: &Endpoint) -> Option<Tls> {
    if endpoint.security == Security::Disabled { None } else { client.config().tls.clone() }
}

/// Fetches a page without a token, through `HTTP_PROXY` if that applies. Any status but 200 is an error.
pub(crate) async fn get_anonymously(client: &Client, endpoint: Endpoint, path: &str) -> io::Result<String> {
    let proxy = match (&endpoint.address, tls_for(client, &endpoint)) {
        (Address::Tcp(target), None) => HttpProxy::from_environment("HTTP_PROXY", target),
        _ => None,
    };

    let host = &endpoint.server_name;
    let (address, head) = match proxy {
        // A request to a proxy names the whole URL.
        Some(HttpProxy { address, authorization }) => {
            (Address::Tcp(address), format!("GET http://{host}{path} HTTP/1.0\r\n{authorization}"))
        }
        None => (endpoint.address.clone(), format!("GET {path} HTTP/1.0\r\n")),
    };

    let page = exchange(client, &endpoint, address, None, &head).await?;
    if page.status == 200 { Ok(page.body) } else { Err(unexpected(&page.status_line)) }
}

/// Sends `head`, a request line and headers, to `address`: the endpoint itself or a proxy. Reads the whole response.
fn exchange<'a>(
    client: &'a Client,
    endpoint: &'a Endpoint,
    address: Address,
    resolved: Option<Vec<SocketAddr>>,
    head: &'a str,
) -> Boxed<'a, Page, io::Error> {
    Box::pin(async move {
        let opened = open_resolved(
            address,
            resolved,
            endpoint.host().to_owned(),
            tls_for(client, endpoint),
            Protocol::Http1,
        )
        .await;
        let mut stream = opened.map_err(tls::with_go_error_text)?;

        // An HTTP/1.0 response has no chunked encoding, and ends when the connection closes.
        let request = format!("{head}Host: {}\r\n\r\n", endpoint.server_name);
        stream.write_all(request.as_bytes()).await.map_err(tls::with_go_error_text)?;
        stream.flush().await?;

        let mut response = String::new();
        stream
            .take(RESPONSE_BYTES_MAX)
            .read_to_string(&mut response)
            .await
            .map_err(tls::with_go_error_text)?;
        let status_line = response.lines().next().unwrap_or_default().to_owned();
        let status = status_line.split(' ').nth(1).and_then(|code| code.parse().ok());
        match (status, response.split_once("\r\n\r\n")) {
            (Some(status), Some((head, body))) => {
                Ok(Page { status, status_line, date: date(head), body: body.to_owned() })
            }
            _ => Err(unexpected(&status_line)),
        }
    })
}

fn date(head: &str) -> Option<SystemTime> {
    let mut headers = head.lines().filter_map(|line| line.split_once(':'));
    let (_, value) = headers.find(|(name, _)| name.eq_ignore_ascii_case("date"))?;
    httpdate::parse_http_date(value).ok()
}
