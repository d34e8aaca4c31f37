//! Pins the JSON that a repair sends, which other builds read.

use super::protocol::{Answer, Query, Step, Wish};

/// Checks that a `T` keeps every byte of `json`, and adds none.
#[track_caller]
fn pin<T: serde::Serialize + serde::de::DeserializeOwned>(json: &str) {
    let json: String = json.split_whitespace().collect();
    let value: T = serde_json::from_str(&json).unwrap();
    assert_eq!(serde_json::to_string(&value).unwrap(), json);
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
