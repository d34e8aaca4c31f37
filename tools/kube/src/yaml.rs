//! Writes JSON as YAML in kubectl's layout.
//!
//! Parsers of YAML 1.1 and of 1.2 must read the same JSON back, so a string is quoted if either could take it for
//! something else. The text has only printable characters and newlines. Long lines are not folded.

use std::fmt::Write as _;

use notation::is_print;
use serde_json::{Number, Value};

/// Deeper collections go on one line, so that indentation cannot multiply the size of a hostile value further.
const INDENT_COLUMNS_MAX: usize = 80;
/// A longer key is marked with `?`. Parsers look only 1,024 bytes ahead for the colon of an unmarked key.
const IMPLICIT_KEY_BYTES_MAX: usize = 1000;
/// In any case of letters, these mean something else than a string to some parser.
const KEYWORDS: [&str; 16] = [
    "~", "null", "true", "false", "y", "n", "yes", "no", "on", "off", ".nan", ".inf", "-.inf", "+.inf", "<<",
    "=",
];

/// Writes any JSON as YAML.
#[must_use]
pub fn document(value: &Value) -> String {
    let mut out = String::new();
    block(&mut out, value, 0);
    out
}

/// Continues the current line with `value` and ends it. Further lines begin at column `indent`.
fn block(out: &mut String, value: &Value, indent: usize) {
    match value {
        Value::Object(entries) if is_block(value, indent) => {
            for (index, (key, value)) in entries.iter().enumerate() {
                pad(out, if index == 0 { 0 } else { indent });
                entry(out, key, value, indent);
            }
        }
        Value::Array(items) if is_block(value, indent) => {
            for (index, item) in items.iter().enumerate() {
                pad(out, if index == 0 { 0 } else { indent });
                out.push_str("- ");
                block(out, item, indent + 2);
            }
        }
        Value::String(text) if fits_literal(text) => literal(out, text, indent),
        Value::String(text) => *out += &(scalar(text) + "\n"),
        _ => {
            flow(out, value);
            out.push('\n');
        }
    }
}

fn is_block(value: &Value, indent: usize) -> bool {
    indent <= INDENT_COLUMNS_MAX
        && match value {
            Value::Object(entries) => !entries.is_empty(),
            Value::Array(items) => !items.is_empty(),
            _ => false,
        }
}

fn entry(out: &mut String, key: &str, value: &Value, indent: usize) {
    let key = scalar(key);
    if key.len() > IMPLICIT_KEY_BYTES_MAX {
        let _ = write!(out, "? {key}\n{:indent$}: ", "");
        block(out, value, indent + 2);
        return;
    }

    // As with kubectl, the dashes of a list stand in the column of its key.
    let inner = if value.is_array() { indent } else { indent + 2 };
    if is_block(value, inner) {
        let _ = write!(out, "{key}:\n{:inner$}", "");
    } else {
        let _ = write!(out, "{key}: ");
    }
    block(out, value, inner);
}

/// Writes `value` on one line.
fn flow(out: &mut String, value: &Value) {
    let separator = |index| if index == 0 { "" } else { ", " };
    match value {
        Value::Object(entries) => {
            out.push('{');
            for (index, (key, value)) in entries.iter().enumerate() {
                let key = quoted(key);
                let mark = if key.len() > IMPLICIT_KEY_BYTES_MAX { "? " } else { "" };
                let _ = write!(out, "{}{mark}{key}: ", separator(index));
                flow(out, value);
            }
            out.push('}');
        }
        Value::Array(items) => {
            out.push('[');
            for (index, item) in items.iter().enumerate() {
                out.push_str(separator(index));
                flow(out, item);
            }
            out.push(']');
        }
        Value::String(text) => *out += &quoted(text),
        Value::Number(value) => *out += &number(value),
        Value::Bool(_) | Value::Null => *out += &value.to_string(),
    }
}

/// In YAML 1.1, a number with an exponent needs a point, and the exponent needs a sign.
fn number(value: &Number) -> String {
    let text = value.to_string();
    let Some((mantissa, exponent)) = text.split_once('e') else { return text };
    let point = if mantissa.contains('.') { "" } else { ".0" };
    let sign = if exponent.starts_with(['+', '-']) { "" } else { "+" };
    format!("{mantissa}{point}e{sign}{exponent}")
}

/// A block literal has no escapes, and would make a space at the end of a line invisible.
fn fits_literal(text: &str) -> bool {
    text.contains('\n')
        && text.contains(|c| c != '\n')
        && text.split('\n').all(|line| !line.ends_with(' ') && line.chars().all(is_print))
}

fn literal(out: &mut String, text: &str, indent: usize) {
    let indentation = if text.starts_with([' ', '\n']) { "2" } else { "" };
    let chomping = match text.len() - text.trim_end_matches('\n').len() {
        0 => "-",
        1 => "",
        _ => "+",
    };
    let _ = writeln!(out, "|{indentation}{chomping}");

    for line in text.split_terminator('\n') {
        pad(out, if line.is_empty() { 0 } else { indent });
        let _ = writeln!(out, "{line}");
    }
}

fn scalar(text: &str) -> String {
    if !text.chars().all(is_print) || text.is_empty() || resembles_other_type(text) {
        quoted(text)
    } else if has_syntax(text) {
        format!("'{}'", text.replace('\'', "''"))
    } else {
        text.into()
    }
}

fn has_syntax(text: &str) -> bool {
    text.starts_with(|c| " ?:,[]{}#&*!|>'\"%@`".contains(c))
        || text.ends_with([' ', ':'])
        || ["- ", "---", "..."].iter().any(|start| text.starts_with(start))
        || text.contains(": ")
        || text.contains(" #")
}

/// True for every keyword, number and date, and for a few strings that only come close.
fn resembles_other_type(text: &str) -> bool {
    let bare = text.trim_start_matches(['+', '-']).replace('_', "").to_ascii_lowercase();
    let is_decimal = !bare.starts_with(':')
        && bare.chars().all(|c| c.is_ascii_digit() || ".:e+-".contains(c))
        && bare.matches('.').count() <= 1;
    let has_radix = ["0x", "0o", "0b"].iter().any(|radix| bare.starts_with(radix))
        && bare[2..].chars().all(|c| c.is_ascii_hexdigit());
    let is_date =
        text.split_once('-').is_some_and(|(year, _)| year.len() == 4 && year.parse::<u16>().is_ok());
    is_decimal || has_radix || is_date || KEYWORDS.iter().any(|word| text.eq_ignore_ascii_case(word))
}

fn quoted(text: &str) -> String {
    let mut out = String::from('"');
    for c in text.chars() {
        let _ = match c {
            '"' | '\\' => write!(out, "\\{c}"),
            '\n' | '\r' | '\t' => write!(out, "{}", c.escape_default()),
            _ if is_print(c) => out.write_char(c),
            ..='\u{ffff}' => write!(out, "\\u{:04X}", u32::from(c)),
            _ => write!(out, "\\U{:08X}", u32::from(c)),
        };
    }
    out + "\""
}

fn pad(out: &mut String, columns: usize) {
    out.extend(std::iter::repeat_n(' ', columns));
}
