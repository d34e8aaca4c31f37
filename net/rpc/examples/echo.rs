//! A minimal server to benchmark with `load`. It echoes the first 30 bytes of each unary request, and finishes a stream
//! when the client does.
//!
//! `cargo run --release -p rpc --example echo -- 127.0.0.1:21000 [WORKER-THREADS]`

use call::{Budget, Event, Method, Outbox};
use rpc::{Address, Limits, ListenOptions, Server};
use std::time::Duration;

fn main() -> std::io::Result<()> {
    let address = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:21000".into());
    let address = address.parse().map_err(std::io::Error::other)?;
    let worker_threads =
        std::env::args().nth(2).map_or(Ok(0), |text| text.parse()).map_err(std::io::Error::other)?;
    let methods = vec![
        Method { path: "/etcdserverpb.KV/Put", client_stream: false },
        Method { path: "/etcdserverpb.Watch/Watch", client_stream: true },
        Method { path: "/etcdserverpb.Lease/LeaseKeepAlive", client_stream: true },
    ];
    let limits = Limits {
        message_bytes_max: 2 << 20,
        streams_max: u32::MAX,
        output_bytes_max: 4 << 20,
        keepalive_interval: Duration::from_secs(7200),
        keepalive_timeout: Duration::from_secs(20),
        stall_timeout: Duration::from_secs(30),
        ping_interval_min: Duration::from_secs(5),
        worker_threads,
        budget: Budget::new(usize::MAX),
        connections_max: 10_000,
        certificates_name_clients: false,
        timed: false,
        streaming_paths: &[],
    };
    let mut server = Server::new(methods, limits)?;
    server.listen(&Address::Tcp(address), ListenOptions::default())?;
    server.accept()?;
    let mut events = Vec::new();
    let mut outbox = Outbox::new(server.workers());
    loop {
        server.poll(None, &mut events)?;
        for event in events.drain(..) {
            match event {
                Event::Call { id, body, .. } => {
                    outbox.reply(id, |out| out.extend_from_slice(&body[..body.len().min(30)]));
                }
                Event::HalfClose { id } => outbox.finish(id),
                _ => {}
            }
        }
        server.deliver(&mut outbox);
        server.flush();
    }
}
