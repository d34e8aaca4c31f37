//! Parses the YAML or JSON configuration file, whose keys are in the flag table's `yaml` column. Only types are checked
//! here.
//!
//! Keys are case-insensitive, and unknown keys set nothing. Types and error texts follow etcd's Go structs: a duration
//! is a number of nanoseconds, and a list of URLs is one comma-separated string. A duration may also have a unit,
//! and Quorate's own durations must.

mod wrapped;
mod yaml;

use super::{
    Flags, IgnoredKeys,
    table::{self, Group, Row},
    value::{Kind, Value},
};
use crate::Invalid;
use notation::{GoDuration, parse_urls};
use serde_json::{Map, Number, Value as Json};
use tls::secret::refuse_as_argument;

/// Maximum size of a configuration file, in bytes. A longer file is refused.
pub const BYTES_MAX: usize = 1 << 20;

/// A duration that is meant in nanoseconds is nearly always a multiple of this.
const MILLISECOND: GoDuration = GoDuration::from_millis(1);

/// The nested sections and their Go types.
const SECTIONS: [(&str, &str); 7] = [
    ("client-transport-security", "embed.securityConfig"),
    ("peer-transport-security", "embed.securityConfig"),
    ("socket-options", "transport.SocketOpts"),
    ("discovery-config", "v3discovery.DiscoveryConfig"),
    ("discovery-config.client", "clientv3.ConfigSpec"),
    ("discovery-config.client.secure", "clientv3.SecureConfig"),
    ("discovery-config.client.auth", "clientv3.AuthConfig"),
];
const ROOT_TYPE: &str = "embed.configYAML";

/// etcd parses these values after all others, in this order. An empty string keeps the default.
const READ_LAST: [&str; 9] = [
    "feature-gates",
    "listen-peer-urls",
    "listen-client-urls",
    "listen-client-http-urls",
    "initial-advertise-peer-urls",
    "advertise-client-urls",
    "listen-metrics-urls",
    "cors",
    "host-whitelist",
];
const PEER_SECURITY: &str = "peer-transport-security";

/// Parses a file's text. Flags that it does not set keep their defaults.
pub fn parse(text: &str) -> Result<Flags, Invalid> {
    let refuse = |text: String| Invalid::Flag(text);
    let yaml::Document { root: json, replaced } =
        yaml::parse(text).map_err(|error| refuse(format!("error converting YAML to JSON: {error}")))?;

    let mut reader = Reader { flags: Flags::default(), last: Map::new() };
    let read = match &json {
        Json::Null => Ok(()),
        Json::Object(keys) => reader.keys(keys, ""),
        other => {
            Err(format!("json: cannot unmarshal {} into Go value of type {ROOT_TYPE}", kind_name(other)))
        }
    };
    read.map_err(|error| refuse(format!("error unmarshaling JSON: while decoding JSON: {error}")))?;

    let Reader { mut flags, last } = reader;
    for key in READ_LAST {
        if let Some(text) = last.get(key).and_then(Json::as_str).filter(|text| !text.is_empty()) {
            read_last(&mut flags, key, text)?;
        }
        if key == READ_LAST[0] && json.get(PEER_SECURITY).is_some_and(Json::is_null) {
            return Err(refuse(format!("invalid {PEER_SECURITY}")));
        }
    }

    for (path, json) in replaced {
        note_ignored(&mut flags.replaced_keys, path, &json);
    }
    complete(&mut flags);
    Ok(flags)
}

/// Applies the rules for defaults that are specific to the configuration file.
fn complete(flags: &mut Flags) {
    let discovery = !flags.text("discovery").is_empty()
        || !flags.text("discovery-srv").is_empty()
        || !flags.texts("discovery-endpoints").is_empty();
    let auto = flags.text("initial-cluster-state") == "auto";
    if (discovery || auto) && flags.text("initial-cluster") == table::find("initial-cluster").default {
        flags.clear("initial-cluster");
    }

    if flags.text("initial-cluster-state").is_empty() {
        flags.reset("initial-cluster-state");
    }
    if flags.texts("log-outputs").is_empty() {
        flags.reset("log-outputs");
    }
    if flags.uint("self-signed-cert-validity") == 0 {
        flags.reset("self-signed-cert-validity");
    }
}

fn read_last(flags: &mut Flags, key: &'static str, text: &str) -> Result<(), Invalid> {
    let row = table::find(key);
    let mut value = row.kind.empty();
    match row.kind {
        // Unlike on the command line, duplicates are kept.
        Kind::Urls => {
            // etcd's error calls this key `advertise-peer-urls` by mistake. Keep that text.
            let shown = if key == "advertise-client-urls" { "advertise-peer-urls" } else { key };
            let urls = parse_urls(text);
            value = Value::Urls(urls.map_err(|error| Invalid::FileUrls(format!("{shown}: {error}")))?);
        }
        Kind::Gates => row.kind.set(&mut value, text).map_err(Invalid::Flag)?,
        _ => row
            .kind
            .set(&mut value, text)
            .map_err(|error| Invalid::Panic(format!("new UniqueURLs should never fail: {error}")))?,
    }

    flags.put(row, value);
    Ok(())
}

