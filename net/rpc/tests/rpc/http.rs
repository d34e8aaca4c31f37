//! HTTP/1.1 on the same port: raw requests, whole responses.

use crate::{
    echo::{Echo, limits, listen, methods},
    wire::{PREFACE, Wire, settings},
};
use call::{Budget, Event, HttpResponse, Outbox};
use rpc::{Address, Limits, ListenOptions, Protocols, Server};
use std::{
    io::{Read, Write},
    net::{Shutdown, TcpStream},
    time::Duration,
};

fn connect(echo: &Echo) -> TcpStream {
    TcpStream::connect(echo.address).unwrap()
}

/// Writes a request and reads until the server closes.
fn exchange(mut stream: impl Read + Write, request: &[u8]) -> String {
    stream.write_all(request).unwrap();
    let mut received = Vec::new();
    stream.read_to_end(&mut received).unwrap();
    undated(&String::from_utf8(received).unwrap())
}

pub fn undated(received: &str) -> String {
    received.split_inclusive('\n').filter(|line| !line.starts_with("Date: ")).collect()
}

#[test]
fn a_stream_is_answered_while_its_body_is_coming() {
    let echo = Echo::start();
    for (last, end, closed) in [("0\r\n\r\n", "\r\n0\r\n\r\n", 0), ("no chunk\r\n", "\r\n", 1)] {
        let mut stream = connect(&echo);
        let mut write_and_expect = |input: &str, output: &str| {
            stream.write_all(input.as_bytes()).unwrap();
            let mut text = String::new();
            let mut byte = [0];
            while !text.ends_with(output) {
                stream.read_exact(&mut byte).unwrap();
                text.push(byte[0].into());
            }
        };
        write_and_expect(
            "POST /stream HTTP/1.1\r\nHost: x\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n",
            " GMT\r\n",
        );
        write_and_expect("3\r\none\r\n", "one");
        write_and_expect("3\r\ntwo\r\n", "two");
        assert_eq!(exchange(stream, last.as_bytes()), end);
        echo.wait("its end", |seen| seen.closed.len() == closed && seen.connections == 0);
    }
}

fn ok(text: &str, close: bool) -> String {
    let close = if close { "Connection: close\r\n" } else { "" };
    let length = text.len();
    format!("HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\n{close}Content-Length: {length}\r\n\r\n{text}")
}

#[test]
fn requests_and_responses() {
    let echo = Echo::start();
    let long_head = format!("GET / HTTP/1.1\r\nHost: x\r\nX: {}\r\n\r\n", "x".repeat(70_000));
    let many_headers = format!("GET / HTTP/1.1\r\nHost: x\r\n{}\r\n", "X: y\r\n".repeat(101));
    let plain = |status: &str| {
        format!(
            "HTTP/1.1 {status}\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{status}\n",
            status.len() + 1
        )
    };
    for (request, expected) in [
        ("GET /a?b=c&d HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n", ok("GET /a b=c&d 0", true)),
        ("PUT /a HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 3\r\n\r\nabc", ok("PUT /a  3", true)),
        (
            "POST /a HTTP/1.1\r\nHost: x\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n1;x\r\nc\r\n0\r\n\r\n",
            ok("POST /a  3", true),
        ),
        (
            "HEAD /a HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
            "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nConnection: close\r\nContent-Length: 10\r\n\r\n".into(),
        ),
        ("GET /a HTTP/1.0\r\n\r\n", ok("GET /a  0", true).replace("1.1", "1.0")),
        (
            "GET /a HTTP/1.1\r\nHost: x\r\n\r\nGET /b HTTP/1.1\r\nHost: x\r\n\r\nGET /c HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\nGET /d HTTP/1.1\r\nHost: x\r\n\r\n",
            [ok("GET /a  0", false), ok("GET /b  0", false), ok("GET /c  0", true)].concat(),
        ),
        (
            "GET /parts HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
            "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n4\r\none,\r\n4\r\ntwo,\r\n5\r\nthree\r\n0\r\n\r\n".into(),
        ),
        (
            "GET /parts HTTP/1.0\r\nConnection: keep-alive\r\n\r\n",
            "HTTP/1.0 200 OK\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\none,two,three".into(),
        ),
        (
            "POST /a HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: 0\r\nConnection: close\r\n\r\n",
            ok("POST /a  0", true),
        ),
        ("GET /a HTTP/1.1\r\n\r\n", plain("400 Bad Request")),
        ("GET /a HTTP/1.1\r\nHost: x\r\nhost: y\r\n\r\n", plain("400 Bad Request")),
        ("GET\r\n\r\n", plain("400 Bad Request")),
        ("\x16\x03\x01\x02", plain("400 Bad Request")),
        ("GET / HTTP/1.1\r\nHost: x\r\nContent-Length: x\r\n\r\n", plain("400 Bad Request")),
        ("GET / HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n", plain("400 Bad Request")),
        (
            "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n",
            plain("400 Bad Request"),
        ),
        ("POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: gzip\r\n\r\n", plain("501 Not Implemented")),
        ("POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nx\r\n", plain("400 Bad Request")),
        (&long_head, plain("431 Request Header Fields Too Large")),
        (&many_headers, plain("431 Request Header Fields Too Large")),
    ] {
        let name = &request[..request.len().min(200)];
        assert_eq!(exchange(connect(&echo), request.as_bytes()), expected, "{name:?}");
    }
}

