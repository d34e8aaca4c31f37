//! Frame-level scripts for the rules of RFC 9113 and the behaviour of grpc-go.

use crate::{
    echo::{Echo, limits},
    wire::*,
};
use rpc::Limits;
use std::time::Duration;

pub const UNARY: &str = "/echo.Echo/Unary";
pub const CHAT: &str = "/echo.Echo/Chat";
pub const NEVER: &str = "/echo.Echo/Never";

/// Sends the frames on a new connection after the handshake, and returns the server's frames as text.
fn run(echo: &Echo, input: &[u8]) -> String {
    let mut wire = Wire::handshake(echo.address, &[]);
    wire.write(input);
    wire.rest(echo).join("\n")
}

/// A server that tolerates the pings of [`Wire::rest`] while a stream is open.
pub fn without_ping_limit() -> Echo {
    Echo::with(Limits { ping_interval_min: Duration::ZERO, ..limits() }, |_| {})
}

#[track_caller]
pub fn check(scripts: Vec<(&str, Vec<u8>, &str)>) {
    let echo = Echo::start();
    for (name, input, expected) in scripts {
        let expected: Vec<&str> = expected.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
        assert_eq!(run(&echo, &input), expected.join("\n"), "{name}");
    }
    let works = run(&echo, &[request(1, UNARY), body(1, b"x")].concat());
    assert!(works.starts_with("HEADERS 1 200"), "{works}");
}

const ECHOED: &str =
    "HEADERS 1 200 application/grpc\nDATA 1 \"hi\"\nHEADERS 1 end grpc-status=0 grpc-message=";

#[test]
fn requests_in_every_shape() {
    let head = fields(UNARY, &[]);
    let padded = [&[3][..], &head, &[0; 3]].concat();
    let weighted = [&[0, 0, 0, 0, 7][..], &head].concat();
    let both = [&[2, 0, 0, 0, 0, 7][..], &head, &[0; 2]].concat();
    let data = [&[4][..], &message(b"hi"), &[0; 4]].concat();
    let (left, right) = head.split_at(20);
    let whole = message(b"hi");
    check(vec![
        ("plain", [request(1, UNARY), body(1, b"hi")].concat(), ECHOED),
        (
            "padding and priority",
            [
                frame(HEADERS, END_HEADERS | PADDED | PRIORITY, 1, &both),
                frame(DATA, END_STREAM | PADDED, 1, &data),
            ]
            .concat(),
            ECHOED,
        ),
        ("padding", [frame(HEADERS, END_HEADERS | PADDED, 1, &padded), body(1, b"hi")].concat(), ECHOED),
        ("priority", [frame(HEADERS, END_HEADERS | PRIORITY, 1, &weighted), body(1, b"hi")].concat(), ECHOED),
        (
            "continuation",
            [
                frame(HEADERS, 0, 1, left),
                frame(CONTINUATION, 0, 1, &[]),
                frame(CONTINUATION, END_HEADERS, 1, right),
                body(1, b"hi"),
            ]
            .concat(),
            ECHOED,
        ),
        (
            "a message cut over frames, an empty last one",
            [
                request(1, UNARY),
                frame(DATA, 0, 1, &whole[..2]),
                frame(DATA, 0, 1, &[]),
                frame(DATA, 0, 1, &whole[2..6]),
                frame(DATA, 0, 1, &whole[6..]),
                frame(DATA, END_STREAM, 1, &[]),
            ]
            .concat(),
            ECHOED,
        ),
        (
            "trailers end the stream",
            [
                request(1, CHAT),
                frame(DATA, 0, 1, &whole),
                frame(HEADERS, END_HEADERS | END_STREAM, 1, &block(&[("x", "y")])),
            ]
            .concat(),
            ECHOED,
        ),
        (
            "two messages in a frame",
            [request(1, CHAT), frame(DATA, END_STREAM, 1, &[message(b"a"), message(b"b")].concat())].concat(),
            "HEADERS 1 200 application/grpc\nDATA 1 \"a\"\nDATA 1 \"b\"\nHEADERS 1 end grpc-status=0 grpc-message=",
        ),
    ]);
}

