//! From "what has happened here?" to an undo that takes back only that, by the printed commands.

use std::fs;

use serde_json::{Value, json};

use super::fixture::Fixture;

/// Applies each `quorate undo` in `text`, and returns the last output.
#[track_caller]
fn follow(fixture: &Fixture, text: &str) -> String {
    let lines = text.lines().filter_map(|line| line.split_once("quorate undo "));
    let outputs: Vec<_> =
        lines.map(|(_, words)| fixture.expect(&format!("undo {words} --apply"), 0, "Wrote")).collect();
    outputs.last().expect("a command").clone()
}

#[test]
fn one_write_is_taken_back_and_so_is_its_undo() {
    let fixture = Fixture::new("");
    fixture.fill(["/a/x1 v", "/a/x2 v", "/a/y v", "/b v"].map(String::from).into_iter());
    fixture.ctl("del --prefix /a/x");
    fixture.fill(["/a/x2 later", "/a/y later"].map(String::from).into_iter());
    let before = fixture.dump();
    let history = fixture.expect(
        "history /a",
        0,
        "       3        -        -        2  /a/x…\n       4        1        1        -  /a/…\n",
    );
    fixture.expect(
        "history /a/ --deleted -w json",
        0,
        r#""writes":[{"revision":3,"created":0,"changed":0,"deleted":2,"#,
    );
    fixture.expect("undo --revision 3", 0, "Keep 1 key, written again later:\n  /a/x2\n");
    let applied = follow(&fixture, &history);
    assert_eq!(fixture.ctl("get --prefix /a/"), "/a/x1\nv\n/a/x2\nlater\n/a/y\nlater\n");
    follow(&fixture, &applied);
    assert_eq!(fixture.dump(), before);
    fixture.expect("undo --revision 3", 0, "Keep 2 keys, written again later");
    fixture.expect("undo --revision 99", 1, "has not reached");
    fixture.ctl("compaction 5");
    fixture.expect("history /a/", 0, "(total since the compaction at revision 5)");
    fixture.expect("undo --revision 3", 1, "use --from");
}

#[test]
fn a_write_that_comes_in_fragments_is_counted_whole() {
    let fixture = Fixture::new("--max-request-bytes=200000");
    (0..8).for_each(|n| fixture.put(format!("/a/{n}{}", "k".repeat(100_000)), "v"));
    fixture.ctl("del --prefix /a/");
    fixture.expect("history /a/ --limit 1", 0, "      10        -        -        8  /a/…");
}

#[test]
fn a_sibling_is_pointed_out_and_a_held_lock_stays() {
    let fixture = Fixture::new("");
    fixture.fill(["/app/a v", "/app2/a v"].map(String::from).into_iter());
    fixture.ctl("del --prefix /");
    fixture.ctl(&format!("put /app/lock v --lease {}", fixture.grant()));
    fixture.expect("undo /app --to-revision 2", 0, "Warning: /app also selects /app2/a.");
    assert!(
        !fixture
            .expect("undo /app/ --to-revision 2 --delete-new --apply", 0, "Wrote 1 key")
            .contains("Warning")
    );
    fixture.expect("show /app/lock", 0, "v");
}

#[test]
fn a_snapshot_is_a_source_if_it_is_whole_and_ours() {
    let fixture = Fixture::new("");
    ["put /a one", "put /a two", "snapshot save s.db", "del /a", "compaction 4"]
        .iter()
        .for_each(|line| _ = fixture.ctl(line));
    let line = format!("undo / --work-dir . --apply --from {}/s.db", fixture.dir().display());
    fixture.expect(&line, 0, "+ two");
    fixture.expect(&format!("{line} --to-revision 2"), 0, "+ one");
    fixture.expect(&format!("{line} --to-revision 4"), 1, "has the revisions 1 to 3");
    fixture.expect(&format!("{line} --to-time 10:00"), 128, "is a file");
    Fixture::new("--initial-cluster-token=other").expect(&line, 1, "from another cluster");
    let path = fixture.dir().join("s.db");
    let mut bytes = fs::read(fixture.dir().join("s.db")).unwrap();
    bytes[9000] ^= 1;
    for (length, part) in
        [(bytes.len(), "checksum is wrong"), (5000, "truncated"), (8192, "cannot use the snapshot")]
    {
        fs::write(&path, &bytes[..length]).unwrap();
        fixture.expect(&line, 1, part);
    }
}