#[test]
fn a_request_may_come_byte_by_byte() {
    let echo = Echo::start();
    let mut stream = connect(&echo);
    stream.set_nodelay(true).unwrap();
    for byte in
        b"POST /a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\nConnection: close\r\n\r\n2\r\nab\r\n0\r\n\r\n"
    {
        stream.write_all(&[*byte]).unwrap();
        echo.turn();
    }
    assert_eq!(exchange(stream, b""), ok("POST /a  2", true));
    let seen = echo.seen.lock().unwrap();
    assert_eq!(seen.http[0].headers[1], ("Transfer-Encoding".to_owned(), "chunked".into()));
}

#[test]
fn expect_100_continue() {
    let echo = Echo::start();
    let mut stream = connect(&echo);
    stream
        .write_all(
            b"PUT /a HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: 2\r\nConnection: close\r\n\r\n",
        )
        .unwrap();
    let mut interim = [0; 25];
    stream.read_exact(&mut interim).unwrap();
    assert_eq!(&interim, b"HTTP/1.1 100 Continue\r\n\r\n");
    assert_eq!(exchange(stream, b"ab"), ok("PUT /a  2", true));
}

/// An incomplete body is charged to the memory budget, and its request is rejected once the budget is exhausted.
#[test]
fn an_incomplete_body_is_charged_to_the_budget() {
    let budget = Budget::new(4 << 20);
    let echo = Echo::with(Limits { budget: budget.clone(), ..limits() }, |_| {});
    let mut stream = connect(&echo);
    stream.write_all(b"PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: 2000000\r\n\r\n").unwrap();
    stream.write_all(&[b'~'; 1 << 20]).unwrap();
    echo.wait("the body held", |_| budget.used() == 1 << 20);
    let others = budget.charge(3 << 20);
    let refused = exchange(stream, b"~");
    assert!(refused.starts_with("HTTP/1.1 503 Service Unavailable\r\n"), "{refused}");
    echo.wait("the memory is released", |_| budget.used() == others.bytes());
    assert_eq!(
        exchange(connect(&echo), b"GET /a HTTP/1.0\r\n\r\n"),
        ok("GET /a  0", true).replace("1.1", "1.0"),
        "small ones go on"
    );
}

#[test]
fn a_half_closed_client_is_answered() {
    let echo = Echo::start();
    let mut stream = connect(&echo);
    stream.write_all(b"GET /a HTTP/1.1\r\nHost: x\r\n\r\n").unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    let received = exchange(stream, b"");
    assert!(received.ends_with("GET /a  0"), "{received}");
    echo.wait("no connection", |seen| seen.connections == 0);
}

