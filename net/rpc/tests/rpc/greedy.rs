//! Misbehaving clients: frame floods, idle connections and unread responses.

use crate::{
    echo::{Echo, limits, listen, methods},
    wire::*,
};
use call::{Budget, Outbox, Purpose};
use rpc::{Event, Limits, ListenOptions, Server};
use std::{
    io::{Read, Write},
    net::TcpStream,
    time::Duration,
};

/// A bound on the tests' poll loops, so that a failure does not hang.
const TURNS_MAX: usize = 100_000;

const UNARY: &str = "/echo.Echo/Unary";
const NEVER: &str = "/echo.Echo/Never";

#[test]
fn pings_too_often_are_three_strikes() {
    let echo = Echo::start();
    let mut wire = Wire::handshake(echo.address, &[]);
    let ping = frame(PING, 0, 0, b"12345678");
    wire.write(&ping.repeat(6));
    let mut frames = Vec::new();
    while let Some(frame) = wire.frame() {
        frames.push(frame);
    }
    let acks = ["PING ack 12345678"; 4];
    assert_eq!(frames, [&acks[..], &["GOAWAY 0 ENHANCE_YOUR_CALM too_many_pings"]].concat());

    let mut wire = Wire::handshake(echo.address, &[]);
    for id in [1, 3, 5, 7] {
        wire.write(&[ping.clone(), request(id, UNARY), body(id, b"x")].concat());
        assert_eq!(wire.rest(&echo).len(), 4, "each response resets the strikes");
    }
}

/// No timer of the server runs while it waits for this test. The worker's own tests check the exact times.
#[test]
fn an_idle_client_is_pinged_and_times_out() {
    const KEEPALIVE: &str = "PING \0\0\0\0\0\0\0\0";
    let short = Duration::from_millis(80);
    let long = Duration::from_secs(3600);
    let echo = Echo::with(Limits { keepalive_interval: short, keepalive_timeout: long, ..limits() }, |_| {});
    let mut wire = Wire::handshake(echo.address, &[]);
    assert_eq!(wire.frame().unwrap(), KEEPALIVE);
    wire.write(&frame(PING, ACK, 0, &[0; 8]));
    assert_eq!(wire.frame().unwrap(), KEEPALIVE, "answered, so it goes on");

    let echo = Echo::with(Limits { keepalive_interval: short, keepalive_timeout: short, ..limits() }, |_| {});
    let mut wire = Wire::connect(echo.address);
    wire.write(&[PREFACE, &settings(&[])].concat());
    let frames: Vec<String> = std::iter::from_fn(|| wire.frame()).collect();
    assert_eq!(frames[2..], ["SETTINGS ack", KEEPALIVE]);
    echo.wait("no connection", |seen| seen.connections == 0);
}

#[test]
fn rapid_resets_end_the_connection() {
    let echo = Echo::start();
    let mut wire = Wire::handshake(echo.address, &[]);
    let mut script = Vec::new();
    for at in 0..40_000 {
        script.extend(request(2 * at + 1, NEVER));
        script.extend(frame(RST_STREAM, 0, 2 * at + 1, &8u32.to_be_bytes()));
    }
    wire.write(&script);
    let frames = wire.rest(&echo);
    assert!(
        frames[0].starts_with("GOAWAY ") && frames[0].ends_with("ENHANCE_YOUR_CALM too many resets"),
        "{frames:?}"
    );
}

#[test]
fn control_floods_end_the_connection() {
    let echo = Echo::start();
    for flood in [settings(&[]), frame(PRIORITY_FRAME, 0, 1, &[0; 5]), frame(0xaa, 0, 0, &[])] {
        let mut wire = Wire::handshake(echo.address, &[]);
        wire.write(&flood.repeat(60_000));
        let last = wire.rest(&echo).into_iter().rev().nth(1);
        assert_eq!(last.as_deref(), Some("GOAWAY 0 ENHANCE_YOUR_CALM too many control frames"));
    }
}

