//! Shows times, quantities and the other messages that are not objects in JSON.

use jiff::Timestamp;
use serde_json::{Map, Value, json};

use crate::table::{Field, Form};

/// `object` has the decoded `fields` of the message. It stays an object if it has others, or is out of range.
pub(crate) fn apply(form: Form, fields: &[Field], mut object: Map<String, Value>) -> Value {
    if object.keys().any(|name| fields.iter().all(|field| field.name != name)) {
        return object.into();
    }

    let int = |name| object.get(name).and_then(Value::as_i64).unwrap_or(0);
    let value = match form {
        Form::Time | Form::MicroTime if object.is_empty() => Some(Value::Null),
        Form::Time => Timestamp::from_second(int("seconds")).ok().map(|time| format!("{time:.0}").into()),
        Form::MicroTime => micro_time(int("seconds"), int("nanos")).map(|time| format!("{time:.6}").into()),
        Form::IntOrString if int("type") == 0 => Some(int("int").into()),
        Form::IntOrString => object.remove("string"),
        Form::First => Some(fields.iter().find_map(|field| object.remove(field.name)).unwrap_or(Value::Null)),
        Form::List => Some(object.remove("items").unwrap_or(json!([]))),
    };
    value.unwrap_or(object.into())
}

fn micro_time(seconds: i64, nanos: i64) -> Option<Timestamp> {
    Timestamp::from_microsecond(seconds.checked_mul(1_000_000)?.checked_add(nanos / 1000)?).ok()
}
