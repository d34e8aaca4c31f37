//! Tests [`decode`] with hand-built values.

use serde_json::{Value, json};

use crate::{Object, Secrets, Stored, decode, is_secret_key};

fn varint(value: u64) -> Vec<u8> {
    if value < 0x80 { vec![value as u8] } else { [vec![value as u8 | 0x80], varint(value >> 7)].concat() }
}

fn int(number: u64, value: i64) -> Vec<u8> {
    [varint(number << 3), varint(value as u64)].concat()
}

fn bytes(number: u64, content: impl AsRef<[u8]>) -> Vec<u8> {
    let content = content.as_ref();
    [varint((number << 3) | 2), varint(content.len() as u64), content.to_vec()].concat()
}

fn message(number: u64, fields: &[Vec<u8>]) -> Vec<u8> {
    bytes(number, fields.concat())
}

fn entry(number: u64, key: &str, value: &str) -> Vec<u8> {
    message(number, &[bytes(1, key), bytes(2, value)])
}

fn stored(api_version: &str, kind: &str, fields: &[Vec<u8>]) -> Vec<u8> {
    [b"k8s\0".to_vec(), entry(1, api_version, kind), message(2, fields)].concat()
}

fn object(value: &[u8], secrets: Secrets) -> Object {
    match decode(value, secrets) {
        Some(Stored::Object(object)) => object,
        other => panic!("{other:?}"),
    }
}

