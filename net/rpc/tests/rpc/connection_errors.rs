//! Invalid frames that make the server send GOAWAY and close the connection (RFC 9113, section 5.4.1).

use crate::{
    frames::{self, NEVER, UNARY},
    wire::*,
};

#[track_caller]
fn check(scripts: &[(&str, Vec<u8>, String)]) {
    frames::check(
        scripts.iter().map(|(name, input, expected)| (*name, input.clone(), expected.as_str())).collect(),
    );
}

fn ended(last: u32, code: &str, reason: &str) -> String {
    format!("GOAWAY {last} {code} {reason}\nclosed")
}

fn protocol(reason: &str) -> String {
    ended(0, "PROTOCOL", reason)
}

fn size(reason: &str) -> String {
    ended(0, "FRAME_SIZE", reason)
}

#[test]
fn invalid_headers_and_data_close_the_connection() {
    let long = vec![b'x'; 16_000];
    let mut flood = frame(HEADERS, 0, 1, &fields(UNARY, &[]));
    (0..40).for_each(|_| flood.extend(frame(CONTINUATION, 0, 1, &long)));
    let mut drip = frame(HEADERS, 0, 1, &fields(UNARY, &[]));
    (0..100).for_each(|_| drip.extend(frame(CONTINUATION, 0, 1, &[])));
    check(&[
        (
            "a frame too long",
            frame(DATA, 0, 1, &[0; 16_385]),
            size("frame larger than SETTINGS_MAX_FRAME_SIZE"),
        ),
        (
            "stream 0",
            frame(HEADERS, END_HEADERS, 0, &[]),
            protocol("HEADERS on a stream that is no client's"),
        ),
        ("even stream", request(2, UNARY), protocol("HEADERS on a stream that is no client's")),
        (
            "an old stream",
            [request(5, NEVER), request(3, NEVER)].concat(),
            ended(5, "STREAM_CLOSED", "HEADERS on a closed stream"),
        ),
        ("data on an idle stream", body(1, b"x"), protocol("DATA on an idle stream")),
        ("data on stream 0", body(0, b"x"), protocol("DATA on an idle stream")),
        (
            "padding longer than data",
            [request(1, UNARY), frame(DATA, PADDED, 1, &[5, 0, 0, 0, 0])].concat(),
            ended(1, "PROTOCOL", "padding longer than the frame"),
        ),
        (
            "padding longer than headers",
            frame(HEADERS, END_HEADERS | PADDED, 1, &[9, 0]),
            protocol("padding longer than the frame"),
        ),
        (
            "header block interrupted",
            [frame(HEADERS, 0, 1, &[]), frame(PING, 0, 0, &[0; 8])].concat(),
            protocol("header block interrupted"),
        ),
        (
            "continuation of another stream",
            [frame(HEADERS, 0, 1, &[]), frame(CONTINUATION, END_HEADERS, 3, &[])].concat(),
            protocol("CONTINUATION out of place"),
        ),
        ("continuation of nothing", frame(CONTINUATION, 0, 1, &[]), protocol("CONTINUATION out of place")),
        ("continuation flood", flood, ended(0, "ENHANCE_YOUR_CALM", "header block too large")),
        ("continuation drip", drip, ended(0, "ENHANCE_YOUR_CALM", "header block too large")),
        (
            "corrupt header block",
            frame(HEADERS, END_HEADERS, 1, &[0xff, 0xff, 0xff]),
            ended(0, "COMPRESSION", "header block does not decode"),
        ),
        ("push", frame(PUSH_PROMISE, END_HEADERS, 1, &[]), protocol("PUSH_PROMISE from a client")),
    ]);
}

#[test]
fn invalid_control_frames_close_the_connection() {
    check(&[
        ("settings on a stream", frame(SETTINGS, 0, 1, &[]), protocol("SETTINGS on a stream")),
        (
            "settings of odd length",
            frame(SETTINGS, 0, 0, &[0; 5]),
            size("SETTINGS of a length no multiple of 6"),
        ),
        (
            "settings acknowledgement with more",
            frame(SETTINGS, ACK, 0, &[0; 6]),
            size("SETTINGS acknowledgement with a payload"),
        ),
        ("push setting", settings(&[(2, 2)]), protocol("ENABLE_PUSH above 1")),
        (
            "window setting",
            settings(&[(4, 1 << 31)]),
            ended(0, "FLOW_CONTROL", "INITIAL_WINDOW_SIZE above 2^31-1"),
        ),
        ("small frame setting", settings(&[(5, 16_383)]), protocol("MAX_FRAME_SIZE out of range")),
        ("large frame setting", settings(&[(5, 1 << 24)]), protocol("MAX_FRAME_SIZE out of range")),
        ("ping on a stream", frame(PING, 0, 1, &[0; 8]), protocol("PING on a stream")),
        ("ping of odd length", frame(PING, 0, 0, &[0; 7]), size("PING of another length than 8")),
        ("goaway on a stream", frame(GOAWAY, 0, 1, &[0; 8]), protocol("GOAWAY on a stream")),
        ("goaway of odd length", frame(GOAWAY, 0, 0, &[0; 7]), size("short GOAWAY")),
        ("window update on an idle stream", window_update(1, 1), protocol("WINDOW_UPDATE on an idle stream")),
        ("window update by 0", window_update(0, 0), protocol("WINDOW_UPDATE by 0")),
        (
            "window update of odd length",
            frame(WINDOW_UPDATE, 0, 0, &[0; 3]),
            size("WINDOW_UPDATE of another length than 4"),
        ),
        (
            "connection window overflow",
            window_update(0, 0x7fff_ffff),
            ended(0, "FLOW_CONTROL", "connection window above 2^31-1"),
        ),
        (
            "reset of an idle stream",
            frame(RST_STREAM, 0, 1, &[0; 4]),
            protocol("RST_STREAM on an idle stream"),
        ),
        (
            "reset of odd length",
            [request(1, NEVER), frame(RST_STREAM, 0, 1, &[0; 3])].concat(),
            ended(1, "FRAME_SIZE", "RST_STREAM of another length than 4"),
        ),
        (
            "priority of no stream",
            frame(PRIORITY_FRAME, 0, 0, &[0; 5]),
            protocol("PRIORITY without a stream"),
        ),
    ]);
}
