//! A host that waits under `auto`, as systemd and monitoring see it.

use super::site::Site;
use std::{
    os::{
        linux::net::SocketAddrExt,
        unix::net::{SocketAddr, UnixDatagram},
    },
    time::Duration,
};

const AUTO: &str = "--initial-cluster-state auto --quorate-cluster-size 1";

/// Restarts the first member with a list that has the second host too.
fn list_second_host(site: &mut Site, flags: &str) {
    site.kill(&[1]);
    site.member(1).initial_cluster.push("m2=unix://localhost:22".into());
    site.start(1, flags);
}

#[test]
fn a_spare_has_started_and_is_live_but_not_ready() {
    let flags = format!("{AUTO} --listen-metrics-urls unix://localhost:31");
    let mut site = Site::electing(1, &flags);
    list_second_host(&mut site, &flags);
    let name = format!("quorate-spare-{}", std::process::id());
    let systemd =
        UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).expect("short")).expect("a free name");
    systemd.set_read_timeout(Some(Duration::from_secs(120))).expect("a socket");
    let mut spare = site.describe(2, &format!("{AUTO} --listen-metrics-urls unix://localhost:32"));
    spare.environment.push(("NOTIFY_SOCKET".to_owned(), format!("@{name}")));
    spare.start().expect("it runs");
    let mut said = String::new();
    while !(said.contains("READY=1") && said.contains("as a spare")) {
        let mut buffer = [0; 1024];
        let length = systemd.recv(&mut buffer).expect("a notification");
        said += &String::from_utf8_lossy(&buffer[..length]);
    }
    let endpoint = site.endpoint(32);
    assert_eq!(endpoint.request("GET /livez").unwrap().status, 200);
    assert_eq!(endpoint.request("GET /readyz").unwrap().status, 503);
    let waiting = r#"quorate_auto_waiting{for="spare"}"#;
    // An election on a busy machine changes the reason for a moment.
    let as_spare =
        || endpoint.metrics().ok().filter(|page| page.value(waiting) == Some(1.0)).ok_or("no spare");
    let metrics = kit::wait::until(as_spare).unwrap();
    assert!(!metrics.families.contains_key("etcd_server_has_leader"), "{metrics:?}");
    assert!(!site.dir().join("localhost:12").exists(), "the client port is open");
    assert_eq!(site.endpoint(31).metrics().unwrap().value(waiting), Some(0.0));
}

#[test]
fn a_spare_joins_when_the_size_file_changes() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    let write = |text: &str| std::fs::write(&file, text).expect("written");
    write("1");
    let flags = format!("--initial-cluster-state auto --quorate-cluster-size-file {}", file.path().display());
    let mut site = Site::electing(1, &flags);
    let mut spare = site.describe(2, &flags);
    spare.start().expect("it runs");
    for way_out in ["add it to the list of every member", "verify peer certificates"] {
        spare.wait_for_log(way_out).expect("a refusal");
    }

    list_second_host(&mut site, &flags);
    spare.wait_for_log("as a spare").expect("it waits");
    write("0");
    site.member(1).wait_for_log("cannot read the cluster size").expect("a warning");
    write("\u{feff}2\r\n");
    spare.wait_healthy().expect("it joins");
}
