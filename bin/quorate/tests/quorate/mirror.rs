//! `etcdctl make-mirror` between two members.

use crate::{command, site::Site};
use kit::wait;
use std::{fs, process::Stdio};

/// The keys of two pages.
const KEYS: usize = 1001;

#[test]
fn the_first_copy_survives_a_compaction() {
    let source = Site::new(1, &format!("--max-txn-ops={KEYS}"));
    let puts: String = (0..KEYS).map(|n| format!("put k/{n} v\n")).collect();
    fs::write(source.dir().join("txn"), format!("\n{puts}\n\n")).unwrap();
    let mut txn =
        command("etcdctl", source.dir(), "txn --endpoints=unix://localhost:11 --command-timeout=1m");
    txn.command.stdin(fs::File::open(source.dir().join("txn")).unwrap());
    assert_eq!(txn.run().code, Some(0));

    let reads = || {
        let page = source.endpoint(11).request("GET /metrics").unwrap().text().into_owned();
        let counter = r#"grpc_server_handled_total{grpc_code="OK",grpc_method="Range","#;
        let line = page.lines().find(|line| line.starts_with(counter));
        line.map_or(0, |line| line.rsplit(' ').next().unwrap().parse::<u32>().unwrap())
    };
    let before = reads();
    let mut destination = Site::stopped(1);
    let socket = destination.dir().join("localhost:11");
    let line = format!("make-mirror --endpoints=unix://localhost:11 unix://{}", socket.display());
    let _mirror = command("etcdctl", source.dir(), &line).spawn(Stdio::null(), Stdio::null()).unwrap();
    // One read finds the revision, and two fetch the pages.
    wait::until(|| (reads() == before + 3).then_some(()).ok_or("a page is not read")).unwrap();

    source.expect("put k/0 new @1", 0, "OK");
    source.expect("compact 3 @1", 0, "compacted");
    destination.start(1, "--unsafe-no-fsync");
    destination.until("get k/ --prefix --count-only -w fields @1", 0, &format!("\"Count\" : {KEYS}"));
}

#[test]
fn the_rules_of_limits_are_not_copied() {
    let (source, destination) = (Site::new(1, ""), Site::new(1, ""));
    source.expect("put quorate/limits/before/ 1MiB @1", 0, "OK");
    source.expect("put z/first v @1", 0, "OK");
    destination.expect("put quorate/limits/own/ 1MiB @1", 0, "OK");

    let socket = destination.dir().join("localhost:11");
    let line = format!("make-mirror --endpoints=unix://localhost:11 unix://{}", socket.display());
    let _mirror = command("etcdctl", source.dir(), &line).spawn(Stdio::null(), Stdio::null()).unwrap();
    destination.until("get z/first @1", 0, "z/first");

    source.expect("put quorate/limits/own/ 2MiB @1", 0, "OK");
    source.expect("del quorate/limits/own/ @1", 0, "1");
    source.expect("put quorate/limits/after/ 1MiB @1", 0, "OK");
    source.expect("put z/last v @1", 0, "OK");
    destination.until("get z/last @1", 0, "z/last");
    destination.expect("get quorate/ --prefix --count-only -w fields @1", 0, "\"Count\" : 1");
    destination.expect("get quorate/limits/own/ @1", 0, "1MiB");
}
