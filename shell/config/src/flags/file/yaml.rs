//! Converts YAML to JSON as etcd does: plain scalars have YAML 1.1 types (`yes` is true, `010` is 8), keys are strings,
//! and the last of duplicate keys wins.
//!
//! A document's nesting depth and size are limited. An alias counts with the full size of the value that it refers to.

use notation::parse_int;
use saphyr_parser::{Event, Parser, ScalarStyle, ScanError, StrInput, Tag};
use serde_json::{Map, Value};
use std::collections::{HashMap, HashSet};

/// Limit on the nesting of collections.
const DEPTH_MAX: usize = 100;
/// Limit on a document's weight: its number of values plus its bytes of text. The limit stops aliases from expanding a
/// small file into a huge value. A file without aliases stays below it, because it weighs at most 1.5 per byte.
const WEIGHT_MAX: usize = 2 * super::BYTES_MAX;

#[derive(Debug, Default)]
pub struct Document {
    pub root: Value,
    /// The path and the value of each key that a later duplicate has replaced.
    pub replaced: Vec<(String, Value)>,
}

/// Converts the first YAML document in `text`; empty input gives null. Errors have etcd's format. The description of a
/// syntax error comes from our parser and may differ from Go's.
pub fn parse(text: &str) -> Result<Document, String> {
    // Go accepts continuation lines that our parser takes only after they are indented.
    read(text).or_else(|_| read(&super::wrapped::indented(text)))
}

fn read(text: &str) -> Result<Document, String> {
    let mut reader = Reader {
        events: Parser::new_from_str(text),
        anchors: HashMap::new(),
        weight: 0,
        path: Vec::new(),
        replaced: Vec::new(),
    };
    loop {
        match reader.next()? {
            Event::DocumentStart(_) => break,
            Event::StreamEnd => return Ok(Document::default()),
            _ => {}
        }
    }

    let first = reader.next()?;
    let root = reader.node(first, 0)?;
    reader.next()?;
    Ok(Document { root, replaced: reader.replaced })
}

struct Reader<'a> {
    events: Parser<'a, StrInput<'a>>,
    /// The value and weight (see [`WEIGHT_MAX`]) of each YAML anchor (`&name`), by the parser's anchor ID.
    anchors: HashMap<usize, (Value, usize)>,
    weight: usize,
    /// The keys that lead to the current value.
    path: Vec<String>,
    replaced: Vec<(String, Value)>,
}

impl<'a> Reader<'a> {
    fn next(&mut self) -> Result<Event<'a>, String> {
        match self.events.next_event() {
            Some(Ok((event, _))) => Ok(event),
            Some(Err(error)) => Err(syntax_error(&error)),
            None => Ok(Event::StreamEnd),
        }
    }

    fn charge(&mut self, weight: usize) -> Result<(), String> {
        self.weight = self.weight.saturating_add(weight);
        if self.weight > WEIGHT_MAX {
            return Err("yaml: document contains excessive aliasing".to_string());
        }
        Ok(())
    }

    /// The value that begins with `event`.
    fn node(&mut self, event: Event<'a>, depth: usize) -> Result<Value, String> {
        if depth > DEPTH_MAX {
            return Err(format!("yaml: exceeded max depth of {DEPTH_MAX}"));
        }

        let before = self.weight;
        self.charge(1)?;
        let (value, anchor) = match event {
            Event::Alias(anchor) => {
                let known = self.anchors.get(&anchor).cloned();
                let (value, weight) = known.ok_or("yaml: anchor value contains itself")?;
                self.charge(weight)?;
                return Ok(value);
            }
            Event::Scalar(text, style, anchor, tag) => {
                self.charge(text.len())?;
                (scalar(&text, style, tag.as_deref())?, anchor)
            }
            Event::SequenceStart(anchor, _) => (self.sequence(depth + 1)?, anchor),
            Event::MappingStart(anchor, _) => (self.mapping(depth + 1)?, anchor),
            other => return Err(format!("yaml: unexpected {other:?}")),
        };

        // The ID 0 means no anchor. An anchored value is stored as a copy, so it counts twice.
        if anchor != 0 {
            let weight = self.weight - before;
            self.charge(weight)?;
            self.anchors.insert(anchor, (value.clone(), weight));
        }
        Ok(value)
    }

    fn sequence(&mut self, depth: usize) -> Result<Value, String> {
        let mut items = Vec::new();
        loop {
            match self.next()? {
                Event::SequenceEnd => return Ok(Value::Array(items)),
                event => items.push(self.node(event, depth)?),
            }
        }
    }

    fn mapping(&mut self, depth: usize) -> Result<Value, String> {
        let mut pairs = Map::new();
        // A key that overrides a merged one is no duplicate.
        let mut written = HashSet::new();
        loop {
            let event = self.next()?;
            if event == Event::MappingEnd {
                return Ok(Value::Object(pairs));
            }

            let is_merge = matches!(&event, Event::Scalar(text, ScalarStyle::Plain, _, None) if text == "<<");
            let key = key_text(self.node(event, depth)?);
            self.path.push(key.clone().unwrap_or_default());
            let event = self.next()?;
            let value = self.node(event, depth)?;

            if is_merge {
                merge(&mut pairs, value)?;
            } else {
                let key = key?;
                let earlier = pairs.insert(key.clone(), value);
                if !written.insert(key) {
                    let path = self.path.join(".");
                    self.charge(path.len())?;
                    self.replaced.extend(earlier.map(|value| (path, value)));
                }
            }
            self.path.pop();
        }
    }
}