#[test]
fn a_disconnect_during_a_response_is_reported() {
    let echo = Echo::start();
    let [mut half_closing, resetting] = [(); 2].map(|()| {
        let mut stream = connect(&echo);
        stream.write_all(b"GET /endless HTTP/1.1\r\nHost: x\r\n\r\n").unwrap();
        stream.read_exact(&mut [0]).unwrap();
        stream
    });

    // The handler ends its response when it learns of the half-close.
    half_closing.shutdown(Shutdown::Write).unwrap();
    let mut rest = String::new();
    half_closing.read_to_string(&mut rest).unwrap();
    assert!(rest.ends_with("it begins\r\n0\r\n\r\n"));

    // With unread bytes, closing resets the connection.
    drop((half_closing, resetting));
    echo.wait("the exchanges gone", |seen| seen.closed.len() == 1 && seen.connections == 0);
}

#[test]
fn listeners_may_speak_one_protocol_alone() {
    let mut addresses = Vec::new();
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("socket");
    let echo = Echo::with(limits(), |server| {
        for protocols in [Protocols::Grpc, Protocols::Http] {
            let options = ListenOptions { protocols, ..ListenOptions::default() };
            addresses.push(listen(server, options));
        }
        // A stale socket file is replaced.
        drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
        server.listen(&Address::Unix(path.clone()), ListenOptions::default()).unwrap();
    });
    let get = b"GET /a HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
    assert_eq!(exchange(TcpStream::connect(addresses[0]).unwrap(), get), "", "gRPC alone");
    assert_eq!(exchange(TcpStream::connect(addresses[1]).unwrap(), get), ok("GET /a  0", true));
    let refused = exchange(TcpStream::connect(addresses[1]).unwrap(), PREFACE);
    assert!(refused.starts_with("HTTP/1.1 400 "), "HTTP alone: {refused}");
    drop(Wire::handshake(addresses[0], &[]));
    let unix = std::os::unix::net::UnixStream::connect(&path).unwrap();
    assert_eq!(exchange(unix, get), ok("GET /a  0", true));
    let mut unix = std::os::unix::net::UnixStream::connect(&path).unwrap();
    unix.write_all(&[PREFACE, &settings(&[])].concat()).unwrap();
    let mut header = [0; 9];
    unix.read_exact(&mut header).unwrap();
    assert_eq!(header[3], 4, "SETTINGS");
    drop(echo);
    assert!(!path.exists(), "the socket file goes with the server");
}

/// Polls until a request arrives, responds to it, and returns its listener's tag.
fn respond_to_next(server: &mut Server) -> Option<u8> {
    let mut events = Vec::new();
    for _ in 0..100 {
        server.poll(Some(Duration::from_millis(50)), &mut events).unwrap();
        if let Some(Event::Http { id, origin, .. }) = events.pop() {
            let mut outbox = Outbox::new(server.workers());
            outbox.http(id, HttpResponse { status: 200, headers: Vec::new(), body: "".into() });
            server.deliver(&mut outbox);
            server.flush();
            return Some(origin.listener_tag);
        }
    }
    None
}

#[test]
fn a_listener_may_accept_before_the_others_and_is_told_apart() {
    let mut server = Server::new(methods(), limits()).unwrap();
    let patient = listen(&mut server, ListenOptions::default());
    let early = listen(
        &mut server,
        ListenOptions { accept_early: true, listener_tag: 7, ..ListenOptions::default() },
    );
    let get = b"GET /a HTTP/1.1\r\nHost: x\r\n\r\n";
    let [mut first, mut second] = [patient, early].map(|address| {
        let mut stream = TcpStream::connect(address).unwrap();
        stream.write_all(get).unwrap();
        stream
    });
    assert_eq!(respond_to_next(&mut server), Some(7));
    let mut start = [0; 15];
    second.read_exact(&mut start).unwrap();
    assert_eq!(&start, b"HTTP/1.1 200 OK");
    assert_eq!(server.connections(), 1, "the other one waits in the kernel");
    server.accept().unwrap();
    assert_eq!(respond_to_next(&mut server), Some(0));
    first.read_exact(&mut start).unwrap();
    second.write_all(get).unwrap();
    assert_eq!(respond_to_next(&mut server), Some(7), "accept leaves it as it was");
}