#[test]
fn a_namespace_comes_back_from_before_its_deletion_began() {
    let fixture = Fixture::new("");
    let put = |key: &str, kind: &str, metadata| {
        fixture.put(
            format!("/registry/{key}"),
            json!({"apiVersion": "v1", "kind": kind, "metadata": metadata}).to_string(),
        );
    };
    put("namespaces/shop", "Namespace", json!({"name": "shop", "managedFields": []}));
    put("pods/shop/a", "Pod", json!({"namespace": "shop", "ownerReferences": [{"uid": "gone"}]}));
    put("pods/other/shop", "Pod", json!({"namespace": "other"}));
    fixture.put("/registry/secrets/shop/s", "k8s:enc:aescbc:v1:old:x");
    assert!(
        !fixture.expect("show /registry/namespaces/shop -w yaml", 0, "name: shop").contains("managedFields")
    );
    fixture.expect("show /registry/namespaces/shop --show-managed-fields", 0, "managedFields");
    put("namespaces/shop", "Namespace", json!({"name": "shop", "deletionTimestamp": "2026-01-01T00:00:00Z"}));
    fixture.ctl("del --prefix /registry/");
    fixture.expect("undo /registry/namespaces/ --to-revision 6 --apply", 3, "already deleting it");
    fixture.put("/registry/secrets/other/s", "k8s:enc:aescbc:v1:new:x");
    fixture.expect("undo --namespace shop --to-revision 5", 0, "encrypted with the key old of aescbc");
    fixture.put("/registry/secrets/other/s", "k8s:enc:aescbc:v1:old:x");
    let applied = follow(
        &fixture,
        &fixture.expect("history /registry/namespaces/shop --limit 1", 0, "--to-revision 5"),
    );
    assert!(
        applied.contains("Wrote 3 keys")
            && applied.contains("The owners of 1 object")
            && !applied.contains("no longer has it"),
        "{applied}"
    );
}

fn put_owned(fixture: &Fixture, name: &str, owner: &str) {
    let metadata = json!({"uid": name, "ownerReferences": [{"uid": owner}]});
    let object = json!({"apiVersion": "v1", "kind": "Thing", "metadata": metadata});
    fixture.put(format!("/registry/{name}"), object.to_string());
}

