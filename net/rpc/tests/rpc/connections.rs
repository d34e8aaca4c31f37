//! How connections begin and end, frame by frame.

use crate::{
    echo::{Echo, limits},
    frames::{CHAT, NEVER, UNARY, without_ping_limit},
    wire::{ACK, DATA, END_STREAM, PING, PREFACE, Wire, body, frame, message, request, settings},
};
use rpc::Limits;

#[test]
fn a_lost_connection_loses_its_calls() {
    let echo = Echo::start();
    let mut wire = Wire::handshake(echo.address, &[]);
    wire.write(&[request(1, NEVER), body(1, b"x"), request(3, CHAT), request(5, NEVER)].concat());
    wire.rest(&echo);
    drop(wire);
    echo.wait("two calls gone; the third never was one", |seen| {
        seen.closed.len() == 2 && seen.connections == 0
    });
}

#[test]
fn draining_sends_two_goaways() {
    let echo = without_ping_limit();
    let mut wire = Wire::handshake(echo.address, &[]);
    wire.write(&request(1, CHAT));
    wire.rest(&echo);
    echo.drain();
    assert_eq!(wire.frame().unwrap(), "GOAWAY 2147483647 NO_ERROR graceful_stop");
    assert_eq!(wire.frame().unwrap(), "PING draining");
    wire.write(&[request(3, UNARY), body(3, b"x")].concat());
    assert_eq!(wire.rest(&echo).len(), 3, "opened before the client saw the GOAWAY");
    wire.write(&frame(PING, ACK, 0, b"draining"));
    assert_eq!(wire.frame().unwrap(), "GOAWAY 3 NO_ERROR graceful_stop");
    wire.write(&[request(5, UNARY), body(5, b"x")].concat());
    assert_eq!(wire.rest(&echo), [""; 0], "opened after");
    wire.write(&frame(DATA, END_STREAM, 1, &message(b"bye")));
    assert_eq!(
        wire.rest(&echo),
        [
            "HEADERS 1 200 application/grpc",
            "DATA 1 \"bye\"",
            "HEADERS 1 end grpc-status=0 grpc-message=",
            "closed"
        ]
    );
}

#[test]
fn draining_waits_a_moment_for_a_client_that_has_not_seen_the_goaway() {
    let echo = without_ping_limit();
    let mut wire = Wire::handshake(echo.address, &[]);
    wire.rest(&echo);
    let begun = std::time::Instant::now();
    echo.drain();
    echo.wait("drained", |seen| seen.drained);
    // A slow machine only lengthens the wait.
    assert!(begun.elapsed().as_millis() >= 500);
}

#[test]
fn connections_above_the_limit_wait() {
    let echo = Echo::with(Limits { connections_max: 1, ..limits() }, |_| {});
    let first = Wire::handshake(echo.address, &[]);
    let mut second = Wire::connect(echo.address);
    second.write(PREFACE);
    second.write(&settings(&[]));
    second.stream.set_nonblocking(true).unwrap();
    echo.turn();
    let nothing = std::io::Read::read(&mut second.stream, &mut [0]);
    assert_eq!(nothing.unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
    assert_eq!(echo.seen.lock().unwrap().connections, 1);
    second.stream.set_nonblocking(false).unwrap();
    drop(first);
    assert!(second.frame().unwrap().starts_with("SETTINGS"));
}

#[test]
fn a_host_with_too_many_connections_loses_only_its_new_ones() {
    let shares = call::Shares { connections: 58 << 10, ..*limits().budget.shares() };
    let budget = call::Budget::with_shares(usize::MAX, shares);
    let echo = Echo::with(Limits { budget, ..limits() }, |_| {});
    let mut open = Vec::from_iter((0..6).map(|_| Wire::handshake(echo.address, &[])));
    assert_eq!(std::io::Read::read(&mut Wire::connect(echo.address).stream, &mut [0]).unwrap(), 0);

    open.pop();
    echo.wait("a closed connection", |seen| seen.connections == 5);
    Wire::handshake(echo.address, &[]);
}
