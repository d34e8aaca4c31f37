//! A real member whose quota is too small for the cluster that it is to join.

use crate::site::Site;

#[test]
fn a_member_joins_only_with_a_quota_that_holds_the_database() {
    let mut site = Site::new(1, "");
    site.expect(&format!("put key {} @1", "v".repeat(100_000)), 0, "OK");
    // A backup waits until the file has the value.
    site.expect("snapshot save committed.db @1", 0, "saved");
    site.until("member add m2 --learner --peer-urls unix://localhost:22 @1", 0, "added");
    let joining =
        "--initial-cluster-state existing --initial-cluster m1=unix://localhost:21,m2=unix://localhost:22";
    let log =
        site.fail_to_start(2, &format!("{joining} --quota-backend-bytes 90000 --election-timeout 50000"));
    assert!(log.contains("quota of 90000 bytes is below the database's size"), "{log}");

    site.start(2, joining);
    site.until("get key --keys-only --consistency s @2", 0, "key");
}