#[test]
fn a_peer_that_does_not_read_is_not_read_from() {
    let budget = Budget::new(usize::MAX);
    let echo = Echo::with(Limits { budget: budget.clone(), ..limits() }, |_| {});
    let mut wire = Wire::handshake(echo.address, &[(4, 0x7fff_ffff)]);
    wire.write(&window_update(0, 0x7fff_0000));
    wire.stream.set_nonblocking(true).unwrap();
    // Each 16 kB request is echoed. Once the responses back up, the server must stop reading requests.
    let call = |id: u32| [request(id, UNARY), frame(DATA, END_STREAM, id, &message(&[0; 16_000]))].concat();
    let mut sent = 0;
    let mut calls = 0;
    let mut full = 0;
    let mut pending = Vec::new();
    while full < 200 || budget.used() < limits().output_bytes_max {
        assert!(full < 30_000, "only {} bytes are accounted for", budget.used());
        if pending.is_empty() {
            pending = call(2 * calls + 1);
            calls += 1;
        }
        match wire.stream.write(&pending) {
            Ok(written) => {
                sent += written;
                full = 0;
                pending.drain(..written);
            }
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {
                full += 1;
                std::thread::sleep(Duration::from_millis(2));
            }
            Err(error) => panic!("{error}"),
        }
        assert!(sent < 256 << 20, "the server takes requests without end");
    }
    wire.stream.set_nonblocking(false).unwrap();
    let mut reader = Wire { stream: wire.stream.try_clone().unwrap(), ..Wire::connect(echo.address) };
    let responses = std::thread::spawn(move || {
        let mut ended = 0;
        while ended < calls {
            ended += u32::from(reader.frame().unwrap().contains(" end grpc-status=0"));
        }
    });
    wire.write(&pending);
    responses.join().unwrap();
    echo.wait("nothing held", |_| budget.used() == 0);
}

/// A client that does not read is evicted only once memory is short.
#[test]
fn a_stalled_client_is_evicted_when_memory_is_short() {
    let budget = Budget::new(4 << 20);
    let stall_timeout = Duration::from_millis(100);
    let echo = Echo::with(Limits { budget: budget.clone(), stall_timeout, ..limits() }, |_| {});
    let call = |id| [request(id, UNARY), frame(DATA, END_STREAM, id, &message(&[0; 16_000]))].concat();
    // With a zero window, all responses stay in the server.
    let mut stalled = Wire::handshake(echo.address, &[(4, 0)]);
    (0..10).for_each(|n| stalled.write(&call(2 * n + 1)));
    echo.wait("the responses are buffered", |_| budget.used() > 0);
    let mut healthy = Wire::handshake(echo.address, &[]);
    std::thread::sleep(4 * stall_timeout);
    assert!(budget.used() > 0, "there is room: it may take its time");

    let others = budget.charge_for(Purpose::Responses, 1 << 20);
    echo.wait("the memory is released", |_| budget.used() == others.bytes());
    healthy.write(&call(1));
    while !healthy.frame().expect("a client that reads is not evicted").contains(" end grpc-status=0") {}
}

/// With `TCP_USER_TIMEOUT`, the kernel would end this connection during the pause.
#[test]
fn a_full_socket_outlasts_the_keepalive_timeout() {
    let echo = Echo::with(Limits { keepalive_timeout: Duration::from_millis(50), ..limits() }, |_| {});
    let mut wire = Wire::handshake(echo.address, &[(4, 0x7fff_ffff)]);
    wire.write(&window_update(0, 0x7fff_0000));
    let call = |id| [request(id, UNARY), frame(DATA, END_STREAM, id, &message(&[0; 16_000]))].concat();
    (0..50).for_each(|n| wire.write(&call(2 * n + 1)));
    std::thread::sleep(Duration::from_millis(1500));
    let ends = std::iter::from_fn(|| wire.frame()).filter(|frame| frame.contains(" end grpc-status=0"));
    assert_eq!(ends.take(50).count(), 50);
}

