//! Makes responses comparable by replacing the values that vary between servers with fixed ones.
//!
//! Zero is not masked, so that a missing ID or term still shows as a difference.

use prost_reflect::{DynamicMessage, MapKey, ReflectMessage, Value};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// The numeric fields in which every value other than 0 is replaced by 1, as pairs of message name and field name.
const NUMBERS: &[(&str, &str)] = &[
    ("etcdserverpb.ResponseHeader", "cluster_id"),
    ("etcdserverpb.ResponseHeader", "member_id"),
    ("etcdserverpb.ResponseHeader", "raft_term"),
    ("etcdserverpb.Member", "ID"),
    ("etcdserverpb.AlarmMember", "memberID"),
    ("etcdserverpb.StatusResponse", "dbSize"),
    ("etcdserverpb.StatusResponse", "dbSizeInUse"),
    ("etcdserverpb.StatusResponse", "leader"),
    ("etcdserverpb.StatusResponse", "raftIndex"),
    ("etcdserverpb.StatusResponse", "raftTerm"),
    ("etcdserverpb.StatusResponse", "raftAppliedIndex"),
    ("etcdserverpb.HashResponse", "hash"),
];
/// Byte strings above this length are replaced by their length and digest.
const BYTES_SHOWN_MAX: usize = 96;
/// A run of at least this many hexadecimal digits is masked, such as a server-chosen lease ID in a lock key.
const HEX_DIGITS_MIN: usize = 14;
/// When a response contains a number that a script's `let` step stored, the number is replaced by this value plus the
/// variable's index.
const VARIABLE_BASE: i64 = 777_000_000;