struct Reader {
    flags: Flags,
    /// The values of the [`READ_LAST`] keys.
    last: Map<String, Json>,
}

impl Reader {
    /// Reads a section's keys in order, so that the first error matches etcd's. `section` is the section's path
    /// followed by a dot, or empty for the top level.
    fn keys(&mut self, keys: &Map<String, Json>, section: &str) -> Result<(), String> {
        for (key, json) in keys {
            let path = format!("{section}{}", key.to_ascii_lowercase());
            if let Some((_, go_type)) = SECTIONS.iter().find(|(known, _)| *known == path) {
                match json {
                    Json::Null => {}
                    Json::Object(keys) => self.keys(keys, &format!("{path}."))?,
                    other => return Err(mismatch(&path, &kind_name(other), go_type)),
                }
            } else if let Some(row) = table::rows().find(|row| row.yaml == Some(path.as_str())) {
                // Settings are logged, so none may contain the secret itself.
                let text = json.to_string();
                refuse_as_argument(&text)
                    .and_then(|()| {
                        super::hidden::refuse_url_password(&super::hidden::shown_value(row.name, &text))
                    })
                    .map_err(|error| format!("{path}: {error}"))?;
                self.value(row, &path, json)?;
                self.note_doubtful_duration(row, json);
            } else {
                note_ignored(&mut self.flags.unknown_keys, format!("{section}{key}"), json);
            }
        }
        Ok(())
    }

    /// etcd's durations have no unit in this file, so an implausible number of nanoseconds gets a warning.
    fn note_doubtful_duration(&mut self, row: &'static Row, json: &Json) {
        if row.kind != Kind::Duration || !json.is_number() {
            return;
        }

        let duration = self.flags.duration(row.name);
        if duration.0 % MILLISECOND.0 != 0 {
            self.flags.doubtful_durations.push((row, duration));
        }
    }

    fn value(&mut self, row: &'static Row, path: &str, json: &Json) -> Result<(), String> {
        if READ_LAST.contains(&row.name) {
            match json {
                Json::String(_) => {
                    self.last.insert(row.name.to_string(), json.clone());
                }
                Json::Null => {}
                other => return Err(mismatch(path, &kind_name(other), "string")),
            }
            return Ok(());
        }

        if let Some(value) = former_type(row, json) {
            self.flags.put(row, value);
            return Ok(());
        }

        if let Some(text) = flag_text(row, json) {
            return self.flags.set(row, &text).map_err(|reason| format!("{path}: {reason}"));
        }

        let value = typed(row.kind, json).map_err(|(found, wanted)| match row.kind {
            Kind::Duration if row.is_own() => format!("{path} must be a duration such as 5m (found {found})"),
            _ if json.is_string() && ["heartbeat-interval", "election-timeout"].contains(&row.name) => {
                format!("{path} must be a number of milliseconds, without a unit or quotation marks")
            }
            _ if json.is_string() && row.name == "auth-token-ttl" => {
                format!("{path} must be a number of seconds, without a unit or quotation marks")
            }
            _ => mismatch(path, &found, wanted),
        })?;
        match value {
            Some(value) => self.flags.put(row, value),
            // An empty key must not override its successor's default.
            None if row.group == Group::Former => {}
            None => {
                self.flags.given.insert(row.name);
            }
        }
        Ok(())
    }
}

/// Adds each scalar in `json` to `keys`, under its path.
fn note_ignored(keys: &mut IgnoredKeys, path: String, json: &Json) {
    match json {
        Json::Object(pairs) => {
            for (key, json) in pairs {
                note_ignored(keys, format!("{path}.{key}"), json);
            }
        }
        Json::Array(items) => {
            for json in items {
                note_ignored(keys, path.clone(), json);
            }
        }
        // A path may be logged, so one that contains the secret is left out.
        _ if refuse_as_argument(&path).is_err() => {}
        Json::Null => keys.entry(path).or_default().push(String::new()),
        Json::String(text) => keys.entry(path).or_default().push(text.clone()),
        other => keys.entry(path).or_default().push(other.to_string()),
    }
}

/// The text of a value that is written as on the command line, and that etcd's Go structs would refuse.
fn flag_text(row: &Row, json: &Json) -> Option<String> {
    match (row.kind, json) {
        (Kind::Duration, Json::String(text)) => Some(text.clone()),
        (_, Json::Number(count)) if row.name == "auto-compaction-retention" => Some(count.to_string()),
        _ if !row.is_own() => None,
        (Kind::Duration, Json::Number(number)) => Some(number.to_string()),
        (Kind::TextSet, Json::String(text)) => Some(text.clone()),
        (Kind::Text, Json::Number(version)) if version.is_f64() => Some(version.to_string()),
        _ => None,
    }
}

