//! Translates a JSON value to an encoded message. [`super::Scanner`] must have validated the syntax first; its depth
//! limit also bounds the recursion here.

use super::{
    scalar::{self, Scalar, Token},
    wire::{OpenMessage, Writer},
};
use crate::schema::{FieldDescriptor, Kind, MessageDescriptor};
use std::borrow::Cow;

/// Encodes the JSON as a message of the given type, ignoring unknown fields. Error messages match Go's.
pub(crate) fn parse(text: &[u8], message: &MessageDescriptor) -> Result<Vec<u8>, String> {
    let mut parser = Parser { text, at: 0, out: Writer::default() };
    parser.message(message)?;
    Ok(parser.out.finish())
}

struct Parser<'a> {
    text: &'a [u8],
    at: usize,
    out: Writer,
}

impl<'a> Parser<'a> {
    fn message(&mut self, message: &MessageDescriptor) -> Result<(), String> {
        if self.peek() != b'{' {
            return Err(self.unexpected()?);
        }
        self.at += 1;

        let mut fields = 0;
        let mut oneofs = 0;
        while self.peek() != b'}' {
            let start = self.at;
            let name = self.string()?;
            let raw = &self.text[start..self.at];
            self.skip_separator(b':');

            let Some(field) = message.field_by_name(&name) else {
                self.skip()?;
                self.skip_separator(b',');
                continue;
            };
            if is_repeated(&mut fields, field.number) {
                return Err(self.error(start, &format!("duplicate field {}", shown(raw))));
            }

            if self.peek() == b'n' {
                // In valid JSON, only `null` begins with this letter. It leaves the field unset.
                self.at += "null".len();
            } else if field.is_list {
                self.list(field)?;
            } else {
                if let Some(oneof) = field.oneof
                    && is_repeated(&mut oneofs, oneof)
                {
                    let text = format!(
                        "error parsing {}, oneof {} is already set",
                        shown(raw),
                        message.oneof_name(oneof)
                    );
                    return Err(self.error(start, &text));
                }
                self.value(field)?;
            }
            self.skip_separator(b',');
        }

        self.at += 1;
        Ok(())
    }

    fn list(&mut self, field: &FieldDescriptor) -> Result<(), String> {
        if self.peek() != b'[' {
            return Err(self.unexpected()?);
        }
        self.at += 1;

        while self.peek() != b']' {
            self.value(field)?;
            self.skip_separator(b',');
        }
        self.at += 1;
        Ok(())
    }

    fn value(&mut self, field: &FieldDescriptor) -> Result<(), String> {
        if let Kind::Message(message) = field.kind {
            let begun: OpenMessage = self.out.begin(field.number);
            self.message(&message)?;
            self.out.end(&begun);
            return Ok(());
        }

        self.peek();
        let start = self.at;
        let number = field.number;
        let token = match self.text[start] {
            b'"' => Token::Text(self.string()?),
            _ => Token::Bare(std::str::from_utf8(self.token()).unwrap_or_default()),
        };

        // Protobuf omits a default value, except in a list or a oneof.
        let kept = field.is_list || field.oneof.is_some();
        match scalar::read(&field.kind, token) {
            Some(Scalar::Bytes(bytes)) if kept || !bytes.is_empty() => self.out.put(number, &bytes),
            Some(Scalar::Number(value)) if kept || value != 0 => self.out.varint(number, value),
            Some(_) => {}
            None => {
                let kind = kind_name(&field.kind);
                let name = &field.json_name;
                let raw = shown(&self.text[start..self.at]);
                return Err(self.error(start, &format!("invalid value for {kind} field {name}: {raw}")));
            }
        }
        Ok(())
    }

    /// Skips a value, but still validates its strings.
    fn skip(&mut self) -> Result<(), String> {
        let mut open = 0;
        loop {
            match self.peek() {
                b'{' | b'[' => open += 1,
                b'}' | b']' => open -= 1,
                b'"' => {
                    self.string()?;
                    self.at -= 1;
                }
                b',' | b':' => {}
                _ => {
                    self.token();
                    self.at -= 1;
                }
            }

            self.at += 1;
            if open == 0 {
                return Ok(());
            }
        }
    }

    /// Skips whitespace and returns the next byte.
    fn peek(&mut self) -> u8 {
        while matches!(self.text[self.at], b' ' | b'\t' | b'\r' | b'\n') {
            self.at += 1;
        }
        self.text[self.at]
    }

    fn skip_separator(&mut self, separator: u8) {
        if self.at < self.text.len() && self.peek() == separator {
            self.at += 1;
            self.peek();
        }
    }

    fn string(&mut self) -> Result<Cow<'a, str>, String> {
        let start = self.at;
        let mut end = start + 1;
        loop {
            end += memchr::memchr2(b'"', b'\\', &self.text[end..])
                .expect("the scanner has seen the string's end");
            if self.text[end] == b'"' {
                break;
            }
            end += 2;
        }
        self.at = end + 1;

        scalar::unescape(&self.text[start + 1..end], &self.text[end..]).map_err(|why| match why.as_str() {
            "unexpected EOF" => format!("{PREFIX}{why}"),
            _ => self.located("syntax error ", start, &why),
        })
    }

    /// Consumes a number or a keyword, or else a single byte.
    fn token(&mut self) -> &'a [u8] {
        let rest = &self.text[self.at..];
        let belongs = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'+' | b'.');
        let length = rest.iter().position(|byte| !belongs(byte)).unwrap_or(rest.len()).max(1);
        self.at += length;
        &rest[..length]
    }

    /// Builds the "unexpected token" error for the next token.
    fn unexpected(&mut self) -> Result<String, String> {
        let start = self.at;
        if self.text[start] == b'"' {
            self.string()?;
        } else {
            self.token();
        }
        let text = format!("unexpected token {}", shown(&self.text[start..self.at]));
        Ok(self.located("syntax error ", start, &text))
    }

    fn error(&self, at: usize, text: &str) -> String {
        self.located("", at, text)
    }

    fn located(&self, what: &str, at: usize, text: &str) -> String {
        let before = &self.text[..at];
        let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
        let begin = before.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
        let column = String::from_utf8_lossy(&before[begin..]).chars().count() + 1;
        format!("{PREFIX}{what}(line {line}:{column}): {text}")
    }
}

/// The prefix of the errors of Go's protobuf library.
const PREFIX: &str = "proto: ";

fn shown(raw: &[u8]) -> String {
    String::from_utf8_lossy(raw).into_owned()
}

/// Adds `number`, which must be below 128, to the bit set `seen`. Returns true if it was already there.
fn is_repeated(seen: &mut u128, number: u32) -> bool {
    let bit = 1 << number;
    let before = *seen & bit != 0;
    *seen |= bit;
    before
}

fn kind_name(kind: &Kind) -> &'static str {
    match kind {
        Kind::Bool => "bool",
        Kind::Int32 => "int32",
        Kind::Int64 => "int64",
        Kind::Uint32 => "uint32",
        Kind::Uint64 => "uint64",
        Kind::Enum(_) => "enum",
        Kind::String => "string",
        Kind::Bytes => "bytes",
        _ => "message",
    }
}