/// The values that are specific to one server and run.
#[derive(Debug, Default)]
pub struct MaskContext {
    /// The server's URLs and their placeholders.
    pub texts: Vec<(String, &'static str)>,
    /// The variables set by `let`, by name.
    pub variables: BTreeMap<String, Variable>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Variable {
    Number(i128),
    Text(String),
}

impl MaskContext {
    /// Replaces each `$NAME` in `text` with the variable's value.
    pub fn substitute(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for (name, value) in &self.variables {
            let value = match value {
                Variable::Number(number) => number.to_string(),
                Variable::Text(text) => text.clone(),
            };
            text = text.replace(&format!("${name}"), &value);
        }
        text
    }
}

/// Masks a message in place.
pub fn mask(message: &mut DynamicMessage, context: &MaskContext) {
    let name = message.descriptor().full_name().to_owned();
    if name == "etcdserverpb.LeaseTimeToLiveResponse" {
        mask_ttl(message);
        // Keys of a lease come in any order.
        if let Some(Value::List(keys)) = message.get_field_by_name_mut("keys") {
            keys.sort_by(|a, b| a.as_bytes().cmp(&b.as_bytes()));
        }
    }
    let fields: Vec<_> = message.fields().map(|(field, _)| field).collect();
    for field in fields {
        let hidden = NUMBERS.contains(&(name.as_str(), field.name()));
        let token = name == "etcdserverpb.AuthenticateResponse" && field.name() == "token";
        let value = message.get_field_mut(&field);
        if let (Value::List(members), "members") = (&mut *value, field.name()) {
            sort_by_url(members);
        }
        match value {
            Value::U64(number) if hidden => *number = (*number).min(1),
            Value::U32(number) if hidden => *number = (*number).min(1),
            Value::I64(number) if hidden => *number = i64::from(*number != 0),
            Value::String(text) if token => "TOKEN".clone_into(text),
            other => mask_value(other, context),
        }
    }
}

fn mask_value(value: &mut Value, context: &MaskContext) {
    match value {
        Value::Message(inner) => mask(inner, context),
        Value::List(list) => list.iter_mut().for_each(|item| mask_value(item, context)),
        Value::Map(map) => map.iter_mut().for_each(|(_, item): (&MapKey, _)| mask_value(item, context)),
        Value::String(text) => *text = mask_text(text, context),
        Value::Bytes(bytes) if bytes.len() > BYTES_SHOWN_MAX => {
            let digest = Sha256::digest(&bytes[..]);
            *bytes = format!("<{} bytes, SHA-256 {:02x}{:02x}>", bytes.len(), digest[0], digest[1]).into();
        }
        Value::Bytes(bytes) => {
            if let Ok(text) = std::str::from_utf8(bytes) {
                *bytes = mask_text(text, context).into();
            }
        }
        Value::I64(number) => {
            if let Some(index) =
                context.variables.values().position(|value| *value == Variable::Number((*number).into()))
            {
                *number = VARIABLE_BASE + i64::try_from(index).expect("few");
            }
        }
        Value::Bool(_)
        | Value::I32(_)
        | Value::U32(_)
        | Value::U64(_)
        | Value::F32(_)
        | Value::F64(_)
        | Value::EnumNumber(_) => {}
    }
}

/// Sorts members by peer URL. Servers return them sorted by ID, but the IDs depend on when the members were added. A
/// list that is not sorted by ID is a server error, and is left unchanged so that the error shows.
fn sort_by_url(members: &mut [Value]) {
    let field = |member: &Value, name: &str| {
        member.as_message().and_then(|m| m.get_field_by_name(name)).map(std::borrow::Cow::into_owned)
    };
    let ids: Vec<_> = members.iter().map(|m| field(m, "ID").and_then(|id| id.as_u64())).collect();
    if ids.is_sorted() {
        members.sort_by_key(|member| format!("{:?}", field(member, "peerURLs")));
    }
}

/// Seconds by which a lease's remaining TTL may exceed the granted TTL, because a new leader extends every lease by the
/// election timeout.
const EXTENSION_SECONDS: i64 = 1;

/// Replaces a lease's remaining TTL with its granted TTL, if the remaining TTL is plausible.
fn mask_ttl(message: &mut DynamicMessage) {
    let number = |name: &str| message.get_field_by_name(name).and_then(|value| value.as_i64()).unwrap_or(0);
    let left = number("TTL");
    let granted = number("grantedTTL");
    if granted > 0 && (1..=granted + EXTENSION_SECONDS).contains(&left) {
        message.set_field_by_name("TTL", Value::I64(granted));
    }
}

/// Masks the server's URLs and long hexadecimal numbers. In the text of an alarm in a Status response, also masks the
/// member ID and normalizes the spaces, which Go's protobuf library varies.
pub fn mask_text(text: &str, context: &MaskContext) -> String {
    // Go's protobuf library picks a space or a no-break space here, depending on a hash of the binary.
    let mut text = text.replace("proto:\u{a0}", "proto: ");
    for (from, to) in &context.texts {
        text = text.replace(from, to);
    }
    if text.starts_with("memberID:") {
        let digits = text["memberID:".len()..].chars().take_while(char::is_ascii_digit).count();
        let rest = text["memberID:".len() + digits..].split_whitespace().collect::<Vec<_>>().join(" ");
        text = format!("memberID:1 {rest}");
    }
    let mut out = String::new();
    let mut run = String::new();
    for c in text.chars().chain([' ']) {
        if c.is_ascii_hexdigit() {
            run.push(c);
            continue;
        }
        out.push_str(if run.len() >= HEX_DIGITS_MIN { "HEX" } else { &run });
        run.clear();
        out.push(c);
    }
    out.pop();
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts() {
        let context = MaskContext {
            texts: vec![("http://127.0.0.1:1".into(), "CLIENT_URL")],
            variables: BTreeMap::new(),
        };
        for (text, masked) in [
            ("http://127.0.0.1:1/x", "CLIENT_URL/x"),
            ("memberID:99  alarm:NOSPACE", "memberID:1 alarm:NOSPACE"),
            ("lock/694d9a1b2c3d4e5f", "lock/HEX"),
            ("lock/7b", "lock/7b"),
        ] {
            assert_eq!(mask_text(text, &context), masked);
        }
    }
}
