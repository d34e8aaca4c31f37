//! Abuse of the TLS record layer by a client with a valid certificate.

use super::{
    context,
    handshakes::{hello, in_parallel},
};
use crate::{
    http2::{self, Connection, END_STREAM},
    identity::VERSIONS,
    record::{ALERT, DATA, HANDSHAKE, RecordWriter, open},
    target::Target,
};
use rustls::ClientConnection;
use std::{io::Write, sync::Mutex, thread, time::Duration};
use tls::Versions;

/// How many times a forbidden record is repeated.
const RECORDS: usize = 10_000;
const HELLO_REQUEST: [u8; 4] = [0; 4];
/// The header of a Certificate message that declares a length of 16 MB.
const HUGE_CERTIFICATE_HEADER: [u8; 4] = [11, 0xff, 0xff, 0xff];
/// A `no_renegotiation` alert at the warning level.
const NO_RENEGOTIATION: [u8; 2] = [1, 100];
const RECORD_BYTES_MAX: usize = 1 << 14;
const KEY_UPDATES: usize = 1000;

const TINY_CONNECTIONS: usize = 16;
/// Calls per connection in [`tiny`]. Each request nearly fills the initial flow-control window.
const TINY_CALLS: usize = 3;
const TINY_KEY_BYTES: usize = 60_000;

/// The percentage of a member's file descriptors that idle connections take. The rest is left for its own files, for
/// non-members on the peer port, and for well-behaved clients.
const IDLE_PERCENT: usize = 80;
const IDLE_FOR: Duration = Duration::from_secs(2);
/// The most resident memory that a member may use per idle connection.
const IDLE_BYTES_MAX: u64 = 64 << 10;

/// Sends records that TLS forbids or tolerates only in small numbers. Each case must close the connection.
pub fn forbidden(target: &Target, leader: usize) -> Result<(), String> {
    let hello = hello()?;
    // Strip the record header, leaving the handshake message.
    let hello = &hello[5..];
    let many = |writer: &mut RecordWriter, kind, content: &[u8]| -> Vec<u8> {
        (0..RECORDS).flat_map(|_| writer.seal(kind, content)).collect()
    };
    for versions in VERSIONS {
        let connector = target.identity().connector(versions)?;
        for address in [target.client(leader), target.secure_peer(leader)] {
            let closes_after = |what: &str, generate: &dyn Fn(&mut RecordWriter) -> Vec<u8>| {
                let mut writer =
                    RecordWriter::connect(address, &connector).map_err(context("a handshake"))?;
                let bytes = generate(&mut writer);
                writer
                    .closes_after(&bytes)
                    .then_some(())
                    .ok_or_else(|| format!("{address} kept the connection open after {what}"))
            };
            closes_after("another handshake", &|writer| many(writer, HANDSHAKE, hello))?;
            closes_after("HelloRequest messages", &|writer| many(writer, HANDSHAKE, &HELLO_REQUEST))?;
            closes_after("empty records", &|writer| many(writer, DATA, &[]))?;
            closes_after("warnings", &|writer| many(writer, ALERT, &NO_RENEGOTIATION))?;
            closes_after("an endless message", &|writer| {
                let first = writer.seal(HANDSHAKE, &HUGE_CERTIFICATE_HEADER);
                [first, (0..100).flat_map(|_| writer.seal(HANDSHAKE, &[0; RECORD_BYTES_MAX])).collect()]
                    .concat()
            })?;
            closes_after("a long record", &|writer| writer.seal(DATA, &[0; RECORD_BYTES_MAX + 1]))?;
            closes_after("a record twice", &|writer| writer.seal(DATA, b"P").repeat(2))?;
        }
    }
    Ok(())
}

/// Sends many TLS 1.3 KeyUpdate messages with no data in between.
pub fn key_updates(target: &Target, leader: usize) -> Result<(), String> {
    let connector = target.identity().connector(VERSIONS[1])?;
    for address in [target.client(leader), target.secure_peer(leader)] {
        let name = tls::server_name("127.0.0.1")?;
        let mut session = ClientConnection::new(connector.config(), name).map_err(context("a session"))?;
        let mut socket = open(address).map_err(context("connect"))?;
        session.complete_io(&mut socket).map_err(context("a handshake"))?;
        for _ in 0..KEY_UPDATES {
            session.refresh_traffic_keys().map_err(context("new keys"))?;
            // The server may close the connection.
            if session.write_tls(&mut socket).is_err() {
                break;
            }
        }
    }
    Ok(())
}

/// Sends valid calls with each byte in a separate TLS record.
pub fn tiny(target: &Target, leader: usize) -> Result<(), String> {
    let connector = target.identity().connector(Versions::default())?;
    let mut calls = http2::preface(1 << 16);
    for stream in (1..).step_by(2).take(TINY_CALLS) {
        calls.extend(http2::headers(stream, "/etcdserverpb.KV/Range", 0));
        let key = [&[0x0a, 0xe0, 0xd4, 0x03][..], &[b'k'; TINY_KEY_BYTES]].concat();
        calls.extend(http2::message(stream, &key, END_STREAM));
    }
    let mut ready = Vec::new();
    for _ in 0..TINY_CONNECTIONS {
        let mut writer =
            RecordWriter::connect(target.client(leader), &connector).map_err(context("a handshake"))?;
        let records: Vec<u8> = calls.iter().flat_map(|byte| writer.seal(DATA, &[*byte])).collect();
        ready.push((writer.socket, records));
    }
    thread::scope(|scope| {
        let send = |(mut socket, records): (std::net::TcpStream, Vec<u8>)| {
            scope.spawn(move || socket.write_all(&records).map(|()| socket))
        };
        let threads: Vec<_> = ready.into_iter().map(send).collect();
        let sent: Result<Vec<_>, _> =
            threads.into_iter().map(|thread| thread.join().expect("it does not panic")).collect();
        sent.map(drop).map_err(context("sending"))
    })
}

/// Opens almost as many TLS connections as a member accepts, and leaves them idle.
pub fn idle(target: &Target, leader: usize) -> Result<(), String> {
    let connector = target.identity().connector(Versions::default())?;
    let count = target.descriptors() * IDLE_PERCENT / 100;
    let before = target.resident(leader);
    let open = Mutex::new(Vec::new());
    in_parallel(count, || {
        let connection =
            Connection::secure(target.client(leader), &connector).map_err(context("connecting"))?;
        open.lock().expect("nobody panics").push(connection);
        Ok(())
    })?;
    thread::sleep(IDLE_FOR);
    let each = target.resident(leader).saturating_sub(before) / count as u64;
    if each > IDLE_BYTES_MAX {
        return Err(format!("an idle connection takes {} KiB", each >> 10));
    }
    // The peer port closes idle connections, so failures are expected here.
    in_parallel(count / 2, || {
        let connection = Connection::secure(target.secure_peer(leader), &connector);
        open.lock().expect("nobody panics").extend(connection.ok());
        Ok(())
    })
}
