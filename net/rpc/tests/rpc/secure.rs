//! Tests over TLS: gRPC calls, plain HTTP over HTTP/2, and `http` and `https` on one address.

use crate::{
    calls::{Raw, grpc, noise, path, unary},
    echo::{Echo, limits, listen},
};
use bytes::Bytes;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::Frame;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rpc::{Address, ListenOptions, Security};
use std::{net::SocketAddr, sync::Arc};
use tempfile::TempDir;
use tls::{Acceptor, Connector, Settings};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpStream, UnixStream},
};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tokio_stream::StreamExt;
use tonic::{Request, transport::Endpoint};

/// A server with a second listener, for `http` and `https`, and the directory of its certificate.
fn start() -> (Echo, SocketAddr, TempDir) {
    let directory = TempDir::new().unwrap();
    let acceptor = Arc::new(
        Acceptor::new(tls::self_signed(directory.path(), &["127.0.0.1".into()], 1).unwrap()).unwrap(),
    );
    let mut address = None;
    let echo = Echo::with(limits(), |server| {
        let options = ListenOptions { security: Security::Either(acceptor), ..ListenOptions::default() };
        address = Some(listen(server, options));
    });
    (echo, address.unwrap(), directory)
}

async fn connect(address: SocketAddr, protocols: &[&str]) -> TlsStream<TcpStream> {
    let settings = Settings { insecure_skip_verify: true, ..Settings::default() };
    let connector = TlsConnector::from(Connector::new(settings, protocols).unwrap().config());
    let stream = TcpStream::connect(address).await.unwrap();
    connector.connect(tls::server_name("127.0.0.1").unwrap(), stream).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_large_and_small() {
    let (_echo, address, _certificate) = start();
    let connector = tower::service_fn(move |_| async move {
        Ok::<_, std::io::Error>(TokioIo::new(connect(address, &["h2"]).await))
    });
    let endpoint = Endpoint::from_static("http://server");
    let mut client = grpc(endpoint.connect_with_connector(connector).await.unwrap());
    for length in [0, 1, 16_380, 70_000, 2 << 20] {
        let body = noise(length);
        assert_eq!(unary(&mut client, "Unary", Request::new(body.clone())).await.unwrap(), body, "{length}");
    }
    // Send more than all buffers hold, and start reading only when they are full.
    let mut request = Request::new(noise(1 << 20));
    request.metadata_mut().insert("times", "64".parse().unwrap());
    client.ready().await.unwrap();
    let mut responses = client.server_streaming(request, path("Many"), Raw).await.unwrap().into_inner();
    tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    let mut bytes = 0;
    while let Some(message) = responses.next().await {
        bytes += message.unwrap().len();
    }
    assert_eq!(bytes, 64 << 20);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plain_http_over_http2() {
    let (echo, address, _certificate) = start();
    let stream = TokioIo::new(connect(address, &["h2"]).await);
    let (mut sender, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), stream).await.unwrap();
    tokio::spawn(connection);
    let large = "x".repeat(3 << 20);
    for (method, target, body, status, expected) in [
        ("GET", "/a?b=c&d", "", 200, "GET /a b=c&d 0"),
        ("PUT", "/a", "abc", 200, "PUT /a  3"),
        ("POST", "/a", large.as_str(), 200, "POST /a  3145728"),
        ("POST", "/a", &"x".repeat(5 << 20), 200, "POST /a  0"),
        ("HEAD", "/a", "", 200, ""),
        ("GET", "/parts", "", 200, "one,two,three"),
    ] {
        let request = http::Request::builder().method(method).uri(format!("https://server{target}"));
        let request = request.body(Full::new(Bytes::copy_from_slice(body.as_bytes()))).unwrap();
        sender.ready().await.unwrap();
        let response = sender.send_request(request).await.unwrap();
        assert_eq!(response.status(), status, "{method} {target}");
        let received = response.into_body().collect().await.unwrap().to_bytes();
        assert_eq!(String::from_utf8_lossy(&received), expected);
    }
    let seen = echo.seen.lock().unwrap();
    assert!(seen.http[0].headers.iter().any(|(name, value)| name == "host" && value == "server"));
}

/// On a streaming path, each chunk of the body is echoed before the next one is sent.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bidirectional_http_streaming() {
    let (_echo, address, _certificate) = start();
    let stream = TokioIo::new(connect(address, &["h2"]).await);
    let (mut sender, connection) =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), stream).await.unwrap();
    tokio::spawn(connection);
    let (chunks, body) = tokio::sync::mpsc::channel(1);
    let body = StreamBody::new(tokio_stream::wrappers::ReceiverStream::new(body));
    let request = http::Request::builder().method("POST").uri("https://server/stream").body(body).unwrap();
    let mut received = sender.send_request(request).await.unwrap().into_body();
    let mut next = async || received.frame().await.map(|frame| frame.unwrap().into_data().unwrap());
    assert_eq!(next().await.unwrap(), "go on,");
    for chunk in ["one", "two", "bye"] {
        chunks.send(Ok::<_, std::io::Error>(Frame::data(Bytes::from(chunk)))).await.unwrap();
        assert_eq!(next().await.unwrap(), chunk);
    }
    assert_eq!(next().await.unwrap_or_default(), "", "the end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_address_for_both_schemes() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    async fn exchange(mut stream: impl AsyncReadExt + AsyncWriteExt + Unpin) -> String {
        stream.write_all(b"GET /a HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").await.unwrap();
        let mut received = String::new();
        stream.read_to_string(&mut received).await.unwrap();
        crate::http::undated(&received)
    }
    let (_echo, address, _certificate) = start();
    let plain = exchange(TcpStream::connect(address).await.unwrap()).await;
    assert!(plain.ends_with("GET /a  0"), "{plain}");
    // A client that offers `http/1.1` or no ALPN gets HTTP/1.1. One that offers only unknown protocols is rejected.
    assert_eq!(exchange(connect(address, &["http/1.1"]).await).await, plain);
    assert_eq!(exchange(connect(address, &[]).await).await, plain);
    let settings = Settings { insecure_skip_verify: true, ..Settings::default() };
    let strange = TlsConnector::from(Connector::new(settings, &["strange"]).unwrap().config());
    let stream = TcpStream::connect(address).await.unwrap();
    assert!(strange.connect(tls::server_name("127.0.0.1").unwrap(), stream).await.is_err());
}

