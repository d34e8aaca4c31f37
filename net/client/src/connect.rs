//! Opens one HTTP/2 connection to one endpoint. Retrying is left to the balancer.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use http::Uri;
use hyper::client::conn::http2::Builder;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;

use crate::channel::Channel;
use crate::config::Config;
use crate::endpoint::{Address, Endpoint};
use crate::transport::{Protocol, Transport, open, secure};
use crate::trust::Trust;

/// Bounds one attempt to connect, as gRPC's minimum connect timeout does.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
/// The HTTP/2 receive window of each stream, in bytes: large enough that ranges and snapshots do not stop for window
/// updates. grpc-go grows its windows from 64 KiB to 16 MiB.
const STREAM_WINDOW: u32 = 4 << 20;
/// The receive window of a whole connection is the largest that HTTP/2 allows. So streams that nobody reads do not block
/// the others, as in grpc-go. h2 also ends a connection once its unread small frames take half of this window.
const CONNECTION_WINDOW: u32 = (1 << 31) - 1;
/// Limit on the headers or trailers of a response, as in grpc-go. An error's message can quote a key.
const HEADER_BYTES_MAX: u32 = 16 << 20;
/// How many cancelled calls are remembered, so that their frames in flight are ignored. h2 answers each frame of a
/// forgotten call with another reset, which a server counts as a flood.
const RESETS_REMEMBERED: usize = 10_000;
/// How long a cancelled call is remembered.
const RESET_MEMORY: Duration = Duration::from_secs(30);

/// Dials the endpoint and waits for the server's HTTP/2 preface. Until the preface arrives, a TLS 1.3 server may still
/// refuse the client's certificate. The error messages are grpc-go's.
pub(crate) async fn connect(endpoint: &Endpoint, config: &Config) -> Result<Channel, String> {
    let name = if endpoint.server_name.is_empty() { "localhost" } else { &endpoint.server_name };
    let scheme = if config.tls.is_some() { "https" } else { "http" };
    let origin = Uri::try_from(format!("{scheme}://{name}"))
        .map_err(|error| format!("invalid target address {name}, {error}"))?;

    let attempt = async {
        let (stream, trust) =
            dial(endpoint, config).await.map_err(|error| dial_text(&endpoint.address, &error))?;

        let (first_read, preface) = oneshot::channel();
        let stream =
            TokioIo::new(PrefaceReporter { stream, trust: trust.clone(), first_read: Some(first_read) });
        let handshake = builder(config).handshake(stream).await;
        let (sender, connection) = handshake.map_err(|error| dial_text(&endpoint.address, &error))?;
        tokio::spawn(connection);

        let result = preface.await.unwrap_or_else(|_| Err("EOF".to_owned()));
        result.map_err(|text| format!("error reading server preface: {text}"))?;
        Ok(Channel { sender, origin, trust })
    };
    match tokio::time::timeout(CONNECT_TIMEOUT, attempt).await {
        Ok(connected) => connected,
        Err(_) => Err(format!("transport: Error while dialing: dial tcp {}: i/o timeout", endpoint.address)),
    }
}

async fn dial(endpoint: &Endpoint, config: &Config) -> io::Result<(Box<dyn Transport>, Arc<Trust>)> {
    let protocol = Protocol::Http2 { ping_timeout: config.keepalive().map(|pings| pings.timeout) };
    let stream = open(endpoint.address.clone(), endpoint.host().to_owned(), None, protocol).await?;
    let Some(tls) = &config.tls else { return Ok((stream, Arc::default())) };

    let mut pass = tls.connector.pass();
    let stream = secure(stream, endpoint.host(), tls, protocol).await?;
    if let Some(pass) = &mut pass {
        pass.admit(stream.get_ref().1.peer_certificates());
    }
    Ok((Box::new(stream), Trust::follow(pass)))
}

