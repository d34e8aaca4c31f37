//! The errors that end calls which cannot complete.

use crate::{
    free_ports,
    node::{Node, gateway},
};
use kit::Signal::SIGTERM;
use std::io::{BufRead, BufReader, Write};

#[test]
fn a_json_stream_answers_while_its_body_is_open_and_ends_with_an_error_line() {
    let node = Node::start("duplex", free_ports(), " --initial-election-tick-advance=false");
    node.await_log("fast-forwarding election ticks", 1);
    let mut socket = std::net::TcpStream::connect(("127.0.0.1", node.ports[0])).expect("it listens");
    let mut lines = BufReader::new(socket.try_clone().expect("a socket")).lines().map_while(Result::ok);
    write!(socket, "POST /v3/watch HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n")
        .expect("it reads");
    for end in ["", "0\r\n\r\n"] {
        let create = r#"{"create_request":{"key":"YQ=="}}"#;
        write!(socket, "{:x}\r\n{create}\r\n{end}", create.len()).expect("it reads");
        assert!(lines.any(|line| line.contains(r#""created":true"#)));
    }
    node.member.signal(SIGTERM);
    let last = r#"{"error":{"code":14,"message":"error reading from server: EOF"}}"#;
    assert!(lines.any(|line| line == last));
}

/// The second lock call has already written its key when it times out, so its error must not make clients retry. The
/// gateway reports that its own deadline has passed, with status 504.
#[test]
fn a_lock_that_runs_out_of_time_is_a_gateway_timeout() {
    let node = Node::start("deadline", free_ports(), "");
    let lock = r#"{"name":"YQ=="}"#;
    node.post("lock/lock", lock);
    let late = node.endpoint().request(gateway("lock/lock", lock).header("Grpc-Timeout", "200m")).unwrap();
    assert_eq!(late.status, 504, "{late:?}");
}

#[test]
fn a_name_that_the_database_cannot_store_is_not_logged() {
    let node = Node::start("long-name", free_ports(), "");
    let refused = node.try_post("auth/role/add", &format!(r#"{{"name":"{}"}}"#, "n".repeat(32_769)));
    assert!(refused.is_err_and(|text| text.contains("at most 32768 bytes")));
    assert!(!node.metrics().mentions("AuthRoleAdd"));
}