/// The request and the close mostly arrive under one readiness event, and no `close_notify` announces the close.
#[tokio::test]
async fn a_bare_close_right_after_a_request_is_noticed() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let (echo, address, _certificate) = start();
    for _ in 0..20 {
        let mut stream = connect(address, &[]).await;
        stream.write_all(b"GET /a HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
        stream.get_mut().0.shutdown().await.unwrap();
        let mut received = Vec::new();
        let end = tokio::time::timeout(std::time::Duration::from_secs(20), stream.read_to_end(&mut received));
        // The server may omit `close_notify` too. That is an error, after which `read_to_string` would keep nothing.
        drop(end.await.expect("the server closes the connection"));
        assert!(received.ends_with(b"GET /a  0"), "{}", received.escape_ascii());
    }
    echo.wait("no connection", |seen| seen.connections == 0);
}

#[tokio::test]
async fn an_idle_secure_connection_may_be_pinged() {
    use crate::wire::{PREFACE, frame, settings};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let (_echo, address, _certificate) = start();
    let mut stream = connect(address, &["h2"]).await;
    let pings = [frame(6, 0, 0, b"one more").repeat(20), frame(6, 0, 0, b"the last")].concat();
    stream.write_all(&[PREFACE, &settings(&[]), &pings].concat()).await.unwrap();
    let mut output = Vec::new();
    while !output.ends_with(b"the last") {
        output.push(stream.read_u8().await.expect("every ping is answered"));
    }
}

/// A Unix socket's buffer has a fixed size, so one of these responses fills it with its last byte.
#[tokio::test]
async fn a_response_that_ends_its_connection_has_its_close_notify() {
    let directory = TempDir::new().unwrap();
    let socket = directory.path().join("socket");
    let acceptor =
        Acceptor::new(tls::self_signed(directory.path(), &["127.0.0.1".into()], 1).unwrap()).unwrap();
    let echo = Echo::with(limits(), |server| {
        let options =
            ListenOptions { security: Security::Tls(Arc::new(acceptor)), ..ListenOptions::default() };
        server.listen(&Address::Unix(socket.clone()), options).unwrap();
    });
    let settings = Settings { insecure_skip_verify: true, ..Settings::default() };
    let connector = TlsConnector::from(Connector::new(settings, &[]).unwrap().config());
    let mut clients = Vec::new();
    for bytes in (150_000..300_000).step_by(10_000) {
        let stream = UnixStream::connect(&socket).await.unwrap();
        let mut stream = connector.connect(tls::server_name("127.0.0.1").unwrap(), stream).await.unwrap();
        stream.write_all(format!("GET /sized?{bytes} HTTP/1.0\r\n\r\n").as_bytes()).await.unwrap();
        clients.push((bytes, stream));
    }
    echo.wait("all requests", |seen| seen.http.len() == clients.len());
    for (bytes, mut stream) in clients {
        // Without the alert, this read ends with an error.
        assert!(stream.read_to_end(&mut Vec::new()).await.unwrap() > bytes);
    }
}
