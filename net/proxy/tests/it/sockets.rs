//! Tests that both proxies probe a silent peer on each of their connections.

use super::start;
use std::{
    fs,
    io::Write as _,
    net::{SocketAddr, TcpListener, TcpStream},
};

/// Waits until the keep-alive timer runs on the socket at the other end of `stream`.
fn await_probes(stream: &TcpStream) {
    const KEEPALIVE_TIMER: &str = "02:";
    let port = |address: SocketAddr| format!(":{:04X}", address.port());
    let local = port(stream.peer_addr().unwrap());
    let remote = port(stream.local_addr().unwrap());

    let is_probing = |row: &str| {
        let columns: Vec<&str> = row.split_whitespace().collect();
        columns[1].ends_with(&local)
            && columns[2].ends_with(&remote)
            && columns[5].starts_with(KEEPALIVE_TIMER)
    };
    let attempt = || fs::read_to_string("/proc/net/tcp").unwrap().lines().any(is_probing);
    kit::wait::until(|| attempt().then_some(()).ok_or("no keep-alive timer")).unwrap();
}

#[test]
fn clients_and_members_are_probed() {
    for command in ["gateway", "grpc-proxy"] {
        let member = TcpListener::bind("127.0.0.1:0").unwrap();
        let proxy = start(command, &[&format!("--endpoints={}", member.local_addr().unwrap())]);
        let mut client = TcpStream::connect(proxy).unwrap();
        await_probes(&client);

        // The gRPC proxy dials at its first request.
        client.write_all(b"GET /health HTTP/1.1\r\nHost: proxy\r\n\r\n").unwrap();
        // The gateway has also forwarded the empty connection with which `start` has waited for it.
        let is_open = |stream: &TcpStream| stream.peek(&mut [0]).is_ok_and(|length| length > 0);
        await_probes(&member.incoming().flatten().find(is_open).unwrap());
    }
}
