//! Integration tests that run both proxies in front of fake members.

#[path = "../../../client/tests/client/fake.rs"]
mod fake;
mod gateway;
mod grpc_proxy;

use std::{
    net::{SocketAddr, TcpListener, TcpStream},
    thread,
};

/// Starts a proxy on a free port, and returns its address once it accepts connections. It runs until the tests exit.
fn start(command: &str, flags: &[&str]) -> SocketAddr {
    let free =
        TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).expect("a free port");
    let words = ["etcd", command, "start", &format!("--listen-addr={free}")];
    let arguments: Vec<String> = words.iter().chain(flags).map(|word| (*word).to_owned()).collect();
    thread::spawn(move || proxy::run(&arguments, proxy::Process { ready: || {}, debug: || {} }));
    while TcpStream::connect(free).is_err() {
        thread::yield_now();
    }
    free
}