#[test]
fn unusual_but_valid_requests() {
    let whole = message(b"hi");
    check(vec![
        (
            "a stream without a message",
            [request(1, CHAT), frame(DATA, END_STREAM, 1, &[])].concat(),
            "HEADERS 1 end 200 application/grpc grpc-status=0 grpc-message=",
        ),
        (
            "answered before the client has ended",
            [request(1, UNARY), frame(DATA, 0, 1, &whole)].concat(),
            &format!("{ECHOED}\nRST_STREAM 1 NO_ERROR"),
        ),
        (
            "unknown frames, settings and priorities are skipped",
            [
                settings(&[(99, 7), (1, 0), (3, 5)]),
                frame(0xfe, 0xff, 0, b"?"),
                frame(PRIORITY_FRAME, 0, 1, &[0, 0, 0, 0, 9]),
                request(1, UNARY),
                frame(0xfe, 0xff, 1, b"?"),
                body(1, b"hi"),
                frame(GOAWAY, 0, 0, &[0; 8]),
            ]
            .concat(),
            &format!("SETTINGS ack\n{ECHOED}"),
        ),
        (
            "a subtype is given back",
            [
                frame(HEADERS, END_HEADERS, 1, &fields(UNARY, &[("content-type", "application/grpc+proto")])),
                body(1, b"hi"),
            ]
            .concat(),
            "HEADERS 1 200 application/grpc+proto\nDATA 1 \"hi\"\nHEADERS 1 end grpc-status=0 grpc-message=",
        ),
        (
            "content-length that fits",
            [frame(HEADERS, END_HEADERS, 1, &fields(UNARY, &[("content-length", "7")])), body(1, b"hi")]
                .concat(),
            ECHOED,
        ),
    ]);
}

/// The service ends a call at its deadline, so it needs the call's own timeout, also if the header block is cached.
#[test]
fn each_call_reaches_the_service_with_its_own_timeout() {
    let echo = Echo::start();
    let mut wire = Wire::handshake(echo.address, &[]);
    for (stream, timeout) in [(1, "30m"), (3, "5S"), (5, "5S")] {
        wire.write(&frame(HEADERS, END_HEADERS, stream, &fields(NEVER, &[("grpc-timeout", timeout)])));
        wire.write(&body(stream, b"x"));
    }
    wire.write(&[request(7, NEVER), body(7, b"x")].concat());
    echo.wait("four calls", |seen| seen.metadata.len() == 4);
    let timeouts: Vec<_> = echo.seen.lock().unwrap().metadata.iter().map(|call| call.timeout).collect();
    assert_eq!(timeouts, [Some(30), Some(5000), Some(5000), None].map(|ms| ms.map(Duration::from_millis)));
}

#[test]
fn refused_calls() {
    let refused = |more: &[(&'static str, &'static str)]| {
        frame(HEADERS, END_HEADERS | END_STREAM, 1, &fields(UNARY, more))
    };
    let at = |path: &str| frame(HEADERS, END_HEADERS | END_STREAM, 1, &fields(path, &[]));
    check(vec![
        (
            "content type",
            refused(&[("content-type", "text/html")]),
            r#"HEADERS 1 end 415 application/grpc grpc-status=3 grpc-message=invalid gRPC request content-type "text/html""#,
        ),
        (
            "content type of another gRPC",
            refused(&[("content-type", "application/grpc-web")]),
            r#"HEADERS 1 end 415 application/grpc grpc-status=3 grpc-message=invalid gRPC request content-type "application/grpc-web""#,
        ),
        (
            "method",
            refused(&[(":method", "GET")]),
            r#"HEADERS 1 end 405 application/grpc grpc-status=13 grpc-message=Received a HEADERS frame with :method "GET" which should be POST"#,
        ),
        (
            "timeout",
            refused(&[("grpc-timeout", "1x")]),
            r#"HEADERS 1 end 400 application/grpc grpc-status=13 grpc-message=malformed grpc-timeout: transport: timeout unit is not recognized: "1x""#,
        ),
        (
            "no time left",
            refused(&[("grpc-timeout", "0n")]),
            "HEADERS 1 end 200 application/grpc grpc-status=4 grpc-message=context deadline exceeded",
        ),
        (
            "encoding",
            refused(&[("grpc-encoding", "snappy")]),
            r#"HEADERS 1 end 200 application/grpc grpc-status=12 grpc-message=grpc: Decompressor is not installed for grpc-encoding "snappy""#,
        ),
        (
            "binary metadata",
            refused(&[("x-bin", "AA=A")]),
            r#"HEADERS 1 end 400 application/grpc grpc-status=13 grpc-message=malformed binary metadata "AA=A" in header "x-bin": illegal base64 data at input byte 2"#,
        ),
        (
            "service",
            at("/a.B/C"),
            "HEADERS 1 end 200 application/grpc grpc-status=12 grpc-message=unknown service a.B",
        ),
        (
            "method of a service",
            at("/echo.Echo/C"),
            "HEADERS 1 end 200 application/grpc grpc-status=12 grpc-message=unknown method C for service echo.Echo",
        ),
        (
            "no slash in front",
            at("echo.Echo/C"),
            r#"HEADERS 1 end 200 application/grpc grpc-status=12 grpc-message=malformed method name: "echo.Echo/C""#,
        ),
        (
            "one slash",
            at("/echo"),
            r#"HEADERS 1 end 200 application/grpc grpc-status=12 grpc-message=malformed method name: "/echo""#,
        ),
    ]);
}

