//! File descriptor use: client connections beyond the limit wait while the member keeps serving, and the old database
//! file is closed after defragmentation.

use crate::{ETCD, Start, diagnostics::runtime, etcd, flags, free_ports, url};
use client::{Client, Config, method};
use kit::Member;
use proto::etcdserverpb::{DefragmentRequest, PutRequest};
use std::{fs, io::Write, time::Duration};

#[test]
fn idle_connections_leave_descriptors_for_the_data() {
    let dir = tempfile::tempdir().unwrap();
    let client = kit::ports::free_range(2);
    let mut member = Member::on_loopback(ETCD.as_ref(), "a", &dir.path().join("d"), client);
    member.descriptors = Some(300);
    member.start().unwrap();
    member.wait_for_log("serving client traffic insecurely; this is strongly discouraged!").unwrap();
    let endpoint = member.endpoint().unwrap();
    let connect = || endpoint.connect().expect("the kernel takes the connection");
    let mut idle: Vec<_> = (0..600).map(|_| connect()).collect();
    let count =
        |member: &Member| fs::read_dir(format!("/proc/{}/fd", member.pid().unwrap())).unwrap().count();
    member.wait_for(|member| (count(member) >= 150).then_some(()).ok_or("it accepts too few")).unwrap();
    // The first connection is within the limit, so it is served. In the turns of these requests, the member could accept
    // more connections than its limit allows.
    for _ in 0..20 {
        assert_eq!(idle[0].request("GET /health").unwrap().status, 200);
    }
    let open = count(&member);
    assert!((150..250).contains(&open), "{open} of 300 descriptors are in use");
    drop(idle);
    assert_eq!(connect().request("GET /health").unwrap().status, 200);
}

#[test]
fn at_the_limit_the_metrics_port_answers_and_the_log_warns() {
    let dir = tempfile::tempdir().unwrap();
    let client = kit::ports::free_range(3);
    let mut member = Member::on_loopback(ETCD.as_ref(), "a", &dir.path().join("d"), client);
    member.descriptors = Some(750);
    member.flags.push(format!("--listen-metrics-urls={}", url(client + 2)));
    member.start().unwrap();
    member.wait_healthy().unwrap();

    let leak = |_| {
        let mut connection = std::net::TcpStream::connect(("127.0.0.1", client)).unwrap();
        connection.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").unwrap();
        connection
    };
    let _leaked: Vec<_> = (0..620).map(leak).collect();
    member.wait_for_log("80% of file descriptors are used").unwrap();
    for path in ["/livez", "/metrics"] {
        assert_eq!(crate::get(client + 2, path).status, 200);
    }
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
        // The limit only turns a hang into a failure.
        let within = || client::CallOptions::with_timeout(Duration::from_secs(300));
        for n in 0..100 {
            let key = format!("k{n}").into();
            let value = vec![7; 1 << 20].into();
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
