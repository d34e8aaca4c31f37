//! The facts about an object that decide whether, and when, it can be written back.

use serde_json::Value;

use crate::{Secrets, Stored, decode};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Kind {
    Namespace {
        name: String,
    },
    /// A CustomResourceDefinition. Its objects are in `folder`, below the API server's prefix.
    Definition {
        folder: String,
    },
    /// A Lease object, which names a leader.
    Lease,
    /// Nothing else is known of an encrypted object.
    Encrypted {
        provider: String,
        key_name: String,
    },
    #[default]
    Other,
}

#[derive(Clone, Debug, Default)]
pub struct Identity {
    pub kind: Kind,
    pub uid: String,
    pub namespace: String,
    /// The UIDs of its owners.
    pub owners: Vec<String>,
    /// True if it has a `deletionTimestamp`, so that Kubernetes would go on deleting it.
    pub is_terminating: bool,
}

impl Identity {
    /// Returns `None` for a value that is not Kubernetes'.
    #[must_use]
    pub fn of(value: &[u8]) -> Option<Identity> {
        let object = match decode(value, Secrets::Show)? {
            Stored::Object(object) => object.json,
            Stored::Encrypted { provider, key_name } => {
                return Some(Identity {
                    kind: Kind::Encrypted { provider, key_name },
                    ..Identity::default()
                });
            }
        };

        let metadata = &object["metadata"];
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let name = text(&metadata["name"]);
        let kind = match (
            object["apiVersion"].as_str()?.split('/').next()?,
            object["kind"].as_str()?,
            name.split_once('.'),
        ) {
            ("v1", "Namespace", _) => Kind::Namespace { name },
            ("apiextensions.k8s.io", "CustomResourceDefinition", Some((plural, group))) => {
                Kind::Definition { folder: format!("{group}/{plural}/") }
            }
            ("coordination.k8s.io", "Lease", _) => Kind::Lease,
            _ => Kind::Other,
        };

        Some(Identity {
            kind,
            uid: text(&metadata["uid"]),
            namespace: text(&metadata["namespace"]),
            owners: metadata["ownerReferences"]
                .as_array()
                .into_iter()
                .flatten()
                .map(|it| text(&it["uid"]))
                .collect(),
            is_terminating: !metadata["deletionTimestamp"].is_null(),
        })
    }
}

/// True for the objects of a namespace, and for the namespace itself. An encrypted one is judged by its key.
#[must_use]
pub fn is_in_namespace(key: &[u8], value: &[u8], namespace: &str) -> bool {
    let is_inside = key.rsplit(|byte| *byte == b'/').nth(1) == Some(namespace.as_bytes());
    (is_inside || key.ends_with(format!("/namespaces/{namespace}").as_bytes()))
        && Identity::of(value).is_some_and(|object| match object.kind {
            Kind::Namespace { name } => name == namespace,
            Kind::Encrypted { .. } => true,
            _ => object.namespace == namespace,
        })
}
