//! The label that a restore leaves in its snapshot. The restored cluster's first writer finds it in its base, and so knows which
//! history it continues. A restore itself writes nothing to the store.
//!
//! A restore may be a rehearsal, with credentials that can only read. So its label counts only once a cluster runs on it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    catalog::{Chain, Timeline, timelines},
    format::name::ChainName,
};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Label {
    /// The chain that was restored.
    source: String,
    /// The number of log objects that each chain had then. Any of them may still be written.
    logs: BTreeMap<String, usize>,
    /// The newest chain of each timeline. A label without this field has only the eight newest chains in `logs`.
    /// The name is a stored JSON key.
    eras: Option<Vec<String>>,
    /// False if the operator may not have known of the store's other histories.
    pub is_choice: bool,
}

impl Label {
    pub fn new(source: ChainName, chains: &[Chain], is_choice: bool) -> Label {
        Label {
            source: source.to_string(),
            is_choice,
            logs: chains.iter().map(|chain| (chain.name.to_string(), chain.logs().count())).collect(),
            eras: Some(timelines(chains).iter().map(|timeline| timeline.newest().name.to_string()).collect()),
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

    /// Chains that stand for the timelines which the store had.
    pub fn newest_chains(&self) -> impl Iterator<Item = ChainName> {
        let names = self.eras.clone().unwrap_or_else(|| self.logs.keys().cloned().collect());
        names.into_iter().filter_map(|name| ChainName::parse(&name))
    }

    /// The log objects that a timeline has gained since the restore. They measure its running time, since clocks may be
    /// wrong.
    pub fn logs_since(&self, timeline: &Timeline<'_>) -> usize {
        let oldest = self.logs.keys().next().and_then(|name| ChainName::parse(name));
        let gained = |chain: &&Chain| match (self.logs.get(&chain.name.to_string()), oldest) {
            (Some(count), _) => chain.logs().count().saturating_sub(*count),
            // A chain that the label has left out had at least the objects from before the listed ones began.
            (None, Some(oldest)) if self.eras.is_none() && chain.name < oldest => {
                chain.logs().filter(|log| log.range().until > oldest.started).count()
            }
            (None, _) => chain.logs().count(),
        };
        timeline.chains.iter().map(gained).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_keys_are_stable() {
        let json = serde_json::json!({
            "source": "s", "logs": {"l": 1}, "eras": ["e"], "is_choice": true
        });
        let value: Label = serde_json::from_value(json.clone()).unwrap();
        assert_eq!(serde_json::to_value(value).unwrap(), json);
    }
}
