//! Decodes the values that Kubernetes stores in etcd, and prints them as kubectl does.
//!
//! A value is untrusted input. Decoding never panics, and its time and memory are linear in the value's uncompressed size.

mod cbor;
mod forms;
mod frame;
mod identity;
mod numbers;
mod protobuf;
mod secret;
mod table;
#[cfg(test)]
mod tests;
mod yaml;

use serde_json::Value;

pub use frame::unframe;
pub use identity::{Identity, Kind, is_in_namespace};
pub use numbers::alters_numbers;
pub use secret::is_secret_key;
pub use yaml::document as yaml;

/// A longer value is not decoded. The API server refuses objects above 3 MiB, and decoding multiplies the size.
const VALUE_BYTES_MAX: usize = 4 << 20;
const ENCRYPTED: &[u8] = b"k8s:enc:";
/// The provider's and the key's names must end within this many bytes. Real ones take a few dozen.
const ENCRYPTION_HEADER_BYTES_MAX: usize = 512;

/// Whether the values of a Secret are shown, or replaced by their lengths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Secrets {
    Hide,
    Show,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Stored {
    Object(Object),
    /// The API server has encrypted the object. Both names are untrusted text.
    Encrypted {
        provider: String,
        key_name: String,
    },
}

/// An object in the version in which it is stored.
#[derive(Clone, Debug, PartialEq)]
pub struct Object {
    /// Always a JSON object.
    json: Value,
    has_hidden_values: bool,
}

impl Object {
    /// The object as `kubectl get -o json` shows it. Its strings are untrusted text.
    #[must_use]
    pub fn json(&self) -> &Value {
        &self.json
    }

    /// The object as `kubectl get -o yaml` shows it. The text has only printable characters and newlines.
    #[must_use]
    pub fn yaml(&self) -> String {
        yaml::document(&self.json)
    }

    #[must_use]
    pub fn has_hidden_values(&self) -> bool {
        self.has_hidden_values
    }

    pub fn remove_managed_fields(&mut self) {
        if let Some(Value::Object(metadata)) = self.json.get_mut("metadata") {
            metadata.remove("managedFields");
        }
    }

    /// The API server does not store this field. It takes it from the key's mod revision.
    pub fn set_resource_version(&mut self, revision: i64) {
        if let Some(Value::Object(metadata)) = self.json.get_mut("metadata") {
            metadata.insert("resourceVersion".into(), revision.to_string().into());
        }
    }
}

/// False if the key and its [unframed](unframe) value are certainly neither a Secret nor encrypted. It is much faster than
/// [`decode`].
#[must_use]
pub fn may_be_concealed(key: &[u8], value: &[u8]) -> bool {
    is_secret_key(key) || value.starts_with(ENCRYPTED) || value.array_windows().any(|part| part == b"Secret")
}

/// Returns `None` if the value is damaged, or is not something that Kubernetes stores.
#[must_use]
pub fn decode(value: &[u8], secrets: Secrets) -> Option<Stored> {
    if let Some(rest) = value.strip_prefix(ENCRYPTED) {
        return encrypted(rest);
    }

    let value = &*unframe(value)?;
    if value.len() > VALUE_BYTES_MAX {
        return None;
    }

    let mut json = match value.strip_prefix(b"k8s\0") {
        Some(envelope) => protobuf::decode(envelope)?,
        None => cbor::decode(value).or_else(|| serde_json::from_slice(value).ok())?,
    };

    let fields = json.as_object_mut()?;
    let api_version = fields.get("apiVersion")?.as_str()?;
    let kind = fields.get("kind")?.as_str()?;
    // Only the core group has no name before its version.
    let is_secret = kind == "Secret" && !api_version.contains('/');
    let has_hidden_values = is_secret && secrets == Secrets::Hide && secret::hide(fields);
    Some(Stored::Object(Object { json, has_hidden_values }))
}

/// Reads `PROVIDER:VERSION:KEY_NAME:`, which precedes the ciphertext.
fn encrypted(rest: &[u8]) -> Option<Stored> {
    let header = &rest[..rest.len().min(ENCRYPTION_HEADER_BYTES_MAX)];
    let parts: Vec<&[u8]> = header.splitn(4, |&byte| byte == b':').collect();
    let [provider, _version, key_name, _ciphertext] = parts[..] else { return None };
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    Some(Stored::Encrypted { provider: text(provider), key_name: text(key_name) })
}
