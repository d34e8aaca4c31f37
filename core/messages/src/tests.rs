//! Pins the paths and the JSON of each route, which scripts and the tools of other builds read.

use crate::{
    stoppable::{Answer, StopAction},
    *,
};
use serde::{Serialize, de::DeserializeOwned};

/// Checks that a `T` keeps every byte of `json`, and adds none.
#[track_caller]
fn pin<T: Serialize + DeserializeOwned>(json: &str) -> T {
    let json: String = json.split_whitespace().collect();
    let message = serde_json::from_str(&json).unwrap();
    assert_eq!(serde_json::to_string(&message).unwrap(), json);
    message
}

#[test]
fn paths() {
    assert_eq!(
        [
            keep::PATH,
            limits::PATH,
            log::PATH,
            members::PATH,
            process::PATH,
            rivals::PATH,
            stoppable::PATH,
            top::PATH,
            usage::PATH
        ],
        ["keep", "limits", "log", "members", "process", "rivals", "stoppable", "top", "usage"]
            .map(|name| format!("/quorate/{name}"))
    );
}

#[test]
fn recovery() {
    pin::<log::Survivor>(
        r#"{"cluster_id":1, "member_id":2, "last":{"term":3,"index":4}, "commit":5, "revision":6, "leader":7,
            "members":[{"id":2, "name":"a", "peer_urls":["u"], "is_voter":true}],
            "has_pending_change":false, "has_alarm":true, "data_dir":"d", "wal_dir":null}"#,
    );
    pin::<rivals::Side>(
        r#"{"cluster_id":1, "answers":true, "has_leader":false, "is_recovered":true, "names":["a"],
            "client_urls":["u"], "own_revisions":null}"#,
    );
    pin::<keep::Kept>(r#"{"defeated":[1,2]}"#);
}

#[test]
fn notes() {
    pin::<members::MemberNote>(
        r#"{"id":null, "name":"a", "peer_urls":["u"], "note":"n", "is_replaceable":true}"#,
    );
}

#[test]
fn stopping() {
    use StopAction::*;
    let stoppable = [r#"{"reason":"r", "stoppable":true}"#, r#"{"reason":"r", "stoppable":false}"#];
    let cancelled = [r#"{"cancelled":true, "reason":"r"}"#, r#"{"cancelled":false, "reason":"r"}"#];
    for (action, name, [yes, no]) in [
        (Reserve, "reserve", stoppable),
        (Leave, "leave", stoppable),
        (DryRun, "dry-run", stoppable),
        (Cancel, "cancel", cancelled),
        (CancelLeaving, "cancel-leaving", cancelled),
    ] {
        assert_eq!((action.name(), pin::<StopAction>(&format!("{name:?}"))), (name, action));
        for (json, is_yes) in [(yes, true), (no, false)] {
            let answer: Answer = pin(json);
            assert_eq!(answer, Answer::new(action, is_yes, "r".into()));
            assert_eq!(answer.is_yes(), is_yes);
        }
    }
}

#[test]
fn load() {
    pin::<top::Report>(
        r#"{"member_id":1, "span_ms":2,
            "clients":[{"name":{"user":"a","address":"10.0.0.1"}, "calls":3, "bytes_in":4, "bytes_out":5, "refused":1}],
            "prefixes":[{"name":null, "calls":3, "bytes_in":4, "bytes_out":5, "refused":1}], "methods":[],
            "watchers":6, "watch_streams":7, "leases":8,
            "slowest":[{"method":"m", "client":{"user":null,"address":null}, "key":"k", "took_ms":9, "age_ms":10}],
            "holders":[{"client":{"user":"a","address":null}, "watchers":1, "streams":3, "leases":4, "tokens":5, "connections":2}],
            "refused_compaction":{"client":{"user":"a","address":null}, "age_ms":3}}"#,
    );
    pin::<limits::Report>(
        r#"{"member_id":1, "revision":2, "rules":[{"prefix":"p", "limit_bytes":null, "is_counted":true, "is_separate":true}],
            "uses":[{"prefix":"p", "rule":"r", "limit_bytes":3, "used_bytes":4, "refusals":5, "refused_age_ms":8,
            "is_separate":true}], "omitted":6,
            "ignored":[{"prefix":"p", "reason":"r"}], "refuses_new_folders":false, "quota_bytes":7, "compacts":true,
            "knows_separate_rules":true}"#,
    );
    pin::<usage::Running>(r#"{"bytes_in_use":1, "read_bytes":2, "walk":"f"}"#);
    let sums = r#"{"history_bytes":1, "history_versions":2, "keys":3, "live_bytes":4}"#;
    pin::<usage::Done>(&format!(
        r#"{{"exact":true, "groups":[["p",{sums}]], "revision":5, "total":{sums}}}"#
    ));
}

#[test]
fn process() {
    pin::<process::Status>(
        r#"{"cluster_id":1, "member_id":2, "process":3, "build":"b", "has_corruption_checks":true, "index":4,
            "revision":5, "compact_revision":4, "counts":{"leases":6, "auth_revision":7, "is_auth_enabled":true},
            "is_compacting":false, "is_repairing":false, "disarms":true, "database_bytes":8,
            "quota_bytes":null, "apply_checks":{"seen_at":3, "checks":"any_grant"}}"#,
    );
    // A default would read as the revision 0.
    assert!(serde_json::from_str::<process::Status>(r#"{"cluster_id":1}"#).is_err());
}

#[test]
fn optional_keys() {
    pin::<log::Survivor>(
        r#"{"cluster_id":1, "member_id":2, "last":{"term":3,"index":4}, "commit":5, "revision":6, "leader":7,
            "members":[], "has_pending_change":true, "has_alarm":true, "suspects":[8], "data_dir":"d",
            "wal_dir":"w", "apply_checks":"outer"}"#,
    );
    pin::<rivals::Side>(
        r#"{"cluster_id":1, "answers":true, "has_leader":true, "is_recovered":true, "is_stranger":true,
            "names":["a"], "client_urls":["u"], "own_revisions":2}"#,
    );

    let status = process::Status { token_digest: Some(1), checks_watches_ms: Some(2), ..Default::default() };
    let json = serde_json::to_value(status).unwrap();
    assert_eq!([&json["token_digest"], &json["checks_watches_ms"]], [1, 2]);
}

