//! `ls`, `show` and `history`.

use super::fixture::{Fixture, SOCKET};
use crate::{
    relay::{self, Relay},
    tools,
};

#[test]
fn ls_lists_one_level() {
    let fixture = Fixture::new("");
    fixture.expect("ls", 0, "There are no keys.");
    fixture.fill(
        ["/app/", "/app/a", "/app/a/1", "/app/a/b/2", "/app/a0", "/apple", "top"]
            .iter()
            .map(|key| format!("{key} v")),
    );
    assert_eq!(fixture.expect("ls", 0, ""), "KEYS  NAME\n   5  /app/\n   -  /apple\n   -  top\n");
    assert_eq!(fixture.expect("ls /app", 0, ""), "KEYS  NAME\n   5  /app/\n   -  /apple\n");
    let inside = "KEYS  NAME\n   -  /app/\n   -  /app/a\n   2  /app/a/\n   -  /app/a0\n";
    assert_eq!(fixture.expect("ls /app/", 0, ""), inside);
    fixture.ctl("del /apple");
    assert_eq!(fixture.expect("ls /app", 0, ""), inside);
    fixture.expect("ls /app --rev 2", 0, "/apple");
    fixture.expect("ls /app/ --limit 2", 0, "/app/a\nMore entries follow, with 3 keys. Add --after /app/a,");
    assert_eq!(
        fixture.expect("ls /app/ --after /app/a --limit 2", 0, ""),
        "KEYS  NAME\n   2  /app/a/\n   -  /app/a0\n"
    );
    assert_eq!(fixture.expect("ls /app/ --after /app/a/", 0, ""), "KEYS  NAME\n   -  /app/a0\n");
    fixture.expect("ls /app/ --after z -w json", 0, r#""revision":3,"entries":[],"remaining_keys":0}"#);
    fixture.expect(
        "ls /app/a/ -w json",
        0,
        r#"{"text":"/app/a/b/","base64":"L2FwcC9hL2Iv"},"is_folder":true,"keys":1}"#,
    );
    fixture.expect("ls a b", 128, "at most one prefix");
    fixture.expect("ls --limit -1", 128, "must not be negative");
    fixture.expect("ls --rev 9", 1, "has not reached revision 9");
}

#[test]
fn ls_counts_folders_that_span_pages() {
    let fixture = Fixture::new("");
    let size = |folder: usize| if folder % 50 == 7 { 700 } else { 1 + folder % 5 };
    fixture.fill((0..200).flat_map(|folder| (0..size(folder)).map(move |n| format!("/f/{folder:03}/{n} v"))));
    let rows: String = (0..200).map(|folder| format!("{:4}  /f/{folder:03}/\n", size(folder))).collect();
    assert_eq!(fixture.expect("ls /f/", 0, ""), format!("KEYS  NAME\n{rows}"));
    let rest: usize = (8..200).map(size).sum();
    fixture.expect("ls /f/ --limit 8 -w json", 0, &format!(r#""keys":700}}],"remaining_keys":{rest}}}"#));
}

#[test]
fn show_prints_only_the_value() {
    let fixture = Fixture::new("");
    fixture.put("k", "one\ntwo\n");
    fixture.put("k", r#"{"kind":"Widget","apiVersion":"a/v1","metadata":{"name":"w"}}"#);
    let yaml = "apiVersion: a/v1\nkind: Widget\nmetadata:\n  name: w\n  resourceVersion: \"3\"\n";
    assert_eq!(fixture.expect("show k", 0, ""), yaml);
    assert_eq!(fixture.expect("show k --rev 2", 0, ""), "one\ntwo\n");
    fixture.expect(
        "show k --rev 2 -w json",
        0,
        r#""bytes":8,"value":{"format":"text","text":"one\ntwo\n"}}"#,
    );
    fixture.put("e", b"k8s:enc:aescbc:v1:key1:\xff\x01");
    assert_eq!(fixture.expect("show e", 0, ""), "(encrypted by aescbc with the key key1)\n");
    fixture.expect("show absent", 1, "the key absent does not exist at revision 4");
    fixture.expect_with("show", b"", 128, "must not be empty");
    fixture.expect("show k -w fields", 4, "");
    fixture.ctl("compaction 3");
    fixture.expect("show k --rev 2", 1, "revision 2 has been compacted");
}

#[test]
fn history_has_earlier_lives_and_ends_at_the_compaction() {
    let fixture = Fixture::new("");
    fixture.expect("history k", 0, "The key k has never existed.");
    fixture.put("k", "a\nb\n");
    fixture.put("k", "a\nc\n");
    fixture.ctl("del k");
    fixture.put("k", "a\nc\n");
    let first = "Revision 2: created (version 1, 4 B)\n    + a\n    + b\n";
    let rest = "Revision 3: changed (version 2, 4 B)\n      a\n    - b\n    + c\nRevision 4: deleted\n\
                Revision 5: created (version 1, 4 B)\n    (the same value)\n";
    assert_eq!(fixture.expect("history k", 0, ""), format!("{first}{rest}"));
    fixture.expect(
        "history k --limit 3",
        0,
        &format!("Not shown: 1 older change; --limit 0 prints all.\n{rest}"),
    );
    fixture.expect(
        "history k -w json",
        0,
        r#""difference":["  a","- b","+ c"]},{"revision":4,"kind":"deleted","#,
    );

    fixture.ctl("del k");
    fixture.put("other", "v");
    fixture.expect(
        "history k",
        0,
        "Revision 6: deleted\nTo bring it back: ETCDCTL_ENDPOINTS=unix://localhost:1 quorate undo --to-revision 5 --exact k\n",
    );
    fixture.ctl("compaction 4");
    fixture.expect("history k", 0, "before revision 4 has been compacted.\nRevision 5: created");
    fixture.ctl("compaction 5");
    fixture.expect("history k", 0, "before revision 5 has been compacted.\nRevision 5: created");
    for revision in [6, 7] {
        fixture.ctl(&format!("compaction {revision}"));
        fixture.expect(
            "history k",
            0,
            &format!("{revision} has been compacted.\nThe key k has not existed since that compaction."),
        );
    }
    fixture.expect("history other", 0, "Revision 7: created");
}

#[test]
fn usage_repeats_a_poll_whose_response_is_lost() {
    let fixture = Fixture::new("");
    fixture.put("/a/key", "value");
    let relay = Relay::start(fixture.dir(), SOCKET);
    relay.mute_after(b"walk=");

    let usage = fixture.command("quorate", "usage").env("ETCDCTL_ENDPOINTS", relay::ENDPOINT);
    tools::expect(usage.env("ETCDCTL_COMMAND_TIMEOUT", "5s").run(), 0, "/a/");
    relay.take_muted();
}
