//! A member whose stderr nobody reads.

use super::{Invocation, Member, flags, free_ports};
use std::{
    io::{BufRead, BufReader, Read, Write},
    net::TcpStream,
    os::{fd::OwnedFd, unix::net::UnixStream},
    process::Stdio,
    thread,
    time::Duration,
};

/// Starts the program with a full socket as its stderr, and returns the socket's other end. The member's log is stdout.
fn start_blocked(invocation: &mut Invocation) -> (Member, UnixStream) {
    let (reader, mut stderr) = UnixStream::pair().unwrap();
    stderr.set_nonblocking(true).unwrap();
    while stderr.write(b"\n").is_ok() {}
    stderr.set_nonblocking(false).unwrap();
    let command = invocation.command.stdout(Stdio::piped()).stderr(OwnedFd::from(stderr));
    let mut process = command.spawn().unwrap();
    let stdout = OwnedFd::from(process.stdout.take().unwrap());
    (Member { process, log: BufReader::new(stdout.into()).lines() }, reader)
}

fn get(port: u16, path: &str) -> Option<String> {
    let (mut stream, mut response) = (TcpStream::connect(("127.0.0.1", port)).ok()?, String::new());
    write!(stream, "GET {path} HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n").ok()?;
    stream.read_to_string(&mut response).ok().map(|_| response)
}

#[test]
fn a_member_serves_and_stops() {
    let ports = free_ports();
    let line = format!("{} --log-outputs stderr,stdout", flags("a", ports, ""));
    let mut invocation = Invocation::new("blocked-log-serves", &line);
    let (member, _unread) = start_blocked(&mut invocation);
    while !get(ports[0], "/readyz").is_some_and(|response| response.starts_with("HTTP/1.1 200")) {
        thread::sleep(Duration::from_millis(20));
    }
    assert!(get(ports[0], "/metrics").unwrap().contains("\nquorate_log_lines_dropped_total 0\n"));
    member.signal("-TERM");
    assert!(member.end().0.iter().any(|message| message == "closed etcd server"));
}

#[test]
fn a_failed_start_ends_the_process_and_reaches_the_other_output() {
    let line =
        format!("{} --log-outputs stderr,stdout --cert-file x --key-file y", flags("a", free_ports(), ""));
    let mut invocation = Invocation::new("blocked-log-fails", &line.replace("http:", "https:"));
    let (member, _unread) = start_blocked(&mut invocation);
    let (messages, status) = member.end();
    assert!(messages.last().unwrap().starts_with("cannot start"), "{messages:?}");
    assert_eq!(status.code(), Some(1));
}
