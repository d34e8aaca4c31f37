//! Tells what a restore without a target would give. It makes the restore's own choice, and needs no key.

use std::{cmp::Reverse, ops::RangeInclusive};

use jiff::Timestamp;

use crate::{
    archive::Archive,
    catalog::{Chain, LogBranch, Target, choose, timelines},
    error::Error,
    format::name::Object,
};

#[derive(Clone, Debug, Default)]
pub struct Prospect {
    /// The one that was written last comes first. With more than one, a restore needs `--chain`.
    pub states: Vec<LatestState>,
    /// The reason why the newest state cannot be restored.
    pub damage: Option<String>,
}

/// The end of one history.
#[derive(Clone, Debug)]
pub struct LatestState {
    pub chain: String,
    pub is_encrypted: bool,
    pub cluster_id: u64,
    pub revision: i64,
    /// Its age when the store was listed; negative if it lies in the future.
    pub age_seconds: i64,
}

impl Prospect {
    /// `listed` is the time that the listing of `chains` has taken.
    pub(crate) fn of(
        archive: &Archive,
        chains: &[Chain],
        listed: &RangeInclusive<Timestamp>,
    ) -> Result<Prospect, Error> {
        if chains.iter().all(Chain::is_unfinished) {
            return Ok(Prospect::default());
        }

        let (tips, damage) = match latest_tips(archive, chains) {
            Ok(tips) => {
                let damage = hidden_damage(archive, chains, &tips);
                (tips, damage)
            }
            Err(error) if error.is_damage() => (Vec::new(), Some(error.to_string())),
            Err(error) => return Err(error),
        };
        Ok(Prospect { states: tips.into_iter().map(|tip| LatestState::at(tip, listed)).collect(), damage })
    }
}

impl LatestState {
    fn at(tip: Object, listed: &RangeInclusive<Timestamp>) -> LatestState {
        let end = tip.range();
        let seen = end.until.max(*listed.start()).min(*listed.end());
        LatestState {
            chain: tip.chain.to_string(),
            is_encrypted: tip.chain.key.is_some(),
            cluster_id: tip.chain.cluster_id,
            revision: end.revision,
            age_seconds: seen.duration_since(end.until).as_secs(),
        }
    }
}

/// Finds the damage that a restore would meet only after the operator's choice, or while it reads.
fn hidden_damage(archive: &Archive, chains: &[Chain], tips: &[Object]) -> Option<String> {
    if tips.len() > 1 {
        let newest = chains.iter().filter(|chain| !chain.is_unfinished()).max_by_key(|chain| chain.end())?;
        if let Err(error) = choose(archive, chains, Target::Latest, &newest.name.to_string())
            && error.is_damage()
        {
            return Some(error.to_string());
        }
    }

    let chosen = tips.first()?.chain;
    chains.iter().find(|chain| chain.name == chosen)?.describe_unsound()
}

/// Only their entries tell whether two branches of one timeline agree. If these are encrypted, the newest branch stands
/// for its timeline.
fn latest_tips(archive: &Archive, chains: &[Chain]) -> Result<Vec<Object>, Error> {
    let mut tips: Vec<Object> = match choose(archive, chains, Target::Latest, "") {
        Ok(branch) => return Ok(vec![branch.tip()]),
        Err(Error::Choice(candidates)) => candidates.iter().map(|candidate| candidate.tip).collect(),
        Err(Error::NoKey { .. }) => {
            let newest = chains.iter().filter_map(Chain::best_branch).max_by_key(LogBranch::reach);
            newest.iter().map(LogBranch::tip).collect()
        }
        Err(error) => return Err(error),
    };

    tips.sort_by_key(|tip| Reverse(tip.range().until.max(tip.chain.started)));
    let timelines = timelines(chains);
    tips.dedup_by(|older, newer| {
        older.chain.key.is_some()
            && timelines.iter().any(|timeline| timeline.holds(older.chain) && timeline.holds(newer.chain))
    });
    Ok(tips)
}
