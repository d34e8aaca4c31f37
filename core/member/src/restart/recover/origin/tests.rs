//! Pins the JSON that records a recovery, which other builds read.

use super::*;

/// Checks that a `T` keeps every byte of `json`, and adds none.
#[track_caller]
fn pin<T: serde::Serialize + serde::de::DeserializeOwned>(json: &str) {
    let json: String = json.split_whitespace().collect();
    let value: T = serde_json::from_str(&json).unwrap();
    assert_eq!(serde_json::to_string(&value).unwrap(), json);
}

#[test]
fn origin() {
    pin::<Origin>(
        r#"{"point":{"cluster_id":1, "member_id":2, "last":{"term":3,"index":4}, "old_revision":5,
            "revision":6, "first_revision":7, "member_ids":[2], "digest":8, "fate":"later"},
            "members":[{"id":2, "name":"a", "peer_urls":["u"], "is_voter":true}], "others":[], "is_newest":true,
            "is_unconfirmed":true}"#,
    );
    pin::<Vec<Fate>>(r#"["kept", "later", "other"]"#);
}

#[test]
fn an_origin_from_0_2_0_is_read() {
    let json = r#"{"point":{"cluster_id":1, "member_id":2, "last":{"term":3,"index":4}, "old_revision":5,
            "revision":6, "is_choice":true}, "members":[]}"#;
    let stored: serde_json::Value = serde_json::from_str(json).unwrap();
    let read = serde_json::to_value(serde_json::from_str::<Origin>(json).unwrap()).unwrap();

    for key in ["cluster_id", "member_id", "last", "old_revision", "revision"] {
        assert_eq!(read["point"][key], stored["point"][key], "{key}");
    }
}