#[test]
fn invalid_messages() {
    let compressed = [request(1, UNARY), frame(DATA, END_STREAM, 1, &[1, 0, 0, 0, 1, 9])].concat();
    let odd = [request(1, UNARY), frame(DATA, END_STREAM, 1, &[2, 0, 0, 0, 1, 9])].concat();
    let huge = [request(1, UNARY), frame(DATA, 0, 1, &[0, 0, 32, 0, 1, 9])].concat();
    let huge_chat = [request(1, CHAT), frame(DATA, 0, 1, &[message(b"a"), vec![0, 0, 32, 0, 1, 9]].concat())];
    let gzip = frame(HEADERS, END_HEADERS, 1, &fields(UNARY, &[("grpc-encoding", "gzip")]));
    let broken = [gzip, frame(DATA, END_STREAM, 1, &[1, 0, 0, 0, 3, 1, 2, 3])].concat();
    check(vec![
        (
            "compressed without an encoding",
            compressed,
            "HEADERS 1 end 200 application/grpc grpc-status=13 grpc-message=grpc: compressed flag set with identity or empty encoding",
        ),
        (
            "payload format",
            odd,
            "HEADERS 1 end 200 application/grpc grpc-status=13 grpc-message=grpc: received unexpected payload format 2",
        ),
        (
            "nothing sent",
            [request(1, UNARY), frame(DATA, END_STREAM, 1, &[0, 0])].concat(),
            "HEADERS 1 end 200 application/grpc grpc-status=2 grpc-message=EOF",
        ),
        (
            "broken off",
            [request(1, UNARY), frame(DATA, END_STREAM, 1, &[0, 0, 0, 0, 9, 1])].concat(),
            "HEADERS 1 end 200 application/grpc grpc-status=2 grpc-message=unexpected EOF",
        ),
        (
            "broken off, in a stream",
            [request(1, CHAT), frame(DATA, END_STREAM, 1, &[0, 0, 0, 0, 9, 1])].concat(),
            "HEADERS 1 end 200 application/grpc grpc-status=13 grpc-message=unexpected EOF",
        ),
        (
            "too large",
            huge,
            "HEADERS 1 end 200 application/grpc grpc-status=8 grpc-message=grpc: received message larger than max (2097153 vs. 2097152)
             RST_STREAM 1 NO_ERROR",
        ),
        (
            "too large, in a stream",
            huge_chat.concat(),
            "HEADERS 1 end 200 application/grpc grpc-status=8 grpc-message=grpc: received message larger than max (2097153 vs. 2097152)
             RST_STREAM 1 NO_ERROR",
        ),
        (
            "no gzip at all",
            broken,
            "HEADERS 1 end 200 application/grpc grpc-status=13 grpc-message=grpc: failed to decompress the message: unexpected EOF",
        ),
    ]);
}

