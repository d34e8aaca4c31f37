//! Accepts client connections, with optional TLS, and serves HTTP/1.1 and HTTP/2 on the same address.

mod batching;
pub mod grpc;
pub mod http;
pub mod outbox;
pub mod shape;

use crate::{
    failure::Failure,
    task::{self, BoxFuture},
};
use batching::{Gathering, after_ready_tasks};
use hyper::{body::Incoming, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo, TokioTimer},
    server::conn::auto::Builder,
};
use link::tcp::{Profile, accept};
use notation::os_error;
use std::{
    convert::Infallible,
    io,
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};
use tls::{Pass, Standing};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    task::spawn_blocking,
    time::{sleep, timeout},
};
use tokio_rustls::{LazyConfigAcceptor, rustls};
use tonic::body::Body;

pub type Request = ::http::Request<Incoming>;
pub type Response = ::http::Response<Body>;

/// Answers requests. Handlers and transports are trait objects, so that hyper's server is compiled only once.
pub type Handler = Arc<dyn Fn(Request) -> BoxFuture<Response> + Send + Sync>;

trait Transport: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Transport for T {}

/// How long a client may take for its TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an HTTP/1.1 client may take to send the headers of a request.
const HEAD_TIMEOUT: Duration = Duration::from_secs(300);
/// The HTTP/2 receive window of each stream, in bytes.
const STREAM_WINDOW: u32 = 1 << 20;
/// The HTTP/2 receive window of a whole connection, in bytes. h2 ends a connection once its unread small frames, at up to 256
/// bytes each, take half of this. Each renewal of a lease has its own frame, so this is many times a stream's window.
const CONNECTION_WINDOW: u32 = 128 << 20;

/// Limit on the headers of an HTTP/2 request, as on a member. hyper allows 16 KiB.
const HEADER_BYTES_MAX: u32 = 256 << 10;
/// Limit on the calls that a client has cancelled before the proxy has begun them, as on a member. h2 allows 20.
const EARLY_RESETS_MAX: usize = 10_000;
/// Limit on the frames that h2 answers with a reset, such as late ones for a call that has ended. A member allows 10,000 in
/// a burst. h2 counts them over a connection's whole life, and allows 1,024.
const ERROR_RESETS_MAX: usize = 100_000;
/// The bytes of a stream that h2 holds for a client that is behind; grpc-go holds 64 KiB. h2 needs some hundred bytes more for
/// each frame, and no total counts those. So a backlog belongs in the stream's [`outbox`].
const SEND_BUFFER_BYTES: usize = 8 << 10;

/// The settings for accepted connections.
#[derive(Clone, Debug)]
pub struct ConnectionOptions {
    pub tls: Option<Arc<tls::Acceptor>>,
    /// No limit must be `None`, because h2 remembers twice this many calls that have ended.
    pub streams_max: Option<u32>,
    /// The interval between keep-alive pings; `None` disables them.
    pub ping_every: Option<Duration>,
    pub ping_timeout: Duration,
}

/// Binds `host:port` as Go does.
pub fn listen(address: &str) -> Result<TcpListener, Failure> {
    link::bind_host_port(address)
        .and_then(TcpListener::from_std)
        .map_err(|error| Failure::error(format!("listen tcp {address}: bind: {}", os_error(&error))))
}

/// Serves connections until the process ends, calling `handler` for each request.
pub async fn serve(listener: TcpListener, options: ConnectionOptions, handler: Handler) {
    if let Some(tls) = options.tls.clone() {
        follow_files(Arc::new(move |now| tls.refresh(now)));
    }

    let options = Arc::new(options);
    loop {
        let stream = accept(&listener, Profile::Etcd).await;
        let options = Arc::clone(&options);
        let handler = handler.clone();

        task::spawn(async move {
            match &options.tls {
                None => serve_connection(Box::new(stream), None, &options, handler).await,
                Some(tls) => match timeout(HANDSHAKE_TIMEOUT, secure(stream, tls)).await {
                    Ok(Ok((stream, pass))) => {
                        serve_connection(Box::new(stream), pass, &options, handler).await
                    }
                    Ok(Err(error)) => log::debug!(error:% = error; "rejected connection"),
                    Err(_) => log::debug!("rejected connection: the handshake took too long"),
                },
            }
        });
    }
}

