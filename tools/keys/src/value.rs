//! A stored value in the form in which it may be shown.

use kube::{Secrets, Stored};
use proto::mvccpb::KeyValue;
use serde::Serialize;
use terminal::{Raw, line, name};

/// The parts of Kubernetes' objects that are shown only on request.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reveal {
    pub secrets: bool,
    /// Affects only the YAML.
    pub managed_fields: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "format", rename_all = "snake_case")]
pub enum Value {
    Text {
        text: String,
    },
    /// The value is not UTF-8.
    Binary {
        #[serde(flatten)]
        bytes: Raw,
    },
    Kubernetes {
        object: serde_json::Value,
        has_hidden_values: bool,
        #[serde(skip)]
        yaml: String,
    },
    /// Kubernetes has encrypted the value.
    Encrypted {
        provider: String,
        key_name: String,
    },
    /// The key is that of a Secret, and its value cannot be decoded.
    Hidden,
}

impl Value {
    /// Leaves out an object's `resourceVersion`, which would be part of every difference.
    pub(crate) fn stored(row: &KeyValue, reveal: Reveal) -> Value {
        Value::new(row, reveal, None)
    }

    /// Gives an object the `resourceVersion` that kube-apiserver reports.
    pub(crate) fn served(row: &KeyValue, reveal: Reveal) -> Value {
        Value::new(row, reveal, Some(row.mod_revision))
    }

    fn new(row: &KeyValue, reveal: Reveal, resource_version: Option<i64>) -> Value {
        match kube::decode(&row.value, if reveal.secrets { Secrets::Show } else { Secrets::Hide }) {
            Some(Stored::Object(mut object)) => {
                if let Some(revision) = resource_version {
                    object.set_resource_version(revision);
                }
                let has_hidden_values = object.has_hidden_values();
                let json = object.json().clone();
                if !reveal.managed_fields {
                    object.remove_managed_fields();
                }

                // If parsing would alter a number, the stored JSON is shown, which is YAML too.
                let plain = kube::unframe(&row.value).unwrap_or_default();
                let exact = str::from_utf8(&plain)
                    .ok()
                    .filter(|text| !has_hidden_values && kube::alters_numbers(text));
                Value::Kubernetes {
                    object: json,
                    has_hidden_values,
                    yaml: exact.map_or_else(|| object.yaml(), str::to_owned),
                }
            }
            Some(Stored::Encrypted { provider, key_name }) => Value::Encrypted { provider, key_name },
            None if !reveal.secrets && kube::is_secret_key(&row.key) => Value::Hidden,
            None => match String::from_utf8(row.value.to_vec()) {
                Ok(text) => Value::Text { text },
                Err(error) => Value::Binary { bytes: Raw(error.into_bytes()) },
            },
        }
    }

    /// True if [`Reveal::secrets`] would show more.
    #[must_use]
    pub fn is_hidden(&self) -> bool {
        matches!(self, Value::Hidden | Value::Kubernetes { has_hidden_values: true, .. })
    }

    /// The value's lines, escaped for a terminal. A final newline adds no line.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        self.lines_up_to(usize::MAX)
    }

    /// If there are more lines, the last holds all the rest.
    pub(crate) fn lines_up_to(&self, count: usize) -> Vec<String> {
        let bytes = match self {
            Value::Text { text } | Value::Kubernetes { yaml: text, .. } => text.as_bytes(),
            Value::Binary { bytes } => &bytes.0,
            Value::Encrypted { provider, key_name } => {
                return vec![format!("(encrypted by {} with the key {})", name(provider), name(key_name))];
            }
            Value::Hidden => return vec!["(hidden)".to_owned()],
        };

        if bytes.is_empty() {
            return Vec::new();
        }
        bytes.trim_suffix(b"\n").splitn(count, |byte| *byte == b'\n').map(line).collect()
    }
}