#[test]
fn malformed_requests_reset_the_stream() {
    let head = |fields: &[(&str, &str)]| frame(HEADERS, END_HEADERS | END_STREAM, 1, &block(fields));
    let call = |more: &[(&'static str, &'static str)]| {
        frame(HEADERS, END_HEADERS | END_STREAM, 1, &fields(UNARY, more))
    };
    let required = [(":method", "POST"), (":scheme", "http"), (":path", UNARY)];
    let twice = [&required[..], &[(":path", UNARY)]].concat();
    let late = [&[("te", "trailers")], &required[..]].concat();
    // Insert a 4,000-byte entry into the HPACK table and refer to it a hundred times. The decoded header list then
    // exceeds its size limit.
    let mut large = vec![0x40, 1, b'x', 127, 0xa1, 30];
    large.extend([b'x'; 4000]);
    large.extend([0xbe; 100]);
    check(vec![
        ("no :path", head(&required[..2]), "RST_STREAM 1 PROTOCOL"),
        (":path twice", head(&twice), "RST_STREAM 1 PROTOCOL"),
        ("pseudo-header after others", head(&late), "RST_STREAM 1 PROTOCOL"),
        ("a response's pseudo-header", call(&[(":status", "200")]), "RST_STREAM 1 PROTOCOL"),
        ("upper case", call(&[("Token", "x")]), "RST_STREAM 1 PROTOCOL"),
        ("connection header", call(&[("connection", "close")]), "RST_STREAM 1 PROTOCOL"),
        ("transfer encoding", call(&[("transfer-encoding", "chunked")]), "RST_STREAM 1 PROTOCOL"),
        ("te", call(&[("te", "gzip")]), "RST_STREAM 1 PROTOCOL"),
        ("line feed in a value", call(&[("x", "a\nb")]), "RST_STREAM 1 PROTOCOL"),
        ("content-length without a body", call(&[("content-length", "1")]), "RST_STREAM 1 PROTOCOL"),
        (
            "content-length too short",
            [frame(HEADERS, END_HEADERS, 1, &fields(UNARY, &[("content-length", "6")])), body(1, b"hi")]
                .concat(),
            "RST_STREAM 1 PROTOCOL",
        ),
        (
            "content-length too long",
            [frame(HEADERS, END_HEADERS, 1, &fields(UNARY, &[("content-length", "8")])), body(1, b"hi")]
                .concat(),
            "RST_STREAM 1 PROTOCOL",
        ),
        (
            "large header list, small block",
            frame(HEADERS, END_HEADERS | END_STREAM, 1, &large),
            "RST_STREAM 1 FRAME_SIZE",
        ),
    ]);
}

#[test]
fn invalid_frames_reset_the_stream() {
    let window = frame(WINDOW_UPDATE, 0, 1, &0x7fff_ffffu32.to_be_bytes());
    check(vec![
        (
            "data after the end",
            [request(1, NEVER), body(1, b"x"), body(1, b"x")].concat(),
            "RST_STREAM 1 STREAM_CLOSED",
        ),
        (
            "headers after the end",
            [request(1, NEVER), body(1, b"x"), request(1, NEVER)].concat(),
            "RST_STREAM 1 STREAM_CLOSED",
        ),
        ("headers in the middle", [request(1, NEVER), request(1, NEVER)].concat(), "RST_STREAM 1 PROTOCOL"),
        ("window update by 0", [request(1, NEVER), window_update(1, 0)].concat(), "RST_STREAM 1 PROTOCOL"),
        (
            "stream window overflow",
            [request(1, NEVER), window.clone(), request(3, UNARY), body(3, b"x")].concat(),
            "RST_STREAM 1 FLOW_CONTROL
             HEADERS 3 200 application/grpc
             DATA 3 \"x\"
             HEADERS 3 end grpc-status=0 grpc-message=",
        ),
        ("priority of odd length", frame(PRIORITY_FRAME, 0, 1, &[0; 4]), "RST_STREAM 1 FRAME_SIZE"),
        (
            "frames after the peer's own reset (RFC 9113, section 6.1)",
            [
                request(1, NEVER),
                frame(RST_STREAM, 0, 1, &8u32.to_be_bytes()),
                frame(DATA, 0, 1, b"late"),
                window_update(1, 5),
                frame(RST_STREAM, 0, 1, &8u32.to_be_bytes()),
            ]
            .concat(),
            "RST_STREAM 1 STREAM_CLOSED",
        ),
        (
            "trailers for a stream that we reset",
            [
                request(1, NEVER),
                window_update(1, 0),
                frame(HEADERS, END_HEADERS | END_STREAM, 1, &block(&[("x", "y")])),
            ]
            .concat(),
            "RST_STREAM 1 PROTOCOL",
        ),
    ]);
}