/// Starts a task that calls `refresh`, which reloads changed certificates and reviews those of the open connections.
pub fn follow_files(refresh: Arc<dyn Fn(Instant) -> bool + Send + Sync>) {
    task::spawn(async move {
        loop {
            let refresh = refresh.clone();
            if spawn_blocking(move || refresh(Instant::now())).await.is_err_and(|error| error.is_cancelled())
            {
                return;
            }
            sleep(tls::REFRESH_INTERVAL).await;
        }
    });
}

/// Performs the server's side of the TLS handshake.
async fn secure(
    stream: TcpStream,
    tls: &tls::Acceptor,
) -> io::Result<(tokio_rustls::server::TlsStream<TcpStream>, Option<Pass>)> {
    let start = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), stream).await?;
    let mut pass = tls.pass();
    let config = tls.config(&start.client_hello());
    let stream = start.into_stream(config).await.map_err(tls::with_go_error_text)?;

    if let Some(pass) = &mut pass {
        pass.admit(stream.get_ref().1.peer_certificates());
    }
    Ok((stream, pass))
}

/// Sets each limit of hyper and h2 whose default does not serve. These defaults do:
/// - HTTP/2's frames of 16 KiB and its header table of 4 KiB are grpc-go's too.
/// - HTTP/1.1 carries only health checks and scrapes, which fit into 100 headers and 400 KiB.
/// - Without a limit on streams, h2 ignores the late frames of 8,192 calls for 5 s, and hyper cannot change that. Others count
///   for [`ERROR_RESETS_MAX`].
/// - A connection may carry 100 empty DATA frames that end no call. gRPC clients send none.
/// - As in Go, a client may stay silent from the start. TCP's keep-alive notices if its host is gone.
async fn serve_connection(
    stream: Box<dyn Transport>,
    pass: Option<Pass>,
    options: &ConnectionOptions,
    handler: Handler,
) {
    let mut builder = Builder::new(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(HEAD_TIMEOUT);
    builder
        .http2()
        .auto_date_header(false)
        .timer(TokioTimer::new())
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_send_buf_size(SEND_BUFFER_BYTES)
        .max_header_list_size(HEADER_BYTES_MAX)
        .max_pending_accept_reset_streams(EARLY_RESETS_MAX)
        .max_local_error_reset_streams(ERROR_RESETS_MAX)
        .max_concurrent_streams(options.streams_max)
        .keep_alive_interval(options.ping_every)
        .keep_alive_timeout(options.ping_timeout);

    let service = service_fn(move |request| {
        let response = handler(request);
        async move { Ok::<_, Infallible>(response.await) }
    });
    let mut connection = pin!(builder.serve_connection(TokioIo::new(Gathering::new(stream)), service));
    let ended = match pass {
        None => after_ready_tasks(connection).await,
        Some(mut pass) => loop {
            if let Ok(ended) = timeout(tls::REFRESH_INTERVAL, after_ready_tasks(connection.as_mut())).await {
                break ended;
            }
            match pass.standing(Instant::now()) {
                Standing::Current | Standing::Outdated => {}
                Standing::Withdrawn => connection.as_mut().graceful_shutdown(),
                Standing::Ended => break Err("its certificate is no longer trusted".into()),
            }
        },
    };

    if let Err(error) = ended {
        log::debug!(error:% = error; "a client's connection ended");
    }
}

#[cfg(test)]
mod tests {
    #[tokio::test]
    async fn an_address_without_a_host_is_every_address() {
        let ip = |address| super::listen(address).ok().map(|listener| listener.local_addr().unwrap().ip());
        assert!(ip(":0").unwrap().is_unspecified());
        assert_eq!((ip("127.0.0.1:0"), ip("127.0.0.1")), (Some([127, 0, 0, 1].into()), None));
    }
}
