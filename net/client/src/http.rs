//! Fetches a member's plain HTTP pages, which hold information that the gRPC API lacks.

use std::{
    io,
    net::SocketAddr,
    time::{Duration, SystemTime},
};

use dns::host::{self, LookupError};
use http::header::{AUTHORIZATION, CONNECTION, CONTENT_LENGTH, DATE, HOST};
use http::{Request, Response, request::Builder};
use http_body_util::{BodyExt as _, Empty, LengthLimitError, Limited};
use hyper::body::Incoming;

use crate::call::{Boxed, CallOptions};
use crate::client::Client;
use crate::config::Tls;
use crate::dial;
use crate::endpoint::{Address, Endpoint, Security};
use crate::error::Error;
use crate::http_proxy::HttpProxy;
use crate::http1;
use crate::transport::{Protocol, open_resolved};

/// Size limit for the body of a response. With `--metrics=extensive` a response is about a megabyte.
const BODY_BYTES_MAX: usize = 32 << 20;
/// Size limit for the head of a response, which is usually a few hundred bytes. It is the limit of Go's servers for a request.
const HEAD_BYTES_MAX: usize = 1 << 20;

const NO_RESPONSE: &str =
    "the port gives no HTTP response; it may speak TLS, or the member has --listen-client-http-urls";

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
    let mut request = Request::builder().method(method).uri(path).header(CONTENT_LENGTH, 0);
    if let Some(token) = client.token() {
        request = request.header(AUTHORIZATION, token.as_encoded_bytes());
    }

    let fetched = call.bound(exchange(client, &endpoint, endpoint.address.clone(), None, request)).await?;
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

    let request = Request::get(path);
    let call = CallOptions::with_timeout(timeout);
    let fetched =
        call.bound(exchange(client, &endpoint, endpoint.address.clone(), resolved, request)).await?;
    Ok(fetched.map_err(|error| Error::Plain(notation::os_error(&error)))?)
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

    let (address, request) = match proxy {
        Some(proxy) => {
            // A request to a proxy names the whole URL.
            let request = proxy.authorize(Request::get(format!("http://{}{path}", endpoint.server_name)));
            (Address::Tcp(proxy.address), request)
        }
        None => (endpoint.address.clone(), Request::get(path)),
    };

    match exchange(client, &endpoint, address, None, request).await? {
        Page { status: 200, body, .. } => Ok(body),
        Page { status_line, .. } => Err(io::Error::other(format!("unexpected response {status_line:?}"))),
    }
}

/// Sends `request` on a new connection to `address`: the endpoint itself or a proxy. Reads the whole response.
fn exchange<'a>(
    client: &'a Client,
    endpoint: &'a Endpoint,
    address: Address,
    resolved: Option<Vec<SocketAddr>>,
    request: Builder,
) -> Boxed<'a, Page, io::Error> {
    Box::pin(async move {
        let request = request.header(HOST, &endpoint.server_name).header(CONNECTION, "close");
        let request = request.body(Empty::new()).map_err(io::Error::other)?;

        let host = endpoint.host().to_owned();
        let opened = open_resolved(address, resolved, host, tls_for(client, endpoint), Protocol::Http1).await;
        let stream = opened.map_err(tls::with_go_error_text)?;

        match http1::send(stream, request, HEAD_BYTES_MAX).await {
            Ok(response) => read_page(response).await,
            Err(error) => Err(http1::io_cause(&error).unwrap_or_else(|| io::Error::other(NO_RESPONSE))),
        }
    })
}

async fn read_page(response: Response<Incoming>) -> io::Result<Page> {
    let status = response.status().as_u16();
    let status_line = http1::status_line(&response);
    let date =
        response.headers().get(DATE).and_then(|date| httpdate::parse_http_date(date.to_str().ok()?).ok());

    let body =
        Limited::new(response.into_body(), BODY_BYTES_MAX).collect().await.map_err(|error| {
            match error.is::<LengthLimitError>() {
                true => io::Error::other(format!("the response is larger than {} MiB", BODY_BYTES_MAX >> 20)),
                false => http1::io_cause(&*error).unwrap_or_else(|| io::Error::other(error)),
            }
        })?;
    let body = String::from_utf8(body.to_bytes().into()).map_err(io::Error::other)?;
    Ok(Page { status, status_line, date, body })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;

    /// Returns the head of a POST request, and the result of this response. The server closes the connection only if `closes`.
    async fn post(response: &str, closes: bool) -> (String, Result<Page, String>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = listener.local_addr().unwrap().to_string();
        let config = Config { endpoints: vec!["127.0.0.1:1".to_owned()], ..Config::default() };
        let client = Client::connect(config).await.unwrap();

        let respond = async {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                assert_ne!(stream.read_line(&mut head).await.unwrap(), 0);
            }
            let _refused = stream.write_all(response.as_bytes()).await;
            (head, (!closes).then_some(stream))
        };
        let ((head, _open), page) =
            tokio::join!(respond, request(&client, "POST", &endpoint, "/a?b", CallOptions::default()));
        (head.replace(&endpoint, "HOST"), page.map_err(|error| error.to_string()))
    }

    #[tokio::test]
    async fn a_chunked_response_ends_without_its_connection() {
        let response = "HTTP/1.1 409 Conflict\r\ndate: Thu, 01 Jan 1970 00:00:07 GMT\r\nTransfer-Encoding: chunked\r\n\r\n\
                        2\r\nab\r\n1\r\nc\r\n0\r\n\r\n";
        let (head, page) = post(response, false).await;
        assert_eq!(
            head,
            "POST /a?b HTTP/1.1\r\nContent-Length: 0\r\nHost: HOST\r\nConnection: close\r\n\r\n"
        );

        let page = page.unwrap();
        assert_eq!((page.status, &*page.status_line, &*page.body), (409, "HTTP/1.1 409 Conflict", "abc"));
        assert_eq!(page.date, Some(SystemTime::UNIX_EPOCH + Duration::from_secs(7)));
    }

    #[tokio::test]
    async fn only_a_whole_response_is_a_page() {
        let large = format!("HTTP/1.1 200 OK\r\n\r\n{}", "x".repeat(BODY_BYTES_MAX + 1));
        for (response, error) in [
            ("", NO_RESPONSE),
            ("\x15\x03\x01\x00\x02\x02\x16", NO_RESPONSE),
            ("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nabc", "end of file before message length reached"),
            (&large, "the response is larger than 32 MiB"),
        ] {
            assert_eq!(post(response, true).await.1.map(drop), Err(error.to_owned()));
        }
    }
}
