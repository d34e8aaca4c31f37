//! Pins the JSON of etcd's peer routes.

use super::*;

/// Checks that a `T` keeps every byte of `json`, and adds none.
#[track_caller]
fn pin<T: serde::Serialize + serde::de::DeserializeOwned>(json: &str) {
    let json: String = json.split_whitespace().collect();
    let value: T = serde_json::from_str(&json).unwrap();
    assert_eq!(serde_json::to_string(&value).unwrap(), json);
}

#[test]
fn members_and_versions() {
    pin::<Member>(r#"{"id":1, "peerURLs":["u"], "isLearner":true, "name":"a", "clientURLs":["c"]}"#);
    pin::<Versions>(r#"{"etcdserver":"3.6.1", "etcdcluster":"3.6.0", "storage":"3.5.0"}"#);
}

#[test]
fn hashes() {
    let json = r#"{"header":{"revision":1}, "hash":2, "compact_revision":3, "hash_revision":4}"#;
    let read: HashKvResponse = serde_json::from_str(json).unwrap();
    assert_eq!((read.header.revision, read.hash, read.compact_revision, read.hash_revision), (1, 2, 3, 4));
}
