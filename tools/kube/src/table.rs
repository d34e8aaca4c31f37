//! Reads `kubernetes.txt`, the table of field names that the program in `generate/` prints.
//!
//! A line `[API_VERSION]` begins a section. Every other line is a message: its name, `=FORM` if JSON does not show it
//! as an object, and its fields as `NUMBER:NAME:TYPE`. An empty name inlines the field's own fields. A name may end in
//! a mark of [`Presence`]. A type is a scalar or a message, after `[]` for a list or `{}` for a map. A message of
//! another section is written `API_VERSION.NAME`.

use std::collections::HashMap;
use std::sync::LazyLock;

static MESSAGES: LazyLock<HashMap<Name<'static>, Message>> =
    LazyLock::new(|| parse(include_str!("../kubernetes.txt")));

/// An API version, and the name of a message in it.
pub(crate) type Name<'a> = (&'a str, &'a str);

pub(crate) struct Message {
    pub(crate) form: Option<Form>,
    pub(crate) fields: Vec<Field>,
}

/// How JSON shows a message whose Go type has its own `MarshalJSON`.
#[derive(Clone, Copy)]
pub(crate) enum Form {
    Time,
    MicroTime,
    IntOrString,
    /// The value of the first field, in the table's order, that is present.
    First,
    /// The value of the only field, which is a list.
    List,
}

pub(crate) struct Field {
    pub(crate) number: u64,
    pub(crate) name: &'static str,
    pub(crate) presence: Presence,
    pub(crate) shape: Shape,
    pub(crate) element: Element,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Presence {
    /// No mark: JSON has the field if protobuf has it.
    AsStored,
    /// `?`: JSON omits the zero value, which protobuf stores.
    OmitZero,
    /// `!`: JSON has `null` if protobuf lacks the field.
    NullIfAbsent,
}

#[derive(Clone, Copy)]
pub(crate) enum Shape {
    Single,
    List,
    Map,
}

#[derive(Clone, Copy)]
pub(crate) enum Element {
    Bool,
    Int,
    Float,
    String,
    Bytes,
    /// Bytes that hold a JSON document.
    Json,
    Message(Name<'static>),
}

pub(crate) fn message<'a>(name: Name<'a>) -> Option<&'a Message> {
    let messages: &HashMap<Name<'a>, Message> = &MESSAGES;
    messages.get(&name)
}

fn parse(table: &'static str) -> HashMap<Name<'static>, Message> {
    let mut messages = HashMap::new();
    let mut section = "";
    for line in table.lines().filter(|line| !line.starts_with('#')) {
        if line.starts_with('[') {
            section = line.trim_matches(['[', ']']);
            continue;
        }

        let (head, fields) = line.split_once(' ').unwrap_or((line, ""));
        let (name, form) = head.split_once('=').map_or((head, None), |(name, text)| (name, Some(form(text))));
        let fields =
            fields.split_whitespace().map(|text| field(text, section).expect("a field of the table"));
        messages.insert((section, name), Message { form, fields: fields.collect() });
    }
    messages
}

fn form(text: &str) -> Form {
    match text {
        "time" => Form::Time,
        "microtime" => Form::MicroTime,
        "intorstring" => Form::IntOrString,
        "first" => Form::First,
        "list" => Form::List,
        _ => panic!("the table has the unknown form {text}"),
    }
}

fn field(text: &'static str, section: &'static str) -> Option<Field> {
    let (number, rest) = text.split_once(':')?;
    let (name, type_name) = rest.split_once(':')?;
    let presence = match name.chars().last() {
        Some('?') => Presence::OmitZero,
        Some('!') => Presence::NullIfAbsent,
        _ => Presence::AsStored,
    };

    let (shape, element) = match type_name.split_at_checked(2) {
        Some(("[]", element)) => (Shape::List, element),
        Some(("{}", element)) => (Shape::Map, element),
        _ => (Shape::Single, type_name),
    };
    let element = match element {
        "bool" => Element::Bool,
        "int" => Element::Int,
        "float" => Element::Float,
        "string" => Element::String,
        "bytes" => Element::Bytes,
        "json" => Element::Json,
        name => Element::Message(name.rsplit_once('.').unwrap_or((section, name))),
    };

    Some(Field {
        number: number.parse().ok()?,
        name: name.trim_end_matches(['?', '!']),
        presence,
        shape,
        element,
    })
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn every_message_is_defined_and_has_distinct_fields() {
        assert!(MESSAGES.len() > 500);
        for (owner, Message { fields, .. }) in MESSAGES.iter() {
            let mut numbers = HashSet::new();
            let mut names = HashSet::new();
            for field in fields {
                assert!(numbers.insert(field.number), "{owner:?} {}", field.number);
                assert!(field.name.is_empty() || names.insert(field.name), "{owner:?} {}", field.name);
                if let Element::Message(name) = field.element {
                    assert!(message(name).is_some(), "{owner:?} uses {name:?}");
                }
            }
        }
    }
}
