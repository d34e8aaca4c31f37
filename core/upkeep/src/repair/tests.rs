//! Pins the JSON that a repair stores and sends, which other builds read.

use super::{
    files::{DamageMarker, FailedRead, Stage},
    protocol::{Answer, Query, Step, Wish},
};

/// Checks that a `T` keeps every byte of `json`, and adds none.
#[track_caller]
fn pin<T: serde::Serialize + serde::de::DeserializeOwned>(json: &str) {
    let json: String = json.split_whitespace().collect();
    let value: T = serde_json::from_str(&json).unwrap();
    assert_eq!(serde_json::to_string(&value).unwrap(), json);
}

#[test]
fn files() {
    pin::<DamageMarker>(
        r#"{"damage":{"part":"log", "evidence":"e"}, "stage":"refill",
            "admission":{"member_id":1, "cluster_id":2, "term":3, "barrier":4,
            "members":[{"id":1, "peerURLs":["u"]}]}}"#,
    );
    pin::<DamageMarker>(
        r#"{"damage":{"part":"database", "evidence":"e"}, "stage":"found", "admission":null}"#,
    );
    pin::<Vec<Stage>>(r#"["no_log", "found", "remove_old_copies", "move_aside", "create_log", "refill"]"#);
    pin::<FailedRead>(r#"{"evidence":"e", "has_failed_start":true, "needs_refill":true}"#);
}

#[test]
fn messages() {
    pin::<Query>(r#"{"cluster_id":1, "member_id":2, "step":"refills_log", "wish":"forget", "successor":3}"#);
    let status = serde_json::to_string(&messages::process::Status::default()).unwrap();
    pin::<Answer>(
        &(r#"{"member_id":1, "term":2, "leader":3, "commit":5, "applied":4,
            "members":[{"id":1, "peerURLs":["u"]}], "is_sender_removed":true, "step":"refills_log",
            "can_offer":true, "is_sending":true, "barrier":6, "status":"#
            .to_owned()
            + &status
            + "}"),
    );
    pin::<Vec<Step>>(r#"["fetches_database", "awaits_majority", "refills_log", "awaits_new_term"]"#);
    pin::<Vec<Wish>>(r#"["forget", "database"]"#);
}
