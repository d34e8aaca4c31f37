//! The label that a restore leaves in its snapshot. The restored cluster's first writer finds it in its base, and so knows which
//! history it continues. A restore itself writes nothing to the store.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    catalog::{Chain, Era},
    format::name::ChainName,
};

/// Only this many of the newest chains can be written to.
const CHAINS_COUNTED: usize = 8;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Label {
    /// The chain that was restored.
    source: String,
    /// The number of log objects that each of the newest chains had then.
    logs: BTreeMap<String, usize>,
    /// False if the operator may not have known of the store's other histories.
    pub is_choice: bool,
}

impl Label {
    /// `chains` has the oldest first.
    pub fn new(source: ChainName, chains: &[Chain], is_choice: bool) -> Label {
        let newest = chains.iter().rev().take(CHAINS_COUNTED);
        Label {
            source: source.to_string(),
            is_choice,
            logs: newest.map(|chain| (chain.name.to_string(), chain.logs().count())).collect(),
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("it has only text and numbers")
    }

    pub fn decode(bytes: &[u8]) -> Option<Label> {
        serde_json::from_slice(bytes).ok()
    }

    pub fn source(&self) -> Option<ChainName> {
        ChainName::parse(&self.source)
    }

    pub fn newest_chains(&self) -> impl Iterator<Item = ChainName> {
        self.logs.keys().filter_map(|name| ChainName::parse(name))
    }

    /// The log objects that an era has gained since the restore. They measure its running time without any clock.
    pub fn logs_since(&self, era: &Era<'_>) -> usize {
        let gained = |chain: &&Chain| {
            let name = chain.name.to_string();
            let is_counted = self.logs.keys().next().is_none_or(|oldest| name >= *oldest);
            if is_counted {
                chain.logs().count().saturating_sub(self.logs.get(&name).copied().unwrap_or(0))
            } else {
                0
            }
        };
        era.chains.iter().map(gained).sum()
    }
}
