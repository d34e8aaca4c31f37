//! Formats protobuf messages by reflection, in Go's one-line text format.

use std::fmt::Write as _;

use bytes::Bytes;
use notation::quote;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, Value};

/// The descriptors of etcd's messages.
pub struct Schema(DescriptorPool);

impl Schema {
    pub fn new() -> Schema {
        Schema(
            DescriptorPool::decode(proto::DESCRIPTORS).expect("a test compares them with the generated code"),
        )
    }

    /// Formats `bytes` like `name:{field:1 other:"text"}`. Returns `None` if they do not decode as type `message`.
    pub fn text(&self, message: &str, bytes: Bytes) -> Option<String> {
        let descriptor = self.0.get_message_by_name(message)?;
        DynamicMessage::decode(descriptor, bytes).ok().map(|message| fields(&message))
    }
}

fn fields(message: &DynamicMessage) -> String {
    let mut out = String::new();
    for (field, value) in message.fields() {
        let values = value.as_list().unwrap_or(std::slice::from_ref(value));
        for value in values {
            let separator = if out.is_empty() { "" } else { " " };
            write!(out, "{separator}{}:{}", field.name(), format_value(&field.kind(), value))
                .expect("writing to a String cannot fail");
        }
    }
    out
}

fn format_value(kind: &Kind, value: &Value) -> String {
    match value {
        Value::Message(message) => format!("{{{}}}", fields(message)),
        Value::String(text) => quote(text),
        Value::Bytes(bytes) => quote(bytes),
        Value::EnumNumber(number) => {
            let name = kind.as_enum().and_then(|names| names.get_value(*number));
            name.map_or_else(|| number.to_string(), |name| name.name().to_owned())
        }
        Value::Bool(value) => value.to_string(),
        Value::I32(value) => value.to_string(),
        Value::I64(value) => value.to_string(),
        Value::U32(value) => value.to_string(),
        Value::U64(value) => value.to_string(),
        Value::F32(value) => value.to_string(),
        Value::F64(value) => value.to_string(),
        Value::List(_) | Value::Map(_) => {
            unreachable!("the caller iterates over lists, and etcd has no maps")
        }
    }
}
