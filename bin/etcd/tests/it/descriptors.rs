//! File descriptor use: client connections beyond the limit wait while the member keeps serving, and the old database
//! file is closed after defragmentation.

use crate::{ETCD, Start, diagnostics::runtime, etcd, flags, free_ports, url};
use client::{Client, Config, method};
use kit::Member;
use proto::etcdserverpb::{DefragmentRequest, PutRequest};
use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    time::Duration,
};

/// Requests `/health` and reads the whole response, leaving the connection open.
fn health(stream: &mut TcpStream) -> String {
    stream.set_read_timeout(Some(Duration::from_secs(60))).expect("a time limit");
    stream.write_all(b"GET /health HTTP/1.1\r\nHost: a\r\n\r\n").expect("it takes a request");
    let mut answer = Vec::new();
    while answer.last() != Some(&b'}') {
        let mut byte = [0];
        stream.read_exact(&mut byte).expect("an answer");
        answer.extend(byte);
    }
    String::from_utf8(answer).expect("text")
}

#[test]
fn idle_connections_leave_descriptors_for_the_data() {
    let (dir, client) = (tempfile::tempdir().unwrap(), kit::ports::free_range(2));
    let mut member = Member::on_loopback(ETCD.as_ref(), "a", &dir.path().join("d"), client);
    member.descriptors = Some(300);
    member.start().unwrap();
    member.wait_for_log("serving client traffic insecurely; this is strongly discouraged!").unwrap();
    let connect = || TcpStream::connect(("127.0.0.1", client)).expect("the kernel takes the connection");
    let mut idle: Vec<TcpStream> = (0..600).map(|_| connect()).collect();
    // The first connection is within the limit, so it is served. The 20 requests give the member time to accept as many
    // connections as its limit allows.
    for _ in 0..20 {
        assert!(health(&mut idle[0]).starts_with("HTTP/1.1 200 OK"));
    }
    let open = std::fs::read_dir(format!("/proc/{}/fd", member.pid().unwrap())).expect("it lives").count();
    assert!((150..250).contains(&open), "{open} of 300 descriptors are in use");
    drop(idle);
    assert!(health(&mut connect()).starts_with("HTTP/1.1 200 OK"));
}

/// The file must be closed even though no further commit happens.
#[test]
fn an_idle_member_closes_the_old_file_after_defragmentation() {
    let ports = free_ports();
    let mut call = etcd(&flags("a", ports, ""));
    let mut member = call.start();
    member.until("ready to serve client requests");
    runtime().block_on(async {
        let config = Config { endpoints: vec![url(ports[0])], ..Config::default() };
        let client = Client::connect(config).await.expect("a client");
        let within = || client::CallOptions::with_timeout(Duration::from_secs(60));
        for n in 0..100 {
            let (key, value) = (format!("k{n}").into(), vec![7; 1 << 20].into());
            let put = PutRequest { key, value, ..PutRequest::default() };
            client.call(&method::PUT, within(), put).await.expect("put");
        }
        client.call(&method::DEFRAGMENT, within(), DefragmentRequest {}).await.expect("defragment");
    });
    let holds = || {
        let files = fs::read_dir(format!("/proc/{}/fd", member.process.id())).expect("it lives").flatten();
        let mut names = files.filter_map(|file| fs::read_link(file.path()).ok());
        names.any(|name| name.to_string_lossy().ends_with("/db (deleted)"))
    };
    kit::wait::until(|| (!holds()).then_some(()).ok_or("it still holds the old database")).unwrap();
}