/// Sets each limit of hyper and h2 whose default does not serve. These defaults do:
/// - Frames of 16 KiB, a header table of 4 KiB, and 100 streams until the server names its limit. They are grpc-go's.
/// - The send buffer of 1 MiB for each stream. It only delays the next request of a stream, and limits no message.
/// - The limits on streams that the server opens, and on their resets. A server cannot open any, because pushing is off.
/// - At most 100 empty DATA frames that end no stream, which h2 does not let us set. No gRPC server sends any.
fn builder(config: &Config) -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_header_list_size(HEADER_BYTES_MAX)
        .max_concurrent_reset_streams(RESETS_REMEMBERED)
        .reset_stream_duration(RESET_MEMORY)
        // h2 counts late frames over a connection's whole life, and grpc-go does not count them.
        .max_local_error_reset_streams(None);

    if let Some(pings) = config.keepalive() {
        builder
            .keep_alive_interval(pings.interval)
            .keep_alive_timeout(pings.timeout)
            .keep_alive_while_idle(config.keepalive_idle);
    }
    builder
}

/// Wraps a connection and reports the result of its first read, which is the start of the server's preface.
/// Reads and writes fail once the trust in the server has ended.
struct PrefaceReporter {
    stream: Box<dyn Transport>,
    trust: Arc<Trust>,
    first_read: Option<oneshot::Sender<Result<(), String>>>,
}

impl PrefaceReporter {
    /// A server that refuses the certificate closes the connection at once. A write that fails before the first read
    /// counts as `done`, so that the read gets to the server's reason.
    fn defer_error<T>(&self, written: Poll<io::Result<T>>, done: impl FnOnce() -> T) -> Poll<io::Result<T>> {
        match written {
            Poll::Ready(Err(_)) if self.first_read.is_some() => Poll::Ready(Ok(done())),
            written => written,
        }
    }
}

impl AsyncRead for PrefaceReporter {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.trust.check()?;
        let before = buffer.filled().len();
        let read = ready!(Pin::new(&mut self.stream).poll_read(cx, buffer));

        if let Some(first_read) = self.first_read.take() {
            let _receiver_dropped = first_read.send(match &read {
                Ok(()) => check_preface(&buffer.filled()[before..]),
                Err(error) => Err(tls_text(error).unwrap_or_else(|| notation::os_error(error))),
            });
        }
        Poll::Ready(read)
    }
}

/// Checks that the server's first bytes can be the start of an HTTP/2 SETTINGS frame. Anything else fails the attempt
/// to connect, so that the balancer backs off before it tries again.
fn check_preface(first_bytes: &[u8]) -> Result<(), String> {
    const SETTINGS: u8 = 4;
    match first_bytes {
        [] => Err("EOF".to_owned()),
        // A frame begins with a length of three bytes, and then its type.
        [0] | [0, _] | [0, _, _] | [0, _, _, SETTINGS, ..] => Ok(()),
        _ => Err("first frame received is not a setting frame".to_owned()),
    }
}

impl AsyncWrite for PrefaceReporter {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.trust.check()?;
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.defer_error(written, || bytes.len())
    }

    /// Forwarded so that a frame's header and payload go out in one write.
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.trust.check()?;
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, parts);
        self.defer_error(written, || parts.iter().map(|part| part.len()).sum())
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        self.defer_error(flushed, || ())
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

/// Formats the root cause of a failed connection attempt as grpc-go does:
/// `transport: Error while dialing: dial tcp 127.0.0.1:1: connect: connection refused`.
fn dial_text(address: &Address, error: &(dyn Error + 'static)) -> String {
    if let Some(text) = tls_text(error) {
        return format!("transport: authentication handshake failed: {text}");
    }

    let cause = causes(error).pop().expect("the error itself");
    let text = cause.downcast_ref().map_or_else(|| cause.to_string(), notation::os_error);
    let network = match address {
        Address::Tcp(_) => "tcp",
        Address::Unix(_) => "unix",
    };
    format!("transport: Error while dialing: dial {network} {address}: connect: {text}")
}

/// Returns Go's message for the TLS error among the sources of `error`, if there is one.
fn tls_text(error: &(dyn Error + 'static)) -> Option<String> {
    causes(error).into_iter().find_map(|cause| {
        let inner = cause.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        let error = inner.and_then(|inner| inner.downcast_ref()).or_else(|| cause.downcast_ref())?;
        Some(tls::error_text(error))
    })
}

/// Returns the error followed by its chain of sources.
fn causes<'a>(error: &'a (dyn Error + 'static)) -> Vec<&'a (dyn Error + 'static)> {
    let mut causes = vec![error];
    let mut last = error;
    while let Some(deeper) = last.source() {
        causes.push(deeper);
        last = deeper;
    }
    causes
}