fn pod() -> Vec<u8> {
    let managed = message(17, &[message(7, &[bytes(1, r#"{"f:spec":{}}"#)])]);
    let metadata = message(1, &[bytes(1, "a"), bytes(2, ""), message(8, &[int(1, 86_400)]), managed]);
    let volume = message(1, &[bytes(1, "v"), message(2, &[message(2, &[]), int(99, 7)])]);
    let limits = message(8, &[message(1, &[bytes(1, "cpu"), message(2, &[bytes(1, "500m")])])]);
    let port = message(1, &[int(1, 1), int(2, 0), bytes(3, "http")]);
    let probe = message(10, &[message(1, &[message(3, &[port])])]);
    let container = message(2, &[bytes(1, ""), bytes(4, "-v"), bytes(4, "a\nb\n"), limits, probe]);
    stored("v1", "Pod", &[metadata, message(2, &[volume, container, int(4, 0), int(11, 0), int(25, -1)])])
}

#[test]
fn a_pod_reads_as_with_kubectl() {
    let mut pod = object(&pod(), Secrets::Hide);
    pod.set_resource_version(7);
    let expected = r#"apiVersion: v1
kind: Pod
metadata:
  creationTimestamp: "1970-01-02T00:00:00Z"
  managedFields:
  - fieldsV1:
      f:spec: {}
  name: a
  resourceVersion: "7"
spec:
  containers:
  - args:
    - -v
    - |
      a
      b
    livenessProbe:
      tcpSocket:
        port: http
    name: ""
    resources:
      limits:
        cpu: 500m
  priority: -1
  terminationGracePeriodSeconds: 0
  volumes:
  - "2.99": 7
    emptyDir: {}
    name: v
"#;
    assert_eq!((pod.yaml().as_str(), pod.has_hidden_values()), (expected, false));
}

#[test]
fn unknown_kinds_and_mismatched_fields_are_named_by_number() {
    let spec = message(2, &[int(1, 5), int(1, 6), bytes(2, "text"), bytes(3, b"\xff")]);
    let value = stored("a.example/v9", "New", &[message(1, &[bytes(1, "a"), int(3, 1)]), spec]);
    let expected = json!({
        "apiVersion": "a.example/v9", "kind": "New", "metadata": {"name": "a", "3": 1},
        "2": {"1": [5, 6], "2": "text", "3": "/w=="},
    });
    assert_eq!(object(&value, Secrets::Hide).json(), &expected);
}

#[test]
fn a_secret_shows_only_lengths() {
    let copy = entry(12, "kubectl.kubernetes.io/last-applied-configuration", "swordfish");
    let metadata = message(1, &[copy, entry(12, "owner", "me"), bytes(99, "swordfish")]);
    let damaged = bytes(2, "swordfish");
    let fields = [metadata, entry(2, "a", "four"), entry(4, "b", "swordfish"), bytes(3, "Opaque"), damaged];
    let protobuf = stored("v1", "Secret", &fields);
    let shown = object(&protobuf, Secrets::Show);
    assert_eq!((&shown.json()["data"]["a"], shown.has_hidden_values()), (&json!("Zm91cg=="), false));
    for value in [protobuf, shown.json().to_string().into_bytes()] {
        let hidden = object(&value, Secrets::Hide);
        let yaml = hidden.yaml();
        assert!(hidden.has_hidden_values() && !yaml.contains("swordfish"), "{yaml}");
        assert!(["a: (hidden, 4 bytes)", "owner: me", "type: Opaque"].iter().all(|line| yaml.contains(line)));
    }
}

#[test]
fn keys_of_secrets_are_recognized_under_any_prefix() {
    assert!(is_secret_key(b"/registry/secrets/a/b") && is_secret_key(b"/x/y/secrets/secrets/secrets"));
    assert!(!is_secret_key(b"/registry/configmaps/secrets/a") && !is_secret_key(b"secrets"));
}

#[test]
fn an_encrypted_value_names_its_key() {
    let expected = Stored::Encrypted { provider: "kms".into(), key_name: "vault".into() };
    assert_eq!(decode(b"k8s:enc:kms:v2:vault:\xff:\0", Secrets::Show), Some(expected));
}

#[test]
fn other_values_are_not_objects() {
    let huge_length = b"k8s\0\x0a\xff\xff\xff\xff\xff\xff\xff\xff\x7f";
    for value in [&b""[..], b"text", b"[]", br#"{"kind":"Pod"}"#, b"k8s\0", b"k8s:enc:kms", huge_length] {
        assert_eq!(decode(value, Secrets::Show), None);
    }
    assert_eq!(decode(&b"[".repeat(1 << 20), Secrets::Show), None);
    let containers = message(2, &[bytes(2, "").repeat(1 << 19)]);
    assert_eq!(decode(&stored("v1", "Pod", &[containers]), Secrets::Show), None);
}

#[test]
fn damaged_and_deep_values_print_safely() {
    let pod = pod();
    let mut printed = 0;
    for (at, byte) in (0..pod.len()).flat_map(|at| [0, 0x1b, 0x7f, 0x80, 0xff].map(|byte| (at, byte))) {
        assert_eq!(decode(&pod[..at], Secrets::Hide), None);
        let damaged = [&pod[..at], &[byte], &pod[at + 1..]].concat();
        if let Some(Stored::Object(object)) = decode(&damaged, Secrets::Hide) {
            assert!(object.yaml().chars().all(|c| c == '\n' || !c.is_control()));
            printed += 1;
        }
    }
    assert!(printed > pod.len());
    let deep = (0..10_000).fold(Vec::new(), |inner, _| bytes(2, inner));
    assert!(
        object(&stored("a/v1", "A", std::slice::from_ref(&deep)), Secrets::Hide).yaml().len()
            < 2 * deep.len()
    );
}

#[test]
fn scalars_are_quoted_where_a_parser_could_misread_them() {
    let line = |value: Value| crate::yaml::document(&json!([value]));
    for text in ["", "yes", "OFF", "~", "1e3", "0x10", "1_000", "1:30", "2024-02-29", "-", "<<"] {
        assert_eq!(line(text.into()), format!("- \"{text}\"\n"));
    }
    for text in ["10.0.0.1", "1Gi", "--flag=a", "größe", "e\u{301}"] {
        assert_eq!(line(text.into()), format!("- {text}\n"));
    }
    assert_eq!(line("it's: a".into()), "- 'it''s: a'\n");
    assert_eq!(line("\x1b\u{9b}\u{202e}\u{2028}\n".into()), "- \"\\u001B\\u009B\\u202E\\u2028\\n\"\n");
    assert_eq!(line(" a\n\n".into()), "- |2+\n   a\n\n");
    assert_eq!(line(1e30.into()), "- 1.0e+30\n");
}
