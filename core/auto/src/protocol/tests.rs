//! Pins the JSON that hosts store and exchange, which the last release reads too.

use super::*;

/// Checks that a `T` keeps every byte of `json`, and adds none.
#[track_caller]
fn pin<T: serde::Serialize + serde::de::DeserializeOwned>(json: &str) {
    let json: String = json.split_whitespace().collect();
    let value: T = serde_json::from_str(&json).unwrap();
    assert_eq!(serde_json::to_string(&value).unwrap(), json);
}

#[test]
fn ticket() {
    pin::<data_dir::Ticket<Candidacy>>(
        r#"{"host":{"peer_urls":["u"], "name":"a", "nonce":1},
            "plans":[{"ballot":2, "hosts":[], "size":3}], "joins_only":true, "moving_to":4}"#,
    );
}

#[test]
fn query() {
    pin::<Query>(
        r#"{"cluster_id":1, "member_id":2, "applicant":{"peer_urls":["u"], "name":"a", "nonce":3},
            "peer_urls":["u"], "registered_urls":["r"], "token":"t", "quota_bytes":4,
            "lineage":{"ancestors":{"5":null}, "rivals":[6], "defeated":{"7":8}}}"#,
    );
}

#[test]
fn reports() {
    pin::<Report>(
        r#"{"empty":{"host":{"peer_urls":["u"], "name":"a", "nonce":1}, "token":"t", "size":3,
            "listed":[], "plan":{"ballot":2, "hosts":[], "size":3}}}"#,
    );
    pin::<Report>(
        r#"{"member":{"cluster_id":1,
            "lineage":{"ancestors":{}, "rivals":[3], "defeated":{}}, "disputes":[4],
            "position":{"last":{"term":5,"index":7}, "committed":{"term":5,"index":6}, "revision":8},
            "cluster_version":"3.6", "member_id":9, "size":3, "is_starting":true, "is_stopping":true,
            "token_differs":true, "has_token":true, "leader":10, "applied_index":11,
            "members":[{"id":9, "peerURLs":["u"]}], "auto_members":[9], "is_unused":true,
            "silent_ms":{"9":12}, "unsteady_ms":{"9":13}, "uptime_ms":14, "disk_wait_ms":15,
            "sender_is_removed":true, "obstacle":"o", "is_full":true, "quota_bytes":16}}"#,
    );
}

#[test]
fn stopping() {
    pin::<StopQuery>(r#"{"cluster_id":1, "member":"a", "action":"leave"}"#);
    pin::<Vec<Verdict>>(r#"[{"yes":"r"}, {"no":"r"}, {"unknown_member":"r"}]"#);
}

/// A default would read as a log without entries, or as a process that has just restarted.
#[test]
fn a_report_that_lacks_a_field_is_invalid() {
    for field in ["position", "auto_members", "uptime_ms", "is_full"] {
        let mut report = serde_json::to_value(MemberReport::default()).unwrap();
        report.as_object_mut().unwrap().remove(field).unwrap();
        assert!(serde_json::from_value::<MemberReport>(report).is_err(), "{field}");
    }
}