#[test]
fn the_first_frame_must_be_settings() {
    let echo = Echo::start();
    for first in [request(1, UNARY), frame(SETTINGS, ACK, 0, &[])] {
        let mut wire = Wire::connect(echo.address);
        wire.write(PREFACE);
        wire.write(&first);
        let frames = wire.rest(&echo);
        assert_eq!(frames[2..], ["GOAWAY 0 PROTOCOL first frame is not SETTINGS", "closed"]);
    }
}

#[test]
fn the_initial_settings_announce_the_limits() {
    for (streams_max, expected) in
        [(u32::MAX, "SETTINGS 5=16384 4=4194304 6=262144"), (7, "SETTINGS 5=16384 4=4194304 6=262144 3=7")]
    {
        let echo = Echo::with(Limits { streams_max, ..limits() }, |_| {});
        let mut wire = Wire::connect(echo.address);
        wire.write(PREFACE);
        assert_eq!(wire.frame().unwrap(), expected);
    }
}

#[test]
fn streams_above_the_limit_are_refused() {
    let echo = Echo::with(Limits { streams_max: 2, ..limits() }, |_| {});
    let calls: Vec<u8> =
        [1, 3, 5].iter().flat_map(|&id| [request(id, NEVER), body(id, b"x")].concat()).collect();
    let again = [frame(RST_STREAM, 0, 1, &8u32.to_be_bytes()), request(7, UNARY), body(7, b"x")].concat();
    assert_eq!(
        run(&echo, &[calls, again].concat()),
        "RST_STREAM 5 REFUSED_STREAM\nHEADERS 7 200 application/grpc\nDATA 7 \"x\"\nHEADERS 7 end grpc-status=0 grpc-message="
    );
    echo.wait("the cancelled call, and the one cut off, gone", |seen| seen.closed.len() == 2);
}

#[test]
fn windows_hold_replies_back() {
    let echo = without_ping_limit();
    let mut wire = Wire::handshake(echo.address, &[(4, 10)]);
    wire.write(&[request(1, UNARY), body(1, &[b'x'; 30])].concat());
    assert_eq!(wire.rest(&echo), ["HEADERS 1 200 application/grpc", "DATA 1 10 bytes"]);
    wire.write(&window_update(1, 5));
    assert_eq!(wire.rest(&echo), ["DATA 1 5 bytes"]);
    wire.write(&settings(&[(4, 0)]));
    assert_eq!(wire.rest(&echo), ["SETTINGS ack"], "the window is -10 now");
    wire.write(&window_update(1, 10));
    assert_eq!(wire.rest(&echo), [""; 0]);
    wire.write(&settings(&[(4, 8)]));
    assert_eq!(wire.rest(&echo), ["SETTINGS ack", "DATA 1 8 bytes"]);
    wire.write(&window_update(1, 100));
    assert_eq!(wire.rest(&echo), ["DATA 1 12 bytes", "HEADERS 1 end grpc-status=0 grpc-message="]);
    wire.write(&settings(&[(4, 0)]));
    wire.write(&[request(3, UNARY), body(3, b"y")].concat());
    assert_eq!(wire.rest(&echo), ["SETTINGS ack", "HEADERS 3 200 application/grpc"]);
    wire.write(&frame(RST_STREAM, 0, 3, &8u32.to_be_bytes()));
    wire.write(&[request(5, UNARY), body(5, b"y"), window_update(5, 6)].concat());
    assert_eq!(
        wire.rest(&echo),
        ["HEADERS 5 200 application/grpc", "DATA 5 \"y\"", "HEADERS 5 end grpc-status=0 grpc-message="],
        "a stream that was reset while it waited is forgotten"
    );
}