/// Converts a value that has another type than its flag, and is valid because of an earlier etcd release.
fn former_type(row: &Row, json: &Json) -> Option<Value> {
    match json {
        // In etcd 3.5.14, `allowed-cn` and `allowed-hostname` were single names.
        Json::String(name) if row.name.contains("-cert-allowed-") => {
            let names = if name.is_empty() { Vec::new() } else { vec![name.clone()] };
            Some(Value::Texts(names))
        }
        // YAML reads `on` and `off` without quotes as booleans.
        Json::Bool(on) if row.name == "proxy" => Some(Value::Text(if *on { "on" } else { "off" }.to_owned())),
        _ => None,
    }
}

/// Converts JSON to a flag value. Null gives an empty list for a list flag, and otherwise `None`, which keeps the
/// flag's current value. The error holds the type found and the Go type expected.
fn typed(kind: Kind, json: &Json) -> Result<Option<Value>, (String, &'static str)> {
    let go_type = match kind {
        Kind::Bool => "bool",
        Kind::Int => "int",
        Kind::Int64 => "int64",
        Kind::Uint => "uint",
        Kind::Uint32 => "uint32",
        Kind::Uint64 => "uint64",
        Kind::Duration => "time.Duration",
        Kind::TextSet | Kind::TextList => "[]string",
        Kind::ChoiceList(_) => "config.V2DeprecationEnum",
        _ => "string",
    };

    let is_list = matches!(kind, Kind::TextSet | Kind::TextList);
    let wrong = || (kind_name(json), go_type);
    let number = |json: &Number| (format!("number {}", number_text(json)), go_type);

    Ok(Some(match (kind, json) {
        (_, Json::Null) if is_list => Value::Texts(Vec::new()),
        (_, Json::Null) => return Ok(None),
        (Kind::Bool, Json::Bool(value)) => Value::Bool(*value),
        (Kind::Int | Kind::Int64, Json::Number(json)) => {
            Value::Int(json.as_i64().ok_or_else(|| number(json))?)
        }
        (Kind::Duration, Json::Number(json)) => {
            Value::Duration(GoDuration(json.as_i64().ok_or_else(|| number(json))?))
        }
        (Kind::Uint | Kind::Uint64 | Kind::Uint32, Json::Number(json)) => {
            let max = if kind == Kind::Uint32 { u32::MAX.into() } else { u64::MAX };
            let value = json.as_u64().filter(|value| *value <= max);
            Value::Uint(value.ok_or_else(|| number(json))?)
        }
        (Kind::Text | Kind::Choice(_), Json::String(text)) => Value::Text(text.clone()),
        (Kind::ChoiceList(_), Json::String(text)) => Value::Texts(vec![text.clone()]),
        (_, Json::Array(items)) if is_list => {
            let text = |item: &Json| match item {
                Json::String(text) => Ok(text.clone()),
                Json::Null => Ok(String::new()),
                other => Err((kind_name(other), "string")),
            };
            Value::Texts(items.iter().map(text).collect::<Result<_, _>>()?)
        }
        _ => return Err(wrong()),
    }))
}

/// Go's error text for a type mismatch, which names the enclosing struct and the key's path.
fn mismatch(path: &str, found: &str, wanted: &str) -> String {
    let section =
        path.rsplit_once('.').and_then(|(section, _)| SECTIONS.iter().find(|(key, _)| *key == section));
    let (_, holder) =
        section.map_or(ROOT_TYPE, |(_, go_type)| go_type).split_once('.').expect("package and type");

    // Go's `configYAML` embeds two structs, and the error names the one that has the field.
    let top = path.split('.').next().unwrap_or(path);
    let in_texts =
        top.ends_with("-transport-security") || (READ_LAST.contains(&top) && top != "listen-metrics-urls");
    let embedded = if in_texts { "configJSON" } else { "Config" };
    format!("json: cannot unmarshal {found} into Go struct field {holder}.{embedded}.{path} of type {wanted}")
}

fn kind_name(json: &Json) -> String {
    match json {
        Json::Null => "null",
        Json::Bool(_) => "bool",
        Json::Number(_) => "number",
        Json::String(_) => "string",
        Json::Array(_) => "array",
        Json::Object(_) => "object",
    }
    .to_string()
}

fn number_text(number: &Number) -> String {
    match number.as_f64() {
        // Go's `encoding/json` writes a large float with an exponent only from 1e21 on.
        Some(value) if number.is_f64() && value.abs() < 1e21 => value.to_string(),
        Some(value) if number.is_f64() => notation::float_text(value),
        _ => number.to_string(),
    }
}

#[cfg(test)]
mod tests;