#[test]
fn short_messages() {
    pin::<process::Sighting>(r#"{"member_id":1}"#);
    pin::<release::Released>(r#"{"name":"a"}"#);
    pin::<Vec<apply_checks::ApplyChecks>>(r#"["any_grant", "current_root", "outer", "nested", "all"]"#);
}

#[test]
fn settings() {
    assert_eq!(settings::PATH, "/quorate/settings");
    pin::<settings::Settings>(r#"{"member_id":1, "flags":{"data-dir":"d"}, "peer_tls":"unset"}"#);
    pin::<Vec<settings::PeerTls>>(r#"["optional", "required"]"#);
}

#[test]
fn moves() {
    use moves::{Side, Stage};
    assert_eq!(moves::PATH, "/quorate/moves");
    pin::<moves::Rule>(r#"{"id":1, "stage":"fenced", "endpoints":"a,b", "base":2, "created":3}"#);
    pin::<moves::Unfinished>(r#"{"prefix":"p", "stage":"moved", "endpoints":"a"}"#);
    pin::<moves::Report>(
        r#"{"member_id":1, "revision":2, "has_snapshot":true, "compacts_by_revision":false, "txn_ops_max":3,
            "request_bytes_max":4, "database_bytes":5, "quota_bytes":6, "shared_lease":null}"#,
    );
    for name in ["copying", "fenced", "moved", "deleting", "finished", "arriving", "arrived", "aborted"] {
        assert_eq!(pin::<Stage>(&format!("{name:?}")).name(), name);
    }

    assert_eq!(Side::of_key(b"quorate/moves/out//a/"), Some((Side::Source, &b"/a/"[..])));
    assert_eq!(Side::of_key(b"quorate/moves/in/a"), Some((Side::Target, &b"a"[..])));
    for reserved in ["", "q", "quorate/", "quorate/moves/in/", "quorate/limits/a"] {
        assert_eq!(Side::of_key(&Side::Source.key(reserved.as_bytes())), None, "{reserved}");
    }
}
