//! Floods of connections, HTTP/2 streams and frames.

use super::context;
use crate::{
    http2::{self, Connection, END_STREAM, INITIAL_WINDOW_SIZE, RST_STREAM},
    target::Target,
};
use std::{
    io::ErrorKind,
    net::{SocketAddr, TcpStream},
    thread,
    time::Duration,
};

const IDLE_FOR: Duration = Duration::from_secs(2);
const OPEN_STREAMS: usize = 100_000;
const STREAMS: usize = 2_000_000;
const SETTINGS_FRAMES: u32 = 8_000;
const RESETS: usize = 200_000;
/// The number of streams whose frames are sent in one write.
const BURST: usize = 1_000;

/// Opens more idle connections than the server has file descriptors. The excess waits in the listen backlog.
pub fn idle_connections(target: &Target, leader: usize) -> Result<(), String> {
    let connect = |_| TcpStream::connect_timeout(&target.client(leader), Duration::from_secs(1));
    let count = target.descriptors() + 200;
    let open: Vec<TcpStream> = (0..count).map_while(|n| connect(n).ok()).collect();
    thread::sleep(IDLE_FOR);
    let many = open.len() > count / 2;
    if many { Ok(()) } else { Err(format!("only {} connections", open.len())) }
}

/// Opens many streams, then changes their initial window size repeatedly.
pub fn settings(target: &Target, leader: usize) -> Result<(), String> {
    let open = |stream| http2::headers(stream, "/etcdserverpb.Watch/Watch", 0);
    let change = |n| http2::settings(&[(INITIAL_WINDOW_SIZE, 1000 + n)]);
    flood(target.client(leader), OPEN_STREAMS, open, (0..SETTINGS_FRAMES).flat_map(change).collect())
}

/// Opens as many streams as possible and leaves them idle.
pub fn open_streams(target: &Target, leader: usize) -> Result<(), String> {
    let open = |stream| http2::headers(stream, "/etcdserverpb.Watch/Watch", 0);
    flood(target.client(leader), STREAMS, open, Vec::new())
}

/// Resets each call immediately after making it.
pub fn resets(target: &Target, leader: usize) -> Result<(), String> {
    let call = |stream| {
        let mut frames = http2::headers(stream, "/etcdserverpb.KV/Range", 0);
        frames.extend(http2::message(stream, b"\x0a\x01a", END_STREAM));
        frames.extend(http2::frame(RST_STREAM, 0, stream, &8_u32.to_be_bytes()));
        frames
    };
    flood(target.client(leader), RESETS, call, Vec::new())
}

/// Sends `each(stream_id)` for each of `streams` new streams, and then the bytes `last`. It is not an error if the
/// server disconnects or stops reading.
fn flood(
    address: SocketAddr,
    streams: usize,
    each: impl Fn(u32) -> Vec<u8>,
    last: Vec<u8>,
) -> Result<(), String> {
    let mut connection = Connection::open(address).map_err(context("connecting"))?;
    connection.socket.set_timeout(Duration::from_secs(1)).map_err(context("a timeout"))?;
    let mut left = streams;
    while left > 0 {
        let burst = left.min(BURST);
        left -= burst;
        let frames: Vec<u8> = (0..burst).flat_map(|_| each(connection.stream())).collect();
        if server_gave_up(connection.send(&frames))? {
            return Ok(());
        }
    }
    server_gave_up(connection.send(&last)).map(drop)
}

/// Whether the result of a write shows that the server has disconnected or stopped reading.
pub fn server_gave_up(sent: std::io::Result<()>) -> Result<bool, String> {
    match sent {
        Ok(()) => Ok(false),
        Err(error) => match error.kind() {
            ErrorKind::WouldBlock
            | ErrorKind::TimedOut
            | ErrorKind::BrokenPipe
            | ErrorKind::ConnectionReset => Ok(true),
            _ => Err(error.to_string()),
        },
    }
}