#[test]
fn streams_take_turns_at_the_connection_window() {
    let echo = without_ping_limit();
    let mut wire = Wire::handshake(echo.address, &[(4, 1 << 20)]);
    // These five responses, with their 5-byte prefixes, use up the connection's whole window of 65,535 bytes.
    for (id, length) in [(1, 16_000), (3, 16_000), (5, 16_000), (7, 16_000), (9, 1510)] {
        wire.write(&[request(id, UNARY), body(id, &vec![0; length])].concat());
    }
    wire.rest(&echo);
    let large = message(&vec![0; 60_000]);
    for id in [11, 13] {
        wire.write(&request(id, UNARY));
        large.chunks(16_384).for_each(|chunk| wire.write(&frame(DATA, 0, id, chunk)));
        wire.write(&frame(DATA, END_STREAM, id, &[]));
    }
    assert_eq!(wire.rest(&echo), ["HEADERS 11 200 application/grpc", "HEADERS 13 200 application/grpc"]);
    wire.write(&window_update(0, 40_000));
    assert_eq!(wire.rest(&echo), ["DATA 11 16384 bytes", "DATA 13 16384 bytes", "DATA 11 7232 bytes"]);
    wire.write(&window_update(0, 40_000));
    assert_eq!(wire.rest(&echo), ["DATA 13 16384 bytes", "DATA 11 16384 bytes", "DATA 13 7232 bytes"]);
}

#[test]
fn larger_frames_are_used_where_the_peer_takes_them() {
    let echo = Echo::start();
    let mut wire = Wire::handshake(echo.address, &[(5, 50_000), (4, 1 << 20)]);
    wire.write(&request(1, UNARY));
    message(&[0; 40_000]).chunks(16_384).for_each(|chunk| wire.write(&frame(DATA, 0, 1, chunk)));
    wire.write(&frame(DATA, END_STREAM, 1, &[]));
    assert!(wire.rest(&echo).contains(&"DATA 1 40005 bytes".to_owned()));
}

#[test]
fn our_windows_are_refilled_and_enforced() {
    let echo = Echo::start();
    let mut wire = Wire::handshake(echo.address, &[]);
    wire.write(&request(1, "/echo.Echo/Count"));
    let mut updates = Vec::new();
    // 600 frames of 16,384 bytes, each with one message: 9.8 MB in total.
    for _ in 0..600 {
        wire.write(&frame(DATA, 0, 1, &message(&[0; 16_379])));
    }
    updates.extend(wire.rest(&echo));
    let stream: u32 = updates
        .iter()
        .filter_map(|update| update.strip_prefix("WINDOW_UPDATE 1 +"))
        .map(|n| n.parse::<u32>().unwrap())
        .sum();
    let connection: u32 = updates
        .iter()
        .filter_map(|update| update.strip_prefix("WINDOW_UPDATE 0 +"))
        .map(|n| n.parse::<u32>().unwrap())
        .sum();
    assert!(stream > 600 * 16_384 - (2 << 20), "{stream}");
    assert!(connection > 600 * 16_384 - (8 << 20), "{connection}");
    assert_eq!(updates.len(), 5, "not more often than needed: {updates:?}");
}

#[test]
fn closed_streams_empty_paths_and_streams_that_depend_on_themselves() {
    let echo = Echo::start();
    let itself = [0, 0, 0, 1, 7];
    for (input, expected) in [
        ([request(1, NEVER), frame(3, 0, 1, &[0, 0, 0, 8]), body(1, b"x")].concat(), "RST"),
        (request(1, ""), "RST"),
        (frame(2, 0, 1, &itself), "RST"),
        (frame(HEADERS, END_HEADERS | PRIORITY, 1, &[&itself[..], &fields(UNARY, &[])].concat()), "GOAWAY"),
    ] {
        let received = run(&echo, &input);
        assert!(received.starts_with(expected), "{input:?}: {received}");
    }
}