/// Merges a mapping or a list of mappings (`<<`). Earlier mappings take precedence.
fn merge(pairs: &mut Map<String, Value>, value: Value) -> Result<(), String> {
    let sources = match value {
        Value::Array(sources) => sources,
        source => vec![source],
    };

    for source in sources.into_iter().rev() {
        let Value::Object(source) = source else {
            return Err("yaml: map merge requires map or sequence of maps as the value".to_string());
        };
        pairs.extend(source);
    }
    Ok(())
}

fn key_text(key: Value) -> Result<String, String> {
    match key {
        Value::String(text) => Ok(text),
        Value::Bool(_) | Value::Number(_) => Ok(key.to_string()),
        Value::Null => Err("unsupported map key of type: %!s(<nil>), key: <nil>".to_string()),
        Value::Array(_) | Value::Object(_) => Err(format!("yaml: invalid map key: {key}")),
    }
}

/// Converts a scalar. Unquoted text such as `3` or `yes` gets its type from its spelling. So does text with a standard
/// tag such as `!!int`. Other quoted text, block text, and text tagged `!!str` or with a custom tag become strings.
fn scalar(text: &str, style: ScalarStyle, tag: Option<&Tag>) -> Result<Value, String> {
    let is_text = match tag {
        Some(tag) => !tag.is_yaml_core_schema() || tag.suffix == "str",
        None => style != ScalarStyle::Plain,
    };
    if is_text {
        return Ok(Value::from(text));
    }

    Ok(match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "y" | "Y" | "yes" | "Yes" | "YES" | "true" | "True" | "TRUE" | "on" | "On" | "ON" => {
            Value::Bool(true)
        }
        "n" | "N" | "no" | "No" | "NO" | "false" | "False" | "FALSE" | "off" | "Off" | "OFF" => {
            Value::Bool(false)
        }
        ".nan" | ".NaN" | ".NAN" => return Err("json: unsupported value: NaN".to_string()),
        ".inf" | ".Inf" | ".INF" | "+.inf" | "+.Inf" | "+.INF" => {
            return Err("json: unsupported value: +Inf".to_string());
        }
        "-.inf" | "-.Inf" | "-.INF" => return Err("json: unsupported value: -Inf".to_string()),
        _ => number(text).unwrap_or_else(|| Value::from(text)),
    })
}

/// Parses a float, or an integer in any of Go's bases. Underscores are ignored, and whole floats become integers.
fn number(text: &str) -> Option<Value> {
    if !text.starts_with(|first: char| first.is_ascii_digit() || "+-.".contains(first)) {
        return None;
    }

    let plain = text.replace('_', "");
    if let Ok(value) = parse_int(&plain, 0) {
        return Some(Value::from(value));
    }
    if let Ok(value) = notation::parse_uint(&plain, 0, u64::MAX) {
        return Some(Value::from(value));
    }

    let is_float = plain.chars().all(|c| c.is_ascii_digit() || "+-.eE".contains(c));
    let value: f64 = plain.parse().ok().filter(|value: &f64| is_float && value.is_finite())?;
    let whole = value.fract() == 0.0 && value.abs() < i64::MAX as f64;
    Some(if whole { Value::from(value as i64) } else { Value::from(value) })
}

