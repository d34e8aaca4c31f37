//! Sends one HTTP/1.1 request on a connection, with hyper's client.

use std::{error::Error, io, iter};

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::Empty;
use hyper::{body::Incoming, client::conn::http1::Builder, ext::ReasonPhrase};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

/// Sends a request without a body, and returns once the head of the response has arrived. The connection closes when this
/// future or the response is dropped.
pub(crate) async fn send(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: Request<Empty<Bytes>>,
    head_bytes_max: usize,
) -> hyper::Result<Response<Incoming>> {
    let handshake =
        Builder::new().title_case_headers(true).max_buf_size(head_bytes_max).handshake(TokioIo::new(stream));
    let (mut sender, connection) = handshake.await?;

    // The request is queued before the connection runs, so that each error of the connection reaches the response.
    let response = sender.send_request(request);
    tokio::spawn(connection.with_upgrades());
    response.await
}

pub(crate) fn status_line<B>(response: &Response<B>) -> String {
    let status = response.status();
    let reason = match response.extensions().get::<ReasonPhrase>() {
        Some(reason) => String::from_utf8_lossy(reason.as_bytes()),
        None => status.canonical_reason().unwrap_or_default().into(),
    };
    format!("{:?} {} {reason}", response.version(), status.as_u16())
}

/// Returns the error of the socket or of TLS that has caused `error`, with Go's text.
pub(crate) fn io_cause(error: &(dyn Error + 'static)) -> Option<io::Error> {
    let cause: &io::Error =
        iter::successors(Some(error), |error| (*error).source()).find_map(|error| error.downcast_ref())?;
    let tls_error = cause.get_ref().and_then(|inner| inner.downcast_ref());
    Some(io::Error::new(cause.kind(), tls_error.map_or_else(|| notation::os_error(cause), tls::error_text)))
}
