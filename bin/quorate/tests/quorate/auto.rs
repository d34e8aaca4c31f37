//! An operator's commands on a cluster under `--initial-cluster-state=auto`.

use super::cluster::Cluster;
use std::fs;

/// The wait is so long that only the operator's command can free a place.
const AUTO: &str = "--initial-cluster-state auto --quorate-replace-after 1h";

/// Starts three members with a key, and destroys the third. Returns its ID too.
fn lose_third() -> (Cluster, String) {
    let mut cluster = Cluster::new(3, AUTO);
    cluster.until("put key kept @1", 0, "OK");
    let list = cluster.expect("member list @1", 0, "m3");
    let id = list.lines().find(|line| line.contains("m3")).and_then(|line| line.split(',').next());
    cluster.kill(&[3]);
    fs::remove_dir_all(cluster.dir().join("m3")).expect("removed");
    let id = id.expect("an ID").to_owned();
    (cluster, id)
}

fn await_third(cluster: &Cluster) -> String {
    cluster.until("get key @3", 0, "kept");
    let list = cluster.until("member list @3", 0, "m3, unix://localhost:23, unix://localhost:13, false");
    assert_eq!(list.lines().count(), 3, "{list}");
    list
}

#[test]
fn member_replace_completes_for_a_host_that_waits() {
    let (mut cluster, _) = lose_third();
    cluster.start(3, AUTO);
    cluster.until("member replace m3 --peer-urls unix://localhost:23 @1 @2", 0, "");
    await_third(&cluster);
}

#[test]
fn a_newcomer_takes_the_place_that_an_operator_has_added() {
    for kind in ["--learner", ""] {
        let (mut cluster, id) = lose_third();
        cluster.until(&format!("member remove {id} @1"), 0, "removed");
        let added =
            cluster.until(&format!("member add m3 --peer-urls unix://localhost:23 {kind} @1"), 0, "added");
        let id = added.split_whitespace().nth(1).expect("an ID");
        cluster.start(3, AUTO);
        assert_eq!(await_third(&cluster).contains(id), kind == "--learner", "only a learner keeps its ID");
    }
}