#[test]
fn a_response_can_exceed_the_socket_buffer() {
    let echo = Echo::with(Limits { output_bytes_max: 1 << 16, ..limits() }, |_| {});
    let mut stream = connect(&echo);
    stream
        .write_all(
            b"GET /large HTTP/1.1\r\nHost: x\r\n\r\nGET /a HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
        )
        .unwrap();
    // Let the socket buffer fill up before reading.
    echo.turn();
    let received = exchange(stream, b"");
    assert_eq!(received.matches('~').count(), 32 << 20);
    assert!(received.ends_with(&ok("GET /a  0", true)));
}

#[test]
fn sent_bytes_of_a_streaming_response_are_reported() {
    let echo = Echo::start();
    let mut stream = connect(&echo);
    stream.write_all(b"GET /flood HTTP/1.1\r\nHost: x\r\n\r\n").unwrap();
    echo.wait("some bytes are sent", |seen| seen.sent_bytes > 0);
    assert!(echo.seen.lock().unwrap().sent_bytes < 32 << 20, "the client has read nothing");
    let mut rest = 32 << 20;
    let mut buffer = vec![0; 1 << 20];
    while rest > 0 {
        let length = stream.read(&mut buffer).unwrap();
        rest -= buffer[..length].iter().filter(|byte| **byte == b'~').count();
    }
    // A remainder below `SENT_REPORT_BYTES` is not reported.
    echo.wait("all bytes are sent", |seen| seen.sent_bytes > (32 << 20) - call::SENT_REPORT_BYTES);
}

#[test]
fn a_connection_can_be_upgraded() {
    let echo = Echo::start();
    let received = exchange(connect(&echo), b"GET /upgrade HTTP/1.1\r\nHost: x\r\n\r\n\x00early\r\n\r\nbye");
    let head = "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\n\r\n";
    assert_eq!(received, format!("{head}\0early\r\n\r\nbye"));
    let mut stream = connect(&echo);
    stream.write_all(b"GET /upgrade HTTP/1.1\r\nHost: x\r\n\r\n").unwrap();
    stream.read_exact(&mut vec![0; head.len()]).unwrap();
    drop(stream);
    echo.wait("the exchange gone", |seen| seen.closed.len() == 1 && seen.connections == 0);
    // If a client disconnects before the response, the server emits either `Event::Closed` or the end of the request
    // body. Either way, the connection must not leak.
    let mut hasty = connect(&echo);
    hasty.write_all(b"GET /upgrade HTTP/1.1\r\nHost: x\r\n\r\n").unwrap();
    drop(hasty);
    echo.wait("nobody left", |seen| seen.http.len() == 3 && seen.connections == 0);
}

#[test]
fn a_drained_server_answers_and_closes() {
    let echo = Echo::start();
    let mut idle = connect(&echo);
    idle.write_all(b"GET /a HTTP/1.1\r\nHost: x\r\n\r\n").unwrap();
    let mut received =
        vec![0; ok("GET /a  0", false).len() + "Date: Thu, 01 Jan 1970 00:00:00 GMT\r\n".len()];
    idle.read_exact(&mut received).unwrap();
    let silent = connect(&echo);
    let mut requester = connect(&echo);
    requester
        .write_all(b"POST /b HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n")
        .unwrap();
    requester.read_exact(&mut [0; 25]).unwrap();
    echo.wait("three connections", |seen| seen.connections == 3);
    echo.drain();
    assert_eq!(exchange(idle, b""), "");
    assert_eq!(exchange(silent, b""), "");
    assert_eq!(exchange(requester, b"ab"), ok("POST /b  2", true));
    echo.wait("no connection", |seen| seen.connections == 0 && seen.drained);
    assert!(TcpStream::connect(echo.address).is_err(), "nobody listens any more");
}
