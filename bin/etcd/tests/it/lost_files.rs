//! A member whose files are deleted, moved or replaced.

use crate::{Member, Signal, Start, etcd, flags, free_ports, url};
use std::{fs, io, net::TcpStream, path::Path};

const SEGMENT: &str = "d/member/wal/0000000000000000-0000000000000000.wal";
const DATABASE: &str = "d/member/snap/db";
const WAITS: &str = "this member has lost its data directory, and serves nothing until it is restarted";

fn status(port: u16, path: &str) -> u16 {
    let ask = || kit::http::Endpoint::loopback(port).request(format!("GET {path}"));
    kit::wait::until(ask).unwrap().status
}

/// Changes the working directory of a running member, which must then exit and name `path`. Returns true if it has marked
/// its log as damaged.
fn marks_log(path: &str, change: impl FnOnce(&Path) -> io::Result<()>) -> bool {
    let mut call = etcd(&flags("a", free_ports(), ""));
    let mut member = call.start();
    member.until("ready to serve client requests");

    change(&call.dir).unwrap();
    let error = member.until("stopped after a fault")["error"].clone();
    assert_eq!(error, format!("{path} was deleted, moved or replaced while it was in use"));
    assert_eq!(member.end().1.code(), Some(1));
    call.dir.join("d/member/damaged.json").exists()
}

#[test]
fn a_member_whose_directory_is_moved_waits_for_a_signal() {
    let ports @ [client, _] = free_ports();
    let mut call = etcd(&flags("a", ports, ""));
    let mut member = call.start();
    member.until("ready to serve client requests");

    fs::rename(call.dir.join("d"), call.dir.join("moved")).unwrap();
    member.until(WAITS);
    assert_eq!(
        ["/livez", "/health?serializable=true", "/readyz"].map(|path| status(client, path)),
        [200, 200, 503]
    );
    assert!(kit::http::Endpoint::loopback(client).request("POST /v3/kv/range").is_err());
    assert!(!call.dir.join("d").exists());

    member.signal(Signal::SIGTERM);
    assert_eq!(member.end().0, [""; 0]);
}

/// Starts a member, and changes its working directory at one stroke.
fn wait_after(call: &mut kit::Invocation, change: impl FnOnce(&Path) -> io::Result<()>) -> Member {
    let mut member = call.start();
    member.until("ready to serve client requests");
    member.signal(Signal::SIGSTOP);
    change(&call.dir).unwrap();
    member.signal(Signal::SIGCONT);
    member.until(WAITS);
    member
}

/// `kubeadm reset` does this.
#[test]
fn a_member_that_is_stopped_soon_after_a_wipe_leaves_its_directory_empty() {
    let mut call = etcd(&flags("a", free_ports(), ""));
    let member = wait_after(&mut call, |dir| fs::rename(dir.join("d/member"), dir.join("moved")));
    member.signal(Signal::SIGTERM);
    member.end();

    assert_eq!(fs::read_dir(call.dir.join("d")).unwrap().count(), 0);
    call.start().until("ready to serve client requests");
}

/// Both members share one test, because it takes a minute.
#[test]
fn a_member_whose_files_have_vanished_bootstraps_only_on_purpose_unless_its_probes_have_ended() {
    let (ports @ [client, _], [metrics, _]) = (free_ports(), free_ports());
    let mut slow_reset = etcd(&format!("{} --listen-metrics-urls={}", flags("a", ports, ""), url(metrics)));
    let _unprobed = wait_after(&mut slow_reset, |dir| fs::remove_dir_all(dir.join("d/member")));
    kit::wait::until(|| TcpStream::connect(("127.0.0.1", client))).unwrap();
    assert!(kit::http::Endpoint::loopback(client).request("POST /v3/kv/range").is_err());

    let mut call = etcd(&flags("a", free_ports(), ""));
    let member = wait_after(&mut call, |dir| fs::remove_dir_all(dir.join("d")));
    assert_eq!(member.end().1.code(), Some(1));
    assert_eq!(fs::read_dir(slow_reset.dir.join("d")).unwrap().count(), 0);

    let refused = call.run();
    assert_eq!(refused.code, Some(1));
    assert!(refused.stderr.contains("on purpose, delete d/earlier-cluster"), "{}", refused.stderr);

    fs::remove_file(call.dir.join("d/earlier-cluster")).unwrap();
    call.start().until("ready to serve client requests");
}

/// After a restore, the surviving member lists only itself, while the flags of the rebuilt hosts list all members.
#[test]
fn an_empty_member_does_not_bootstrap_beside_a_listed_peer_that_serves() {
    let ports @ [_, peer] = free_ports();
    let mut survivor = etcd(&flags("a", ports, ""));
    let mut running = survivor.start();
    running.until("ready to serve client requests");

    let mut empty = etcd(&flags("b", free_ports(), &format!(",a={}", url(peer))));
    let refused = empty.run();
    assert!(refused.stderr.contains("serves a cluster that does not list this member"), "{}", refused.stderr);

    running.signal(Signal::SIGTERM);
    running.end();
    let refused = empty.run();
    assert!(refused.stderr.contains("on purpose, delete d/earlier-cluster"), "{}", refused.stderr);
}

#[test]
fn a_member_exits_when_its_database_is_deleted() {
    assert!(!marks_log(DATABASE, |dir| fs::remove_file(dir.join(DATABASE))));
}

#[test]
fn a_copy_in_place_of_the_open_segment_counts_as_damage() {
    assert!(marks_log(SEGMENT, |dir| {
        fs::copy(dir.join(SEGMENT), dir.join("copy"))?;
        fs::rename(dir.join("copy"), dir.join(SEGMENT))
    }));
}
