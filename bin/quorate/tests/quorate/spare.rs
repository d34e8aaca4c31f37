//! A host that waits under `auto`, as systemd and monitoring see it.

use super::{cluster::Cluster, stoppable::exchange};
use std::{
    os::{
        linux::net::SocketAddrExt,
        unix::net::{SocketAddr, UnixDatagram},
    },
    time::Duration,
};

const AUTO: &str = "--initial-cluster-state auto --quorate-cluster-size 1";

#[test]
fn a_spare_has_started_and_is_live_but_not_ready() {
    let cluster = Cluster::new(1, &format!("{AUTO} --listen-metrics-urls unix://localhost:31"));
    let name = format!("quorate-spare-{}", std::process::id());
    let systemd =
        UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).expect("short")).expect("a free name");
    systemd.set_read_timeout(Some(Duration::from_secs(120))).expect("a socket");
    let mut spare = cluster.member(2, &format!("{AUTO} --listen-metrics-urls unix://localhost:32"));
    spare.environment.push(("NOTIFY_SOCKET".to_owned(), format!("@{name}")));
    spare.start().expect("it runs");
    let mut said = String::new();
    while !(said.contains("READY=1") && said.contains("as a spare")) {
        let mut buffer = [0; 1024];
        let length = systemd.recv(&mut buffer).expect("a notification");
        said += &String::from_utf8_lossy(&buffer[..length]);
    }
    assert_eq!(exchange(&cluster, 32, "GET /livez").status, 200);
    assert_eq!(exchange(&cluster, 32, "GET /readyz").status, 503);
    let is_spare = |text: &String| text.contains("quorate_auto_waiting{for=\"spare\"} 1");
    // An election on a busy machine changes the reason for a moment.
    let metrics =
        (0..100_000).map(|_| exchange(&cluster, 32, "GET /metrics").body).find(is_spare).expect("a spare");
    assert!(!metrics.contains("etcd_server_has_leader"), "{metrics}");
    assert!(!cluster.dir().join("localhost:12").exists(), "the client port is open");
    assert!(exchange(&cluster, 31, "GET /metrics").body.contains("quorate_auto_waiting{for=\"spare\"} 0"));
}
