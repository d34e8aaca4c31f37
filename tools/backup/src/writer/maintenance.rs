//! The writer's occasional work on the whole store: retention, and verification.

use session::logging::TOOL as LOGGER;

use super::{
    context::{Context, Verification},
    reports::Activity,
};
use crate::{
    catalog::{Chain, histories},
    format::name::{ChainName, End, Kind, Note, Object},
    retention::{self, Retention},
};

/// Only this many of the newest chains are verified, so that an old store does not delay the present one.
const CHAINS_VERIFIED: usize = 3;

/// The state of the writer's own branch, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChainHealth {
    Sound,
    /// Some of the work has failed, for a reason outside the chains.
    Unknown,
    /// A verification has failed.
    Damaged,
    /// The store has lost objects of the branch.
    ObjectsMissing,
}

/// The writer's newest chain.
pub struct OwnChain {
    pub chain: ChainName,
    /// The chain's notes, which a full store may have refused.
    pub notes: Vec<Note>,
    /// The end of its branch, once the chain is complete.
    pub tip: Option<Object>,
    pub is_store_full: bool,
}

pub fn run(cx: &Context, own: &OwnChain) -> ChainHealth {
    let Some(mut chains) = cx.check(Activity::Listing, Chain::load_all(&cx.archive)) else {
        return ChainHealth::Unknown;
    };

    let holds = |chain: &Chain, tip: Object| {
        chain.objects().any(|object| *object == tip) && chain.branch(tip).flaw.is_none()
    };
    let has_lost_objects = own.tip.is_some_and(|tip| !chains.iter().any(|chain| holds(chain, tip)));
    if has_lost_objects {
        // A standby lists only the base and the end of a chain, so it learns of a loss in between from this note.
        cx.check(Activity::Note, cx.archive.note(own.chain, Note::Unsound(cx.host.now())));
    }

    if let Some(retention) = cx.settings.retention {
        expire(cx, retention, &mut chains, own);
    }

    match own.tip {
        _ if has_lost_objects => ChainHealth::ObjectsMissing,
        Some(tip) if cx.settings.verifies => verify(cx, unverified(&chains, tip), tip),
        _ => ChainHealth::Sound,
    }
}

fn expire(cx: &Context, retention: Retention, chains: &mut Vec<Chain>, own: &OwnChain) {
    // Count the notes that a full store has refused. Without them, this chain would have no link to the old ones, and
    // retention could free no space.
    let mut noted =
        chains.extract_if(.., |chain| chain.name == own.chain).next().unwrap_or(Chain::empty(own.chain));
    noted.add(
        own.notes
            .iter()
            .filter_map(|note| {
                Some(cx.archive.seal(own.chain, Kind::Note(*note), Vec::new(), 0).ok()?.object)
            })
            .collect(),
    );
    chains.push(noted);

    let histories = histories(&*chains);
    let now = cx.host.now();
    // A cluster that a restore has replaced deletes nothing.
    let Some(history) = histories.iter().find(|history| history[0].holds(own.chain)) else { return };

    let mut expired = retention.expired(history, now);
    expired.retain(|chain| *chain != own.chain);
    if !expired.is_empty()
        && !own.is_store_full
        && retention.follows_gap(history, now, cx.settings.base_interval)
    {
        log::info!(target: LOGGER, chains = expired.len(); "keeping the expired chains for one base interval after a long gap");
        return;
    }

    for &chain in &expired {
        let deleted = retention::check_other_chain_remains(&cx.archive, chains, chain, &expired)
            .and_then(|()| retention::delete(&cx.archive, chains, chain));
        if cx.check(Activity::Retention, deleted).is_some() {
            log::info!(target: LOGGER, chain:% = chain; "deleted an expired chain");
        }
    }
}

/// `tip` is the end of the writer's branch.
fn verify(cx: &Context, ends: Vec<Object>, tip: Object) -> ChainHealth {
    let mut chain_health = ChainHealth::Sound;
    for end in ends {
        let verification = cx.host.verify(end);
        chain_health = chain_health.max(match verification {
            Verification::Damaged(_) if end.chain == tip.chain => ChainHealth::Damaged,
            Verification::Failed(_) => ChainHealth::Unknown,
            _ => ChainHealth::Sound,
        });

        if let Verification::Damaged(reason) | Verification::Failed(reason) = verification {
            cx.reports.on_failure(
                Activity::Verification,
                &format!("{}: {reason}", end.chain),
                cx.host.uptime(),
            );
        } else {
            cx.reports.on_success(Activity::Verification);
            cx.reports.on_verified(cx.host.now());
            log::info!(target: LOGGER, chain:% = end.chain, revision = end.range().revision; "verified the chain");
        }
    }
    chain_health
}

/// A branch that has a hash to compare.
struct Verifiable {
    tip: Object,
    is_own: bool,
    reach: End,
    is_done: bool,
}

/// Returns the tips to verify, newest first. A chain is verified once it has a hash, and again when it has ended.
fn unverified(chains: &[Chain], tip: Object) -> Vec<Object> {
    let history = histories(chains)
        .into_iter()
        .find(|history| history.iter().any(|timeline| timeline.holds(tip.chain)));

    let mut candidates = Vec::new();
    for chain in history
        .into_iter()
        .flatten()
        .flat_map(|timeline| timeline.chains)
        .filter(|chain| chain.name.key == tip.chain.key)
    {
        let is_own = chain.name == tip.chain;
        let branch = if is_own { Some(chain.branch(tip)) } else { chain.best_branch() };
        if let Some(branch) = branch.filter(|branch| !branch.is_unsound && !branch.hashes().is_empty()) {
            let is_done = if is_own { chain.verified().is_some() } else { branch.is_verified_to_end() };
            candidates.push(Verifiable { tip: branch.tip(), is_own, reach: branch.reach(), is_done });
        }
    }

    candidates.sort_by_key(|candidate| (candidate.is_own, candidate.reach));
    candidates
        .iter()
        .rev()
        .take(CHAINS_VERIFIED)
        .filter(|candidate| !candidate.is_done)
        .map(|candidate| candidate.tip)
        .collect()
}