#[test]
fn an_excess_does_not_wait_for_the_stall_timeout() {
    let budget = Budget::new(4 << 20);
    let echo =
        Echo::with(Limits { budget: budget.clone(), stall_timeout: Duration::MAX, ..limits() }, |_| {});
    let call = |id| [request(id, UNARY), frame(DATA, END_STREAM, id, &message(&[0; 16_000]))].concat();
    let mut stalled = Wire::handshake(echo.address, &[(4, 0)]);
    let mut healthy = Wire::handshake(echo.address, &[]);
    (0..10).for_each(|n| stalled.write(&call(2 * n + 1)));
    echo.wait("the responses are buffered", |_| budget.used() > 0);
    let others = budget.charge_for(Purpose::Responses, 100 << 20);
    echo.wait("the memory is released", |_| budget.used() == others.bytes());
    healthy.write(&call(1));
    while !healthy.frame().expect("a client that reads is not evicted").contains(" end grpc-status=0") {}
}

/// The server pauses when rejections fill its output buffer, and must resume as the client reads. The requests are
/// small because they refer to a long path by its HPACK index, but every rejection repeats the path in full.
#[test]
fn rejections_resume_as_the_client_reads() {
    let echo = Echo::start();
    let mut wire = Wire::handshake(echo.address, &[]);
    let path = format!("/{}/x", "x".repeat(120));
    let content_type = b"\x0f\x10\x10application/grpc";
    let first = [&b"\x83\x86\x44"[..], &[path.len() as u8], path.as_bytes(), content_type].concat();
    let again = [b"\x83\x86\xbe", &content_type[..]].concat();
    wire.write(&frame(HEADERS, END_HEADERS | END_STREAM, 1, &first));
    let calls = 50_000;
    let mut writer = Wire { stream: wire.stream.try_clone().unwrap(), input: Vec::new() };
    let requester = std::thread::spawn(move || {
        for call in 1..calls {
            writer.write(&frame(HEADERS, END_HEADERS | END_STREAM, 2 * call + 1, &again));
        }
    });
    for call in 0..calls {
        let expected = format!("HEADERS {} end 200 ", 2 * call + 1);
        let received = wire.frame().unwrap();
        assert!(received.starts_with(&expected), "{received}");
    }
    requester.join().unwrap();
}

/// The server divides its writes among all long responses, even if one client reads very fast.
#[test]
fn a_fast_reader_does_not_starve_others() {
    const LENGTH: usize = 32 << 20;
    let mut server = Server::new(methods(), Limits { worker_threads: 0, ..limits() }).unwrap();
    let address = listen(&mut server, ListenOptions::default());
    server.accept().unwrap();
    let mut clients = [(); 3].map(|()| {
        let mut client = TcpStream::connect(address).unwrap();
        // With a zero window, the response waits in its queue.
        client
            .write_all(&[PREFACE, &settings(&[(4, 0)]), &request(1, UNARY), &body(1, b"x")].concat())
            .unwrap();
        client
    });
    let mut events = Vec::new();
    let mut outbox = Outbox::new(server.workers());
    let mut answered = 0;
    for _ in 0..TURNS_MAX {
        if answered == clients.len() {
            break;
        }
        server.poll(Some(Duration::from_millis(50)), &mut events).unwrap();
        for event in events.drain(..) {
            if let Event::Call { id, .. } = event {
                outbox.reply(id, |out| out.extend_from_slice(&vec![0; LENGTH]));
                answered += 1;
            }
        }
        server.deliver(&mut outbox);
        server.flush();
    }
    for client in &mut clients {
        client.write_all(&[window_update(0, 1 << 30), window_update(1, 1 << 30)].concat()).unwrap();
        client.set_nonblocking(true).unwrap();
    }
    let mut read = [0; 3];
    let mut buffer = vec![0; 8 << 20];
    for _ in 0..TURNS_MAX {
        if read.iter().any(|length| *length > LENGTH / 2) {
            break;
        }
        server.poll(Some(Duration::ZERO), &mut events).unwrap();
        server.flush();
        for (client, read) in clients.iter_mut().zip(&mut read) {
            while let Ok(length) = client.read(&mut buffer) {
                *read += length;
            }
        }
    }
    assert!(read.iter().all(|length| *length > LENGTH / 8), "{read:?}");
}
