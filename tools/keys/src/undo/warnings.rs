//! Finds the ways in which a plan may do more, or less, than its author expects.

use proto::keys::KeyRange;
use std::collections::{BTreeMap, HashSet};

use kube::{Identity, Kind};
use serde::Serialize;
use terminal::{counted, name};

use super::{
    comparison::{Action, Mismatch},
    request::Undo,
};
use crate::{
    cluster::Cluster,
    error::Error,
    pages::{PAGE_KEYS_MAX, Pages},
};

/// The most pages of present values in which an encryption key is looked for. A key in use is on the first.
const PAGES_MAX: usize = 20;
/// The most encryption keys that are looked for.
const CIPHERS_MAX: usize = 16;

#[derive(Clone, Debug, Serialize)]
pub struct Warning {
    /// `sibling`, `owner`, `terminating`, `encryption-key`, `limit` or `shared-revision`.
    pub id: &'static str,
    /// Escaped for a terminal.
    pub message: String,
}

impl Warning {
    pub(super) fn shared_revision() -> Warning {
        let message = "Some objects may share a revision, and a controller may then miss them. Finish the \
                       undo, and then restart Kubernetes' controllers.";
        Warning { id: "shared-revision", message: message.to_owned() }
    }
}

#[derive(Default)]
pub struct Signs {
    /// The first key that continues the last name of the prefix.
    sibling: Option<Vec<u8>>,
    written_uids: HashSet<String>,
    /// The owners of each restored object that has any.
    owners: Vec<Vec<String>>,
    /// The number of restored objects that have a `deletionTimestamp`.
    terminating: u64,
    /// The first key under each provider and encryption key.
    ciphers: BTreeMap<(String, String), Vec<u8>>,
}

impl Signs {
    /// Takes a key that the plan writes.
    pub fn add(&mut self, undo: Undo<'_>, mismatch: Mismatch) {
        let key = mismatch.row().key.clone();
        let is_open = !undo.keeps_later && undo.prefix.last().is_some_and(|last| *last != b'/');
        if is_open && key.get(undo.prefix.len()).is_some_and(|next| *next != b'/') {
            self.sibling.get_or_insert_with(|| key.to_vec());
        }

        // A key without a past is deleted, so it needs no owner and no encryption key.
        if mismatch.past.is_none() {
            return;
        }
        let Some(object) = mismatch.object else { return };
        if let Kind::Encrypted { provider, key_name } = object.kind
            && self.ciphers.len() < CIPHERS_MAX
        {
            self.ciphers.entry((provider, key_name)).or_insert_with(|| key.to_vec());
        }

        self.terminating += u64::from(object.is_terminating);
        self.written_uids.insert(object.uid);
        if mismatch.action == Action::Restore && !object.owners.is_empty() {
            self.owners.push(object.owners);
        }
    }

    pub async fn into_warnings(
        self,
        cluster: &Cluster,
        prefix: &[u8],
        has_own_key: bool,
    ) -> Result<Vec<Warning>, Error> {
        let mut warnings = Vec::new();
        if has_own_key && let Some(key) = self.sibling {
            let message = format!(
                "{} also selects {}. End it with a slash to select only the keys below it.",
                name(prefix),
                name(key)
            );
            warnings.push(Warning { id: "sibling", message });
        }

        let orphans = self
            .owners
            .iter()
            .filter(|owners| !owners.iter().any(|uid| self.written_uids.contains(uid)))
            .count();
        if orphans > 0 {
            let message = format!(
                "The owners of {} are not in this plan. Kubernetes deletes an object whose owners are gone, \
                 so restore the owners too.",
                counted(orphans as u64, "object")
            );
            warnings.push(Warning { id: "owner", message });
        }

        if self.terminating > 0 {
            let message = format!(
                "Kubernetes was already deleting {} of this plan, and will go on, also with the contents of a namespace. \
                 To keep such an object, choose an earlier state.",
                counted(self.terminating, "object")
            );
            warnings.push(Warning { id: "terminating", message });
        }

        for ((provider, key_name), key) in self.ciphers {
            let message = format!(
                "{} is encrypted with the key {} of {}. None of the current values that were read uses that \
                 encryption key. If the API server no longer has it, every request that lists objects of \
                 this kind will fail.",
                name(&key),
                name(&key_name),
                name(&provider)
            );
            if !is_in_use(cluster, &key, &Kind::Encrypted { provider, key_name }).await? {
                warnings.push(Warning { id: "encryption-key", message });
            }
        }

        Ok(warnings)
    }
}

/// Searches the present objects of the resource that `key` belongs to, in all namespaces.
async fn is_in_use(cluster: &Cluster, key: &[u8], cipher: &Kind) -> Result<bool, Error> {
    let levels: Vec<&[u8]> = key.split_inclusive(|byte| *byte == b'/').collect();
    // As in `/registry/secrets/`, or deeper under a longer prefix.
    let resource = levels[..levels.len().saturating_sub(2).max(3).min(levels.len())].concat();

    let mut pages = Pages::with_values(cluster, KeyRange::prefix(&resource), 0);
    for _ in 0..PAGES_MAX {
        let page = match pages.next(PAGE_KEYS_MAX).await {
            Err(error) if error.is_denied() => break,
            page => page?,
        };
        if page.iter().any(|row| Identity::of(&row.value).is_some_and(|it| it.kind == *cipher)) {
            return Ok(true);
        }
    }
    Ok(false)
}
