//! Tests that the gateway forwards bytes in both directions and skips unreachable members.

use super::start;
use std::{
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    thread,
};

/// Starts a fake member that echoes five bytes in upper case and closes the connection.
fn member() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            let mut request = [0; 5];
            if stream.read_exact(&mut request).is_ok() {
                stream.write_all(&request.to_ascii_uppercase()).unwrap();
            }
        }
    });
    address
}

#[test]
fn unreachable_members_are_skipped() {
    // Nothing listens on port 1.
    let endpoints = format!("--endpoints=127.0.0.1:1,http://{}", member());
    let gateway = start("gateway", &[&endpoints]);
    for _ in 0..3 {
        let mut stream = TcpStream::connect(gateway).unwrap();
        stream.write_all(b"hello").unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        assert_eq!(response, "HELLO");
    }
}

#[test]
fn without_any_member_connections_end() {
    let gateway = start("gateway", &["--endpoints=127.0.0.1:1"]);
    let mut stream = TcpStream::connect(gateway).unwrap();
    assert_eq!(stream.read(&mut [0]).unwrap(), 0);
}

#[test]
fn large_messages_arrive_whole_at_a_slow_client() {
    let bytes = Vec::from_iter((0..5_000_000_u32).map(|n| (n % 251) as u8));
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let gateway = start("gateway", &[&format!("--endpoints={}", listener.local_addr().unwrap())]);
    let sent = bytes.clone();
    thread::spawn(move || listener.incoming().for_each(|stream| _ = stream.unwrap().write_all(&sent)));

    let mut stream = TcpStream::connect(gateway).unwrap();
    thread::sleep(std::time::Duration::from_millis(100));
    let mut received = Vec::new();
    stream.read_to_end(&mut received).unwrap();
    assert!(received == bytes, "{} bytes", received.len());
}