#[test]
fn an_undo_that_stops_among_the_dependents_of_an_owner_warns() {
    let fixture = Fixture::new("--max-txn-ops=2");
    for (name, owner) in [("a", "-"), ("b", "a"), ("c", "a"), ("d", "a")] {
        put_owned(&fixture, name, owner);
    }
    fixture.ctl("del --prefix /");
    for line in
        ["user add root:p", "user grant-role root root", "user add u:p", "role add r", "user grant-role u r"]
    {
        fixture.ctl(line);
    }
    fixture.ctl("role grant-permission r --prefix read /");
    fixture.ctl("auth enable");
    let undo = "undo /registry/ --to-revision 5 --apply --user u:p";
    assert!(!fixture.expect(undo, 1, "Wrote 0 keys").contains("share a revision"));
    fixture.ctl("role grant-permission r write /registry/a /registry/c --user root:p");
    fixture.expect(undo, 1, "Wrote 2 keys.\nWarning: Some objects may share a revision");
    fixture.ctl("del --prefix / --user root:p");
    fixture.expect(&format!("{undo} -w json"), 1, r#""warning":{"id":"shared-revision","#);
}

#[test]
fn each_object_of_kubernetes_ends_with_a_revision_of_its_own() {
    let fixture = Fixture::new("");
    for (name, owner) in [("map-a", "-"), ("map-b", "-"), ("set-a", "web"), ("set-b", "web"), ("web", "-")] {
        put_owned(&fixture, name, owner);
    }
    let before = fixture.ctl("get --prefix /");
    fixture.ctl("del --prefix /");
    let applied = fixture.expect("undo --revision 7 --apply", 0, "Wrote 5 keys");
    assert_eq!(fixture.ctl("get --prefix /"), before);
    let read = || serde_json::from_str::<Value>(&fixture.ctl("get --prefix / -w json")).unwrap();
    let column = |field: &str| -> Value {
        read()["kvs"].as_array().unwrap().iter().map(|it| it[field].clone()).collect()
    };
    assert_eq!(column("create_revision"), json!([8, 9, 10, 10, 10]));
    assert_eq!(column("mod_revision"), json!([8, 9, 11, 12, 10]));
    assert!(applied.contains("use kubectl delete") && !applied.contains("quorate undo"), "{applied}");
    fixture.expect("undo --revision 8-12 --apply", 0, "Wrote 5 keys");
    assert_eq!(fixture.ctl("get --prefix /"), "");
    assert_eq!(read()["header"]["revision"], 12 + 5);
}

#[test]
fn find_is_bounded_and_keeps_secrets() {
    let fixture = Fixture::new("");
    fixture.fill(
        (0..40).map(|n| format!("/a/{n:02} value-{n}")).chain(["/registry/secrets/n/s hunter2".into()]),
    );
    assert_eq!(fixture.expect("find SECRET", 0, ""), "/registry/secrets/n/s\n");
    fixture.expect("find value-33 /a/", 0, "None of 40 keys");
    fixture.expect("find value-33 --values", 0, "/a/33\n");
    fixture.expect("find hunter --values", 0, "None of 40 other keys");
    fixture.expect("find hunter --values --show-secrets", 0, "/n/s\n");
    fixture.expect(
        "find 7 --limit 2",
        0,
        "/a/07\n/a/17\nNot searched: 23 keys. To continue, add --after /a/17",
    );
    fixture.expect("find 7 --after /a/17 --keys-max 12", 0, "/a/27\nNot searched: 11 keys");
}

#[test]
fn find_counts_the_values_that_it_skips() {
    let fixture = Fixture::new("");
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "shop"}, "stringData": {"a": "hunter2"}});
    fixture.put("/copy", secret.to_string());
    fixture.put("/plain", "hunter1");
    fixture.put("/registry/secrets/n/s", "hunter2");
    fixture.put("/registry/configmaps/n/c", "k8s:enc:aescbc:v1:key:x");

    let encrypted = "Not searched: 1 value that Kubernetes has encrypted.\n";
    for word in ["hunter", "hunter2", "absent"] {
        let said = fixture.expect(
            &format!("find {word} --values"),
            0,
            "Not searched: 2 values of Kubernetes' Secrets",
        );
        assert!(said.contains(encrypted) && !said.contains("/copy"), "{said}");
    }
    fixture.expect("find shop --values", 0, "/copy\nNot searched: 1 value of");
    assert_eq!(
        fixture.expect("find hunter2 --values --show-secrets", 0, ""),
        format!("/copy\n/registry/secrets/n/s\n{encrypted}")
    );
    fixture.expect("find hunter", 0, "None of 4 keys has hunter in its name; --values");
}

#[test]
fn an_object_that_waits_for_its_finalizer_moves_to_another_cluster() {
    let object = |metadata| json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata}).to_string();
    let leaving = object(json!({"finalizers": ["a"], "deletionTimestamp": "2026-01-01T00:00:00Z"}));
    let old = Fixture::new("--initial-cluster-token old");
    old.put("/shop/leaving", &leaving);
    old.put("/shop/reused", &leaving);
    old.ctl("snapshot save old.db");
    old.ctl("del /shop/leaving");
    old.expect("undo /shop/ --from old.db --apply", 3, "already deleting it");

    let new = Fixture::new("");
    let live = object(json!({"name": "reused"}));
    new.put("/shop/reused", &live);
    std::fs::copy(old.dir().join("old.db"), new.dir().join("old.db")).expect("a file");
    new.expect(
        "undo /shop/ --from old.db --allow-other-history",
        0,
        "was already deleting 1 object of this plan",
    );
    new.expect(
        "undo /shop/ --from old.db --allow-other-history --will-restart-clients --apply",
        3,
        "Wrote 1 key",
    );
    assert_eq!(new.ctl("get --prefix /shop/ --print-value-only"), format!("{leaving}\n{live}\n"));
}

#[test]
fn a_revision_is_decimal_and_given_once_except_in_etcdctl() {
    let fixture = Fixture::new("");
    (2..=10).for_each(|revision| fixture.put("key", format!("at {revision}")));
    fixture.expect("show key --rev 010", 0, "at 10");
    assert_eq!(fixture.ctl("get key --rev 2 --rev 010 --print-value-only"), "at 8\n");
    fixture.expect("undo --revision 9 --revision 10", 1, "\"--revision\" flag: it takes only one value");
    fixture.expect("show key -w json -w simple", 0, "at 10");
}
