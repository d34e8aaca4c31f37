//! A value in the format that the user has chosen, or else in the one that suits it best.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use keys::{Stored, Value};
use maud::{Html, html};
use serde::de::IgnoredAny;
use terminal::name;

use super::{key_part, to_key};
use crate::{
    link::{Link, Params},
    views::{
        code::{self, TEXT_BYTES_MAX},
        syntax,
        widgets::{Icon, Tone, empty, fact, notice},
    },
};

/// The most labels of an object, or values of a Secret, that stand above its text.
const LABELS_MAX: usize = 12;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Format {
    Kubernetes,
    Json,
    Yaml,
    Text,
    Hex,
}

impl Format {
    fn label(self) -> &'static str {
        ["Kubernetes", "JSON", "YAML", "Text", "Hex"][self as usize]
    }

    fn id(self) -> String {
        self.label().to_lowercase()
    }
}

fn is_json(text: &str) -> bool {
    text.trim_start().starts_with(['{', '[']) && serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// Returns JSON whose numbers any other view would print with other digits.
fn exact_json(stored: &Stored) -> Option<&str> {
    str::from_utf8(stored.bytes.as_ref()?).ok().filter(|text| kube::alters_numbers(text) && is_json(text))
}

/// The first is the best.
fn formats(key: &[u8], stored: &Stored) -> Vec<Format> {
    use Format::{Hex, Json, Kubernetes, Text, Yaml};
    match &stored.version.value {
        Value::Hidden => vec![],
        Value::Kubernetes { has_hidden_values: true, .. } => vec![Kubernetes, Json, Yaml],
        _ if exact_json(stored).is_some() => vec![Json, Text, Hex],
        Value::Kubernetes { .. } => vec![Kubernetes, Json, Yaml, Text, Hex],
        Value::Text { text } if is_json(text) => vec![Json, Yaml, Text, Hex],
        Value::Text { .. } if key.ends_with(b".yaml") || key.ends_with(b".yml") => vec![Yaml, Text, Hex],
        Value::Text { .. } => vec![Text, Yaml, Hex],
        Value::Binary { .. } | Value::Encrypted { .. } => vec![Hex, Text],
    }
}

pub fn show(key: &[u8], stored: &Stored, params: &Params) -> Html {
    let formats = formats(key, stored);
    let Some(format) = formats.iter().find(|format| format.id() == params.text("as")).or(formats.first())
    else {
        return html! {};
    };
    if stored.version.bytes == 0 {
        return empty(Icon::KEY, "The value is empty", html! {});
    }

    let download = Link::to("value.bin").key("key", key).keeping(params, &["rev", "secrets"]);
    html! {
        @if let Value::Encrypted { provider, key_name } = &stored.version.value {
            (notice(
                Tone::Plain,
                "Kubernetes has encrypted this value.",
                html! {
                    "The provider is " span.key { (name(provider)) } ", and the key "
                    span.key { (name(key_name)) } "."
                },
            ))
        }
        div.formats {
            nav.segments aria-label="Format" {
                @for other in &formats {
                    // A link would hide a Secret again.
                    @let swap = params.has("secrets").then(|| key_part(params).with("as", other.id()));
                    a href=(to_key(key, params).with("as", other.id())) data-swap=[swap]
                        aria-current=[(other == format).then_some("page")] {
                        (other.label())
                    }
                }
            }
            div.actions {
                // The page's own text is escaped, and may be cut.
                @if matches!(stored.version.value, Value::Text { .. }) {
                    button type="button" data-copy=(download) { "Copy" }
                }
                @if stored.bytes.is_some() { a.button href=(download) download { "Download" } }
            }
        }
        (body(*format, stored))
    }
}

fn body(format: Format, stored: &Stored) -> Html {
    let bytes = stored.bytes.as_deref().unwrap_or_default();
    let json = |text: &str| code::text(syntax::indent_json(text, TEXT_BYTES_MAX).as_bytes(), syntax::json);

    match (format, &stored.version.value) {
        (Format::Kubernetes, Value::Kubernetes { object, .. }) => kubernetes(object),
        (Format::Json, Value::Kubernetes { object, .. }) => {
            json(exact_json(stored).unwrap_or(&object.to_string()))
        }
        (Format::Json, Value::Text { text }) => json(text),
        (Format::Yaml, Value::Kubernetes { yaml, .. }) => code::text(yaml.as_bytes(), syntax::yaml),
        (Format::Yaml, Value::Text { text }) => {
            // JSON is YAML already, so a large or a deep one stays as it is.
            let is_converted = text.len() <= 8 * TEXT_BYTES_MAX && is_json(text);
            let parsed = if is_converted { serde_json::from_str(text).ok() } else { None };
            code::text(parsed.as_ref().map(kube::yaml).as_ref().unwrap_or(text).as_bytes(), syntax::yaml)
        }
        (Format::Hex, _) => code::dump(bytes),
        _ => code::text(bytes, code::plain),
    }
}

/// Like `kubectl get -o yaml`, this leaves out the managed fields.
fn kubernetes(object: &serde_json::Value) -> Html {
    let mut shown = object.clone();
    if let Some(metadata) = shown["metadata"].as_object_mut() {
        metadata.remove("managedFields");
    }

    let metadata = &object["metadata"];
    let fields = [
        ("Kind", &object["kind"]),
        ("Name", &metadata["name"]),
        ("Namespace", &metadata["namespace"]),
        ("Created", &metadata["creationTimestamp"]),
        ("Phase", &object["status"]["phase"]),
    ];
    let labels = metadata["labels"]
        .as_object()
        .into_iter()
        .flatten()
        .filter_map(|(label, value)| Some((label, value.as_str()?)));

    html! {
        div.object {
            dl.facts {
                @for (label, value) in fields {
                    @if let Some(text) = value.as_str() { (fact(label, name(text))) }
                }
            }
            p.labels {
                @for (label, value) in labels.take(LABELS_MAX) { code { (name(format!("{label}={value}"))) } " " }
            }
            @if object["kind"] == "Secret" { (decoded(&object["data"])) }
        }
        (code::text(kube::yaml(&shown).as_bytes(), syntax::yaml))
    }
}

/// The values of a Secret, without their base64. A hidden value is no base64.
fn decoded(data: &serde_json::Value) -> Html {
    let decode = |value: &serde_json::Value| BASE64_STANDARD.decode(value.as_str()?).ok();
    let values = data.as_object().into_iter().flatten().take(LABELS_MAX);
    let values: Vec<_> =
        values.filter_map(|(label, value)| Some((name(label), name(decode(value)?)))).collect();
    html! {
        @if !values.is_empty() {
            dl.facts { @for (label, text) in &values { (fact(label, html! { code { (text) } })) } }
        }
    }
}
