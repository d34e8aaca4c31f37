//! Translates an encoded message to JSON, with fields in declaration order. Unset and zero fields are omitted.

use crate::schema::{FieldDescriptor, Kind, MessageDescriptor};
use base64::{Engine, engine::general_purpose::STANDARD};
use notation::json::{Escape, put_text};
use proto::fields::{Value, next_head};
use std::io::Write;

/// Appends a complete message as JSON.
pub(crate) fn print(message: &MessageDescriptor, bytes: &[u8], escape: Escape, out: &mut Vec<u8>) {
    Printer::new(message, bytes.len(), escape, out).push(bytes, out);
}

/// Prints a message as JSON while its bytes arrive. Fields are printed in the order in which they are encoded, which
/// must be by field number. This equals declaration order, because the `.proto` files declare fields by number too.
#[derive(Debug)]
pub(crate) struct Printer {
    escape: Escape,
    /// The unfinished messages, outermost first.
    open: Vec<Open>,
    /// The bytes of an incomplete field.
    rest: Vec<u8>,
    /// The bytes still to come of a `bytes` field. It is printed as they arrive, since a value may be large.
    value_left: usize,
}

#[derive(Debug)]
struct Open {
    message: MessageDescriptor,
    /// Bytes of the message still to be read.
    left: usize,
    last: Option<PrintedField>,
}

/// The last printed field of a message, which decides on the next separator.
#[derive(Clone, Copy, Debug, PartialEq)]
struct PrintedField {
    number: u32,
    is_list: bool,
}

impl Printer {
    /// Begins a message of this type that has `length` bytes.
    pub(crate) fn new(
        message: &MessageDescriptor,
        length: usize,
        escape: Escape,
        out: &mut Vec<u8>,
    ) -> Printer {
        let mut printer = Printer { escape, open: Vec::new(), rest: Vec::new(), value_left: 0 };
        printer.begin(*message, length, out);
        printer
    }

    /// Consumes more of the message and appends the fields that are now complete.
    pub(crate) fn push(&mut self, bytes: &[u8], out: &mut Vec<u8>) {
        let joined = (!self.rest.is_empty()).then(|| [&std::mem::take(&mut self.rest), bytes].concat());
        let mut bytes = joined.as_deref().unwrap_or(bytes);
        while self.continue_value(&mut bytes, out)
            && self.end(out)
            && let Some(rest) = self.field(bytes, out)
        {
            bytes = rest;
        }
        self.rest = bytes.to_vec();
    }

    /// True if the whole message is printed.
    pub(crate) fn is_finished(&self) -> bool {
        self.open.is_empty()
    }

    /// Prints more of an open `bytes` field. Returns false if it needs more input.
    fn continue_value(&mut self, bytes: &mut &[u8], out: &mut Vec<u8>) -> bool {
        if self.value_left == 0 {
            return true;
        }

        // Base64 pads a group of fewer than three bytes, which only the last one may be.
        let ends = bytes.len() >= self.value_left;
        let (content, rest) = bytes.split_at(if ends { self.value_left } else { bytes.len() / 3 * 3 });
        put_base64(content, out);
        if ends {
            out.push(b'"');
        }

        self.value_left -= content.len();
        *bytes = rest;
        ends
    }

    fn begin(&mut self, message: MessageDescriptor, length: usize, out: &mut Vec<u8>) {
        out.push(b'{');
        self.open.push(Open { message, left: length, last: None });
    }

    /// Closes the completed messages. Returns false if none remains open.
    fn end(&mut self, out: &mut Vec<u8>) -> bool {
        while let Some(Open { last, .. }) = self.open.pop_if(|open| open.left == 0) {
            out.extend_from_slice(if last.is_some_and(|last| last.is_list) { b"]}" } else { b"}" });
        }
        !self.open.is_empty()
    }

    /// Prints a scalar field or opens a nested message. Returns the remaining bytes, or `None` if more input is needed.
    fn field<'a>(&mut self, bytes: &'a [u8], out: &mut Vec<u8>) -> Option<&'a [u8]> {
        let open = self.open.last_mut()?;
        let mut rest = bytes;
        let (number, value) = next_head(&mut rest)?;
        let field = open.message.field_by_number(number);

        if let (Some(Kind::Message(message)), Value::Bytes(length)) = (field.map(|f| f.kind), value) {
            open.left = open.left.checked_sub(bytes.len() - rest.len() + length)?;
            open.name(field?, out);
            self.begin(message, length, out);
            return Some(rest);
        }
        if let (Some(Kind::Bytes), Value::Bytes(length @ 1..)) = (field.map(|f| f.kind), value) {
            open.left = open.left.checked_sub(bytes.len() - rest.len() + length)?;
            open.name(field?, out);
            out.push(b'"');
            self.value_left = length;
            return Some(rest);
        }

        let value_bytes = if let Value::Bytes(length) = value { length } else { 0 };
        let (content, rest) = rest.split_at_checked(value_bytes)?;
        open.left = open.left.checked_sub(bytes.len() - rest.len())?;

        let Some(field) = field else { return Some(rest) };
        let zero = matches!(value, Value::Number(0) | Value::Bytes(0));
        if zero && !field.is_list && field.oneof.is_none() {
            return Some(rest);
        }

        open.name(field, out);
        match (field.kind, value) {
            (Kind::String, Value::Bytes(_)) => put_text(&String::from_utf8_lossy(content), self.escape, out),
            (_, Value::Bytes(_)) => out.extend_from_slice(b"\"\""),
            (kind, Value::Number(number)) => put_number(&kind, number, out),
            // No message of etcd has a field of fixed width.
            (_, Value::Fixed64(_) | Value::Fixed32(_)) => return None,
        }
        Some(rest)
    }
}

impl Open {
    /// Appends the separator and field name before a value, or only a comma within a list.
    fn name(&mut self, field: &FieldDescriptor, out: &mut Vec<u8>) {
        let now = PrintedField { number: field.number, is_list: field.is_list };
        let last = self.last.replace(now);
        if last == Some(now) && field.is_list {
            out.push(b',');
            return;
        }

        out.extend_from_slice(match last {
            None => b"\"",
            Some(PrintedField { is_list: false, .. }) => b",\"",
            Some(PrintedField { is_list: true, .. }) => b"],\"",
        });
        out.extend_from_slice(field.name.as_bytes());
        out.extend_from_slice(if field.is_list { b"\":[" } else { b"\":" });
    }
}

fn put_base64(bytes: &[u8], out: &mut Vec<u8>) {
    let begun = out.len();
    out.resize(begun + bytes.len().div_ceil(3) * 4, 0);
    let length = STANDARD.encode_slice(bytes, &mut out[begun..]).expect("there is room");
    out.truncate(begun + length);
}

fn put_number(kind: &Kind, number: u64, out: &mut Vec<u8>) {
    if let Kind::Enum(known) = kind
        && let Some(name) = known.name_of(number as i32)
    {
        put_text(name, Escape::Needed, out);
        return;
    }

    let written = match kind {
        Kind::Bool => write!(out, "{}", number != 0),
        Kind::Int64 => write!(out, "\"{}\"", number as i64),
        Kind::Uint64 => write!(out, "\"{number}\""),
        Kind::Uint32 => write!(out, "{}", number as u32),
        _ => write!(out, "{}", number as i32),
    };
    written.expect("a vector grows");
}
