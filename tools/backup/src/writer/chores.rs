//! The writer's occasional work on the whole store: retention, and verification.

use ctl::TOOL_LOGGER as LOGGER;

use super::{
    context::{Context, Verification},
    reports::Activity,
};
use crate::{
    catalog::Chain,
    error::Error,
    format::name::{Kind, Object},
    retention::{self, Summary},
};

/// Only this many of the newest chains are verified, so that an old store does not delay the present one.
const CHAINS_VERIFIED: usize = 3;

/// The state of the writer's own line, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Finding {
    Sound,
    /// Some of the work has failed, for a reason outside the chains.
    Unknown,
    Damaged,
}

/// `tip` is the end of the writer's line.
pub fn run(cx: &Context, tip: Object) -> Finding {
    let Some((summaries, unverified, is_complete)) = cx.check(Activity::Survey, inspect(cx, tip)) else {
        return Finding::Unknown;
    };
    let mut finding = if is_complete { Finding::Sound } else { Finding::Damaged };
    if let Some(retention) = cx.settings.retention {
        for chain in
            retention.expired(summaries, cx.host.now()).into_iter().filter(|chain| *chain != tip.chain)
        {
            if cx.check(Activity::Retention, retention::delete(&cx.archive, chain)).is_some() {
                log::info!(target: LOGGER, chain:% = chain; "deleted an expired chain");
            }
        }
    }
    for end in unverified.into_iter().rev().filter(|_| cx.settings.verifies) {
        let verification = cx.host.verify(end);
        finding = finding.max(match verification {
            Verification::Damaged(_) if end.chain == tip.chain => Finding::Damaged,
            Verification::Failed(_) => Finding::Unknown,
            _ => Finding::Sound,
        });
        let outcome = match verification {
            Verification::Passed => Ok(()),
            Verification::Damaged(reason) | Verification::Failed(reason) => {
                Err(format!("{}: {reason}", end.chain))
            }
        };
        if cx.check(Activity::Verification, outcome).is_some() {
            cx.reports.on_verified(cx.host.now());
            log::info!(target: LOGGER, chain:% = end.chain, revision = end.stretch().revision; "verified the chain");
        }
    }
    finding
}

/// Returns the summaries of all chains, the tips to verify, and whether the line that ends with `tip` is complete.
/// A chain is verified once it has a hash, and again when it has ended.
fn inspect(cx: &Context, tip: Object) -> Result<(Vec<Summary>, Vec<Object>, bool), Error> {
    let (mut summaries, mut candidates, mut is_complete) = (Vec::new(), Vec::new(), false);
    for name in cx.archive.chains()? {
        let chain = Chain::load(&cx.archive, name)?;
        summaries.push(Summary::of(&chain));
        let line = if name == tip.chain { Some(chain.line(tip)) } else { chain.best_line() };
        let Some(line) = line.filter(|line| line.flaw.is_none()) else { continue };
        is_complete |= name == tip.chain && chain.objects().any(|object| *object == tip);
        if name.key == tip.chain.key && !line.hashes().is_empty() {
            let was_verified = chain.objects().any(|object| matches!(object.kind, Kind::Verified { .. }));
            let is_done = if name == tip.chain { was_verified } else { line.is_verified_to_end() };
            candidates.push((line.reach(), line.tip(), is_done));
        }
    }
    if !is_complete {
        log::error!(target: LOGGER, chain:% = tip.chain; "objects of the chain have disappeared from the store");
    }
    candidates.sort_by_key(|(reach, end, _)| (end.chain == tip.chain, *reach));
    let newest = candidates.iter().skip(candidates.len().saturating_sub(CHAINS_VERIFIED));
    Ok((summaries, newest.filter(|(_, _, is_done)| !is_done).map(|(_, end, _)| *end).collect(), is_complete))
}
