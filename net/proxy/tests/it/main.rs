//! Integration tests that run both proxies in front of fake members.

#[path = "../../../client/tests/client/fake.rs"]
mod fake;
mod faults;
mod gateway;
mod grpc_proxy;
mod sockets;

use std::{
    net::{SocketAddr, TcpStream},
    thread,
};

/// Starts a proxy on a free port, and returns its address once it accepts connections. It runs until the tests exit.
fn start(command: &str, flags: &[&str]) -> SocketAddr {
    let free = SocketAddr::from(([127, 0, 0, 1], kit::ports::free_range(1)));
    let words = ["etcd", command, "start", &format!("--listen-addr={free}")];
    let arguments: Vec<String> = words.iter().chain(flags).map(|word| (*word).to_owned()).collect();
    thread::spawn(move || proxy::run(&arguments, proxy::Process { ready: || {}, debug: || {} }));
    kit::wait::until(|| TcpStream::connect(free)).expect("the proxy listens");
    free
}
