//! Pins the JSON that the commands print, which scripts read.

use terminal::Raw;

use crate::{
    Change, ChangeKind, Entry, Found, Line, Listing, Value, Version,
    undo::{Action, Applied, Reason, Skipped, Step, Warning},
    usage::{Group, Size, Source, Usage},
};

#[track_caller]
fn pin(value: impl serde::Serialize, json: &str) {
    assert_eq!(serde_json::to_string(&value).unwrap(), json.split_whitespace().collect::<String>());
}

#[test]
fn listings() {
    pin(
        Found {
            revision: 1,
            keys: vec![Raw(b"k".to_vec())],
            searched_keys: 2,
            skipped_secrets: 4,
            skipped_encrypted: 5,
            remaining_keys: 3,
            continue_after: Some(Raw(b"k".to_vec())),
        },
        r#"{"revision":1, "keys":[{"text":"k", "base64":"aw=="}], "searched_keys":2, "skipped_secrets":4, "skipped_encrypted":5,
            "remaining_keys":3, "continue_after":{"text":"k", "base64":"aw=="}}"#,
    );
    pin(
        Listing {
            prefix: Raw(b"k".to_vec()),
            revision: 1,
            entries: vec![Entry { name: Raw(b"k".to_vec()), is_folder: true, keys: 2 }],
            remaining_keys: 3,
        },
        r#"{"prefix":{"text":"k", "base64":"aw=="}, "revision":1, "entries":[{"name":{"text":"k",
            "base64":"aw=="}, "is_folder":true, "keys":2}], "remaining_keys":3}"#,
    );
}

#[test]
fn changes() {
    pin(
        Change {
            revision: 2,
            kind: ChangeKind::Changed,
            version: Some(Version {
                create_revision: 1,
                mod_revision: 2,
                version: 3,
                lease: Some("l".into()),
                bytes: 4,
                value: Value::Hidden,
            }),
            is_value_unchanged: true,
            difference: vec![Line::Gap],
        },
        r#"{"revision":2, "kind":"changed", "create_revision":1, "mod_revision":2, "version":3,
            "lease":"l", "bytes":4, "value":{"format":"hidden"}, "is_value_unchanged":true,
            "difference":["…"]}"#,
    );
    pin(
        [ChangeKind::Created, ChangeKind::Changed, ChangeKind::Deleted],
        r#"["created", "changed", "deleted"]"#,
    );
}

#[test]
fn values() {
    pin(Value::Text { text: "t".into() }, r#"{"format":"text", "text":"t"}"#);
    pin(Value::Binary { bytes: Raw(b"k".to_vec()) }, r#"{"format":"binary", "text":"k", "base64":"aw=="}"#);
    pin(
        Value::Kubernetes { object: "o".into(), has_hidden_values: true, yaml: "y".into() },
        r#"{"format":"kubernetes", "object":"o", "has_hidden_values":true}"#,
    );
    pin(
        Value::Encrypted { provider: "p".into(), key_name: "n".into() },
        r#"{"format":"encrypted", "provider":"p", "key_name":"n"}"#,
    );
}

#[test]
fn undo() {
    pin(
        Step {
            key: Raw(b"k".to_vec()),
            action: Action::Keep,
            lease: Some("l".into()),
            difference: Some(vec![]),
            has_hidden_values: true,
        },
        r#"{"key":{"text":"k", "base64":"aw=="}, "action":"keep", "lease":"l", "difference":[],
            "has_hidden_values":true}"#,
    );
    pin(
        Applied {
            restores_objects: true,
            written: 1,
            deleted: 1,
            already_written: 2,
            skipped: 3,
            skipped_keys: vec![Skipped { key: Raw(b"k".to_vec()), reason: Reason::TooLarge }],
            revisions: vec![(4, 5)],
            written_twice: 6,
            warning: Some(Warning { id: "i", message: "m".into() }),
            error: None,
        },
        r#"{"written":1, "already_written":2, "skipped":3, "skipped_keys":[{"key":{"text":"k",
            "base64":"aw=="}, "reason":"too_large"}], "revisions":[[4, 5]], "written_twice":6,
            "warning":{"id":"i", "message":"m"}}"#,
    );
    pin(
        [
            Reason::ChangedMeanwhile,
            Reason::LeaseEnded,
            Reason::LeaseDenied,
            Reason::TooLarge,
            Reason::Terminating,
        ],
        r#"["changed_meanwhile", "lease_ended", "lease_denied", "too_large", "terminating"]"#,
    );
    pin(
        [
            Action::Restore,
            Action::ChangeBack,
            Action::Delete,
            Action::Keep,
            Action::LeaseEnded,
            Action::Leased,
            Action::Terminating,
            Action::WrittenLater,
        ],
        r#"["restore", "change_back", "delete", "keep", "lease_ended", "leased", "terminating",
            "written_later"]"#,
    );
}

#[test]
fn usage() {
    pin(
        Usage {
            prefix: Raw(b"k".to_vec()),
            revision: 5,
            source: Source::Member,
            groups: vec![Group {
                name: Raw(b"k".to_vec()),
                size: Size { keys: 1, live_bytes: 2, history_versions: Some(3), history_bytes: Some(4) },
            }],
            total: Size { keys: 1, live_bytes: 2, history_versions: Some(3), history_bytes: Some(4) },
            exact: true,
        },
        r#"{"prefix":{"text":"k", "base64":"aw=="}, "revision":5, "source":"member",
            "groups":[{"name":{"text":"k", "base64":"aw=="}, "keys":1, "live_bytes":2,
            "history_versions":3, "history_bytes":4}], "total":{"keys":1, "live_bytes":2,
            "history_versions":3, "history_bytes":4}, "exact":true}"#,
    );
    pin([Source::Member, Source::Snapshot, Source::Listing], r#"["member", "snapshot", "listing"]"#);
}
