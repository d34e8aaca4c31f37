//! Turns an object in Kubernetes' protobuf envelope into the JSON that the API server would send.
//!
//! No field is dropped. One that the table lacks, or that does not match the table, is named by its number.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Map, Value, json};

use crate::table::{self, Element, Field, Presence, Shape};
use crate::{cbor, forms};
use proto::fields::{Value as Wire, split};

/// Messages that are nested deeper are shown as bytes. This bounds the stack, and how often a byte is examined.
/// Built-in kinds have about 12 levels.
const DEPTH_MAX: usize = 64;
/// An object with more messages is not decoded, because two bytes of protobuf can take 700 as JSON. An object of
/// 1.5 MiB, which is etcd's usual limit, has fewer unless its messages average less than 16 bytes.
const MESSAGES_MAX: usize = 100_000;
/// The only field that an unknown kind is assumed to have.
const METADATA: Field = Field {
    number: 1,
    name: "metadata",
    presence: Presence::AsStored,
    shape: Shape::Single,
    element: Element::Message(("meta.k8s.io/v1", "ObjectMeta")),
};

type Object = Map<String, Value>;

/// Decodes a `runtime.Unknown`, which has the API version, the kind and the object.
pub(crate) fn decode(envelope: &[u8]) -> Option<Value> {
    let envelope = split(envelope)?;
    let type_meta = split(bytes_of(&envelope, 1)?)?;
    let text = |number| str::from_utf8(bytes_of(&type_meta, number)?).ok();
    let api_version = text(1)?;
    let kind = text(2)?;

    let fields = table::message((api_version, kind)).map_or(&[METADATA][..], |message| &message.fields);
    let mut decoder = Decoder::default();
    let mut object = decoder.message(bytes_of(&envelope, 2)?, fields)?;
    object.insert("apiVersion".into(), api_version.into());
    object.insert("kind".into(), kind.into());

    (decoder.messages <= MESSAGES_MAX).then(|| object.into())
}

#[derive(Default)]
struct Decoder {
    depth: usize,
    messages: usize,
}

impl Decoder {
    /// Fails only before it has decoded a field, so that a caller's second attempt repeats no deep work.
    fn message(&mut self, bytes: &[u8], fields: &[Field]) -> Option<Object> {
        if self.depth == DEPTH_MAX || self.messages > MESSAGES_MAX {
            return None;
        }
        let stored = split(bytes)?;

        self.messages += 1;
        self.depth += 1;
        let mut object = Object::new();
        let mut unknown = BTreeMap::<u64, Vec<Value>>::new();
        for (number, value) in stored {
            let number = u64::from(number);
            let field = fields.iter().find(|field| field.number == number);
            if field.and_then(|field| self.insert(&mut object, field, value)).is_none() {
                unknown.entry(number).or_default().push(self.guess(value));
            }
        }
        self.depth -= 1;

        for field in fields.iter().filter(|field| field.presence == Presence::NullIfAbsent) {
            object.entry(field.name).or_insert(Value::Null);
        }
        for (number, mut values) in unknown {
            object
                .insert(number.to_string(), if values.len() == 1 { values.remove(0) } else { values.into() });
        }
        Some(object)
    }

    /// Returns `None` if `value` does not match `field`.
    fn insert(&mut self, object: &mut Object, field: &Field, value: Wire<&[u8]>) -> Option<()> {
        match field.shape {
            Shape::Single => match self.element(field.element, value)? {
                Value::Object(inner) if field.name.is_empty() => inline(object, field.number, inner),
                value if field.presence == Presence::OmitZero && is_zero(&value) => {}
                value => _ = object.insert(field.name.into(), value),
            },
            Shape::List => {
                let item = self.element(field.element, value)?;
                object.entry(field.name).or_insert(json!([])).as_array_mut()?.push(item);
            }
            Shape::Map => {
                let (key, value) = self.map_entry(field.element, value)?;
                object.entry(field.name).or_insert(json!({})).as_object_mut()?.insert(key, value);
            }
        }
        Some(())
    }

    fn map_entry(&mut self, element: Element, entry: Wire<&[u8]>) -> Option<(String, Value)> {
        let Wire::Bytes(entry) = entry else { return None };
        let (key, value) = match split(entry)?[..] {
            [(1, Wire::Bytes(key)), (2, value)] => (key, value),
            // Go writes no value for nil bytes, and reads them as empty.
            [(1, Wire::Bytes(key))] => (key, Wire::Bytes(&b""[..])),
            _ => return None,
        };
        Some((String::from_utf8_lossy(key).into(), self.element(element, value)?))
    }

    fn element(&mut self, element: Element, value: Wire<&[u8]>) -> Option<Value> {
        Some(match (element, value) {
            (Element::Bool, Wire::Number(value)) => (value != 0).into(),
            (Element::Int, Wire::Number(value)) => (value as i64).into(),
            (Element::Float, Wire::Fixed64(bits)) => float(f64::from_bits(bits)),
            (Element::String, Wire::Bytes(bytes)) => String::from_utf8_lossy(bytes).into(),
            (Element::Bytes, Wire::Bytes(bytes)) => BASE64_STANDARD.encode(bytes).into(),
            (Element::Json, Wire::Bytes(b"")) => Value::Null,
            (Element::Json, Wire::Bytes(bytes)) => {
                serde_json::from_slice(bytes).ok().or_else(|| cbor::decode(bytes))?
            }
            (Element::Message(name), Wire::Bytes(bytes)) => {
                let message = table::message(name)?;
                let object = self.message(bytes, &message.fields)?;
                match message.form {
                    Some(form) => forms::apply(form, &message.fields, object),
                    None => object.into(),
                }
            }
            _ => return None,
        })
    }

    /// Shows a value of unknown type. Bytes become a line of text, a message, other text or base64, whichever fits first.
    fn guess(&mut self, value: Wire<&[u8]>) -> Value {
        let bytes = match value {
            Wire::Number(number) | Wire::Fixed64(number) => return (number as i64).into(),
            Wire::Fixed32(number) => return number.into(),
            Wire::Bytes(bytes) => bytes,
        };

        let text = str::from_utf8(bytes).ok();
        let line = text.filter(|text| !text.contains(char::is_control)).map(Value::from);
        line.or_else(|| self.message(bytes, &[]).map(Value::from))
            .or_else(|| text.map(Value::from))
            .unwrap_or_else(|| BASE64_STANDARD.encode(bytes).into())
    }
}

/// Returns the content of the last field with this number, if that is a string, bytes or a message.
fn bytes_of<'a>(fields: &[(u32, Wire<&'a [u8]>)], number: u32) -> Option<&'a [u8]> {
    match fields.iter().rfind(|(found, _)| *found == number)? {
        (_, Wire::Bytes(bytes)) => Some(bytes),
        _ => None,
    }
}

/// An unknown field of the inlined message gets both numbers, such as `2.31`, because the outer one may use its own.
fn inline(outer: &mut Object, number: u64, inner: Object) {
    for (name, value) in inner {
        let is_unknown = name.starts_with(|c: char| c.is_ascii_digit());
        outer.insert(if is_unknown { format!("{number}.{name}") } else { name }, value);
    }
}

fn is_zero(value: &Value) -> bool {
    value.is_null() || value == false || value == 0 || value == ""
}

/// Go writes a whole number without a point.
fn float(value: f64) -> Value {
    if value.fract() == 0.0 && value.abs() < i64::MAX as f64 { (value as i64).into() } else { value.into() }
}
