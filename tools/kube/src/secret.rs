//! Replaces the values of a Secret by their lengths.
//!
//! A note carries no digest, because a digest lets its reader test guesses of a password.

use serde_json::{Map, Value};

/// Every other field of a Secret is hidden, so that a field of a later release cannot leak.
const PUBLIC_FIELDS: [&str; 4] = ["apiVersion", "immutable", "kind", "type"];
/// In these annotations kubectl, kapp and Rancher keep a copy of the whole Secret.
const COPIES: [&str; 3] = [
    "kubectl.kubernetes.io/last-applied-configuration",
    "kapp.k14s.io/original",
    "objectset.rio.cattle.io/applied",
];

/// True for `PREFIX/secrets/NAMESPACE/NAME`, with any `--etcd-prefix`. Hide such a key's value if it does not decode.
#[must_use]
pub fn is_secret_key(key: &[u8]) -> bool {
    key.rsplit(|&byte| byte == b'/').nth(2) == Some(b"secrets")
}

/// Returns true if it has replaced anything.
pub(crate) fn hide(secret: &mut Map<String, Value>) -> bool {
    // Each value comes with a flag that is true for base64.
    let mut hidden: Vec<(&mut Value, bool)> = Vec::new();
    for (name, value) in secret {
        match (name.as_str(), value) {
            (name, _) if PUBLIC_FIELDS.contains(&name) => {}
            ("data" | "stringData", Value::Object(entries)) => {
                hidden.extend(entries.values_mut().map(|value| (value, name == "data")));
            }
            ("metadata", Value::Object(metadata)) => {
                hidden.extend(private_metadata(metadata).into_iter().map(|value| (value, false)));
            }
            (_, value) => hidden.push((value, false)),
        }
    }

    let has_hidden = !hidden.is_empty();
    for (value, is_base64) in hidden {
        *value = note(value, is_base64).into();
    }
    has_hidden
}

/// Returns the copies of the Secret, and the unknown fields, which have numbers as names.
fn private_metadata(metadata: &mut Map<String, Value>) -> Vec<&mut Value> {
    let mut private = Vec::new();
    for (name, value) in metadata {
        match (name.as_str(), value) {
            ("annotations", Value::Object(annotations)) => {
                let copies = annotations.iter_mut().filter(|(name, _)| COPIES.contains(&name.as_str()));
                private.extend(copies.map(|(_, copy)| copy));
            }
            (name, value) if name.parse::<u64>().is_ok() => private.push(value),
            _ => {}
        }
    }
    private
}

fn note(value: &Value, is_base64: bool) -> String {
    let bytes = match value {
        Value::String(text) if is_base64 => text.trim_end_matches('=').len() * 3 / 4,
        Value::String(text) => text.len(),
        other => other.to_string().len(),
    };
    format!("(hidden, {bytes} {})", if bytes == 1 { "byte" } else { "bytes" })
}