/// Formats an error as `yaml: line 2: REASON`. The parser's leading `while …,` clause is dropped. An error in the first
/// line gets no line number.
fn syntax_error(error: &ScanError) -> String {
    let reason = match error.info().split_once(", ") {
        Some((context, reason)) if context.starts_with("while ") => reason,
        _ => error.info(),
    };
    match error.marker().line() {
        0 | 1 => format!("yaml: {reason}"),
        line => format!("yaml: line {line}: {reason}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn to_json(text: &str) -> Result<Value, String> {
        parse(text).map(|document| document.root)
    }

    /// The expected JSON comes from etcd's YAML reader.
    #[test]
    fn documents_become_the_json_that_etcd_sees() {
        for (text, json) in [
            ("", "null"),
            ("# only a comment\n", "null"),
            ("just text", r#""just text""#),
            ("a: 1\n---\nb: 2\n", r#"{"a":1}"#),
            ("a: 1\na: 2\n", r#"{"a":2}"#),
            ("a: !!int \"3\"\nb: !!str 3\nc: \"yes\"\nd: !x 1", r#"{"a":3,"b":"3","c":"yes","d":"1"}"#),
            ("a: yes\nb: Off\nc: ~\nd:\ne: nope", r#"{"a":true,"b":false,"c":null,"d":null,"e":"nope"}"#),
            (
                "[0x10, 010, 0o10, 1_000, 1e3, .5, 0b11, +1, -7, 18446744073709551615]",
                "[16,8,8,1000,1000,0.5,3,1,-7,18446744073709551615]",
            ),
            (
                "[2020-01-01, 1:20, 1.2.3, -x, e5, 1e999]",
                r#"["2020-01-01","1:20","1.2.3","-x","e5","1e999"]"#,
            ),
            ("x: &a {p: 1}\nz:\n  <<: *a\n  q: 2\n", r#"{"x":{"p":1},"z":{"p":1,"q":2}}"#),
            ("<<: [{a: 1}, {a: 2, b: 3}]", r#"{"a":1,"b":3}"#),
            ("a: \"x\\\",\ny\"\nb: 'it''s\n\tso'", r#"{"a":"x\", y","b":"it's so"}"#),
            ("a:\n  b: &x [ # it's\n\tc,\n']'\n]\nd: {\ne: 1\n}", r#"{"a":{"b":["c","]"]},"d":{"e":1}}"#),
            ("a: it's [\nb: |\n  \"\n  x\nc: [\n1]", r#"{"a":"it's [","b":"\"\nx\n","c":[1]}"#),
            ("1: a\ntrue: b\n", r#"{"1":"a","true":"b"}"#),
            ("a: |\n  x\n  y\nb: >-\n  c\n  d", r#"{"a":"x\ny\n","b":"c d"}"#),
            (r#"{"name":"x","b":{"c":[1,{"d":null}]}}"#, r#"{"b":{"c":[1,{"d":null}]},"name":"x"}"#),
        ] {
            assert_eq!(to_json(text).map(|json| json.to_string()), Ok(json.to_string()), "{text}");
        }
    }

    #[test]
    fn syntax_errors_name_their_line() {
        for (text, error) in [
            ("name: a\nx: y: z\n", "yaml: line 2: mapping values are not allowed in this context"),
            ("a: \"\\q\"", "yaml: found unknown escape character"),
            ("a: - b", "yaml: block sequence entries are not allowed in this context"),
            ("a: .inf", "json: unsupported value: +Inf"),
            ("a: &x [*x]", "yaml: anchor value contains itself"),
            ("<<: 1", "yaml: map merge requires map or sequence of maps as the value"),
        ] {
            assert_eq!(to_json(text), Err(error.to_string()), "{text}");
        }
        for text in ["a: *x", "a: [1, 2\nb: 3", "~: b", "[a]: b", "a: \"b", "a\n\tb: c"] {
            assert!(to_json(text).is_err(), "{text}");
        }
    }

    #[test]
    fn depth_and_aliases_are_bounded() {
        let deep = |levels: usize| "- ".repeat(levels) + "a";
        assert!(to_json(&deep(DEPTH_MAX)).is_ok());
        assert_eq!(to_json(&deep(DEPTH_MAX + 1)), Err("yaml: exceeded max depth of 100".to_string()));
        assert!(to_json(&"[".repeat(super::super::BYTES_MAX)).is_err());
        let mut bomb = "a0: &a0 [x, x, x, x, x, x, x, x]\n".to_string();
        for level in 1..30 {
            let before = level - 1;
            bomb += &format!("a{level}: &a{level} [{}]\n", vec![format!("*a{before}"); 8].join(","));
        }
        assert_eq!(to_json(&bomb), Err("yaml: document contains excessive aliasing".to_string()));
        // Without aliases, even a file of the maximum size that is packed with tiny values is accepted.
        for part in ["[],", "a,", "- \n"] {
            let text = part.repeat(super::super::BYTES_MAX / part.len());
            let text = if part.starts_with('-') { text } else { format!("[{text}]") };
            assert!(to_json(&text).is_ok(), "{part}");
        }
    }
}
