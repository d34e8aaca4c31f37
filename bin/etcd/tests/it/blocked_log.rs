//! A member whose stderr nobody reads.

use crate::{Member, etcd, flags, free_ports, node::eventually};
use kit::{Invocation, Signal::SIGTERM, http::Endpoint};
use std::{
    io::{BufRead, BufReader, Write},
    os::{fd::OwnedFd, unix::net::UnixStream},
    process::Stdio,
};

/// Starts the program with a full socket as its stderr, and returns the socket's other end. The member's log is stdout.
fn start_blocked(invocation: &mut Invocation) -> (Member, UnixStream) {
    let (reader, mut stderr) = UnixStream::pair().unwrap();
    stderr.set_nonblocking(true).unwrap();
    while stderr.write(b"\n").is_ok() {}
    stderr.set_nonblocking(false).unwrap();
    let mut process = invocation.spawn(Stdio::piped(), OwnedFd::from(stderr)).unwrap();
    let stdout = OwnedFd::from(process.take_stdout().unwrap());
    (Member { process, log: BufReader::new(stdout.into()).lines() }, reader)
}

#[test]
fn a_member_serves_and_stops() {
    let ports = free_ports();
    let line = format!("{} --log-outputs stderr,stdout", flags("a", ports, ""));
    let mut invocation = etcd(&line);
    let (member, _unread) = start_blocked(&mut invocation);
    let endpoint = Endpoint::loopback(ports[0]);
    eventually(|| match endpoint.request("GET /readyz")? {
        response if response.status == 200 => Ok(()),
        response => Err(format!("{response:?}")),
    });
    assert_eq!(endpoint.metrics().unwrap().value("quorate_log_lines_dropped_total"), Some(0.0));
    member.signal(SIGTERM);
    assert!(member.end().0.iter().any(|message| message == "closed etcd server"));
}

#[test]
fn a_failed_start_ends_the_process_and_reaches_the_other_output() {
    let line =
        format!("{} --log-outputs stderr,stdout --cert-file x --key-file y", flags("a", free_ports(), ""));
    let mut invocation = etcd(&line.replace("http:", "https:"));
    let (member, _unread) = start_blocked(&mut invocation);
    let (messages, status) = member.end();
    assert!(messages.last().unwrap().starts_with("cannot start"), "{messages:?}");
    assert_eq!(status.code(), Some(1));
}
