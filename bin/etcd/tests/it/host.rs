//! A member and its environment: the init system, signals, and another process that uses its data directory.

use crate::{ETCD, Start, etcd, flags, free_ports, url};
use kit::{
    Invocation,
    Signal::{SIGALRM, SIGCONT, SIGINT, SIGSTOP, SIGTERM, SIGUSR1, SIGUSR2},
};
use std::{
    os::{
        linux::net::SocketAddrExt,
        unix::{
            net::{SocketAddr, UnixDatagram},
            process::ExitStatusExt,
        },
    },
    time::Duration,
};

fn receive(init: &UnixDatagram) -> String {
    let mut buffer = [0; 64];
    let length = init.recv(&mut buffer).expect("a datagram");
    String::from_utf8_lossy(&buffer[..length]).into_owned()
}

/// Receives the next notification other than `WATCHDOG=1`.
fn receive_status(init: &UnixDatagram) -> String {
    let alive = |words: &String| words == "WATCHDOG=1";
    std::iter::repeat_with(|| receive(init)).find(|words| !alive(words)).expect("it goes on")
}

#[test]
fn the_init_system_is_told_when_there_is_a_quorum_and_when_it_ends() {
    let ports = free_ports();
    let other_ports = free_ports();
    let mut call = etcd(&flags("a", ports, &format!(",b={}", url(other_ports[1]))));
    let path = call.dir.join("notify");
    let init = UnixDatagram::bind(&path).expect("a new file");
    init.set_read_timeout(Some(Duration::from_secs(60))).expect("a time limit");
    call = call.env("NOTIFY_SOCKET", path.to_str().expect("text")).env("WATCHDOG_USEC", "20000");
    let mut member = call.start();
    member.until("now serving peer/client/metrics");
    // Receiving only watchdog notifications proves that `READY=1` has not been sent.
    for _ in 0..3 {
        assert_eq!(receive(&init), "WATCHDOG=1");
    }

    let mut other_call = etcd(&flags("b", other_ports, &format!(",a={}", url(ports[1]))));
    let name = format!("etcd-it-{}", std::process::id());
    let other_init = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).expect("short"));
    let other_init = other_init.expect("a free name");
    other_init.set_read_timeout(Some(Duration::from_secs(60))).expect("a time limit");
    other_call = other_call.env("NOTIFY_SOCKET", &format!("@{name}"));
    let other = other_call.start();
    assert_eq!(receive_status(&init), "READY=1");
    assert_eq!(receive(&other_init), "READY=1");
    member.until("successfully notified init daemon");

    member.signal(SIGTERM);
    assert_eq!(receive_status(&init), "STOPPING=1");
    assert_eq!(member.end().1.signal(), Some(SIGTERM as i32));
    drop(other);
}

#[test]
fn a_member_serves_when_the_notify_socket_is_missing() {
    let mut call = etcd(&flags("a", free_ports(), "")).env("NOTIFY_SOCKET", "/nonexist/notify");
    let mut member = call.start();
    let fields = member.until("failed to notify systemd for readiness");
    assert_eq!(fields["error"], "dial unixgram /nonexist/notify: connect: no such file or directory");
    member.signal(SIGTERM);
    assert!(member.end().0.contains(&"closed etcd server".to_string()));
}

#[test]
fn only_a_stop_signal_before_serving_ends_the_process_at_once() {
    let others = format!(",b={}", url(free_ports::<1>()[0]));
    let mut call = etcd(&flags("a", free_ports(), &others));
    let mut member = call.start();
    member.until("now serving peer/client/metrics");
    for harmless in [SIGUSR1, SIGUSR2, SIGALRM] {
        member.signal(harmless);
    }

    // Use SIGTERM: the process may have inherited an ignored SIGINT, as a shell's background jobs do.
    member.signal(SIGTERM);
    let (messages, status) = member.end();
    assert!(!messages.contains(&"received signal; shutting down".to_string()));
    assert_eq!(status.signal(), Some(SIGTERM as i32));
}

#[test]
fn a_second_signal_changes_nothing() {
    let mut call = etcd(&flags("a", free_ports(), ""));
    let mut member = call.start();
    member.until("ready to serve client requests");
    // While the process is stopped, both signals become pending.
    for signal in [SIGSTOP, SIGINT, SIGTERM, SIGCONT] {
        member.signal(signal);
    }
    let (messages, status) = member.end();
    let count = |message: &str| messages.iter().filter(|found| *found == message).count();
    assert_eq!((count("received signal; shutting down"), count("closed etcd server")), (1, 1));
    assert!([Some(SIGINT as i32), Some(SIGTERM as i32)].contains(&status.signal()), "{status}");
}

#[test]
fn a_member_waits_for_the_process_that_has_its_data_open() {
    let mut call = etcd(&flags("a", free_ports(), ""));
    let mut first = call.start();
    first.until("ready to serve client requests");
    let mut second_call = Invocation::in_directory(ETCD, &call.dir, &flags("a", free_ports(), ""));
    let mut second = second_call.start();
    second.until("starting an etcd server");
    first.signal(SIGTERM);
    assert_eq!(first.end().1.signal(), Some(SIGTERM as i32));
    second.until("ready to serve client requests");
}
