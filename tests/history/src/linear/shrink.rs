//! Reduces a non-linearizable history to a smaller one for the report.
//!
//! A step is one operation on the key. Removing a step can itself make a history non-linearizable, for example removing
//! a put whose value is read later. Such steps are kept, so that the report shows a violation that really happened.

use super::{
    search::{self, SearchResult},
    step::{Action, Step},
};
use bytes::Bytes;

pub(super) fn run(steps: Vec<Step>, steps_max: u64) -> Vec<Step> {
    let impossible = |steps: &[Step]| matches!(search::run(steps, steps_max), SearchResult::None);
    let mut steps = prefix(steps, &impossible);
    steps.retain(|step| step.is_acknowledged() || step.writes());
    let mut before = usize::MAX;
    while steps.len() < before {
        before = steps.len();
        for at in (0..steps.len()).rev() {
            let Some(fewer) =
                without_past(&steps, at).filter(|fewer| fewer.len() < steps.len() && impossible(fewer))
            else {
                continue;
            };
            steps = fewer;
            break;
        }
        for at in (0..steps.len()).rev() {
            if !may_be_dropped(&steps, at) {
                continue;
            }
            let mut fewer = steps.clone();
            fewer.remove(at);
            if impossible(&fewer) {
                steps = fewer;
            }
        }
    }
    steps
}

/// Removes the past of the put at index `at`: the steps that ended before the put began. An earlier put is kept if a
/// remaining step reads its value, to make the report readable.
///
/// Step `at` must be an acknowledged put, and all acknowledged steps concurrent with it must be puts too. Otherwise
/// this returns `None`, because the removal could create a false violation.
fn without_past(steps: &[Step], at: usize) -> Option<Vec<Step>> {
    let put = &steps[at];
    if !put.is_acknowledged() || !matches!(put.action, Action::Put(_)) {
        return None;
    }
    let (past, present): (Vec<&Step>, Vec<&Step>) = steps.iter().partition(|step| step.ended < put.called);
    let is_put = |step: &Step| matches!(step.action, Action::Put(_));
    if !present.iter().all(|step| step.called > put.ended || !step.is_acknowledged() || is_put(step)) {
        return None;
    }
    let seen_later = |step: &Step| match &step.action {
        Action::Put(value) => present.iter().any(|step| step.value_read() == Some(value)),
        _ => false,
    };
    let past = past.into_iter().filter(|step| seen_later(step));
    Some(past.chain(present.iter().copied()).cloned().collect())
}

/// Returns the history up to the earliest time at which it is not linearizable. Steps that are in flight at that time
/// get an unknown outcome.
fn prefix(steps: Vec<Step>, impossible: &impl Fn(&[Step]) -> bool) -> Vec<Step> {
    let cut = |at: u64| -> Vec<Step> {
        let started = steps.iter().filter(|step| step.called <= at).cloned();
        started
            .map(|mut step| {
                if step.ended > at {
                    step.ended = u64::MAX;
                    step.revision = None;
                    if let Action::Delete(existed) = &mut step.action {
                        *existed = None;
                    }
                }
                step
            })
            .filter(|step| step.is_acknowledged() || step.writes())
            .collect()
    };
    let mut ends: Vec<u64> =
        steps.iter().filter(|step| step.is_acknowledged()).map(|step| step.ended).collect();
    ends.sort_unstable();
    let first = ends.partition_point(|end| !impossible(&cut(*end)));
    ends.get(first).map_or_else(|| steps.clone(), |end| cut(*end))
}

/// Whether step `at` can be removed without creating a false violation.
///
/// Reads and failed compare-and-swaps can always be removed. Deletes and other compare-and-swaps are always kept.
///
/// A put is kept if another step may depend on it. Such steps are reads and puts of the same value, all
/// compare-and-swaps, and deletes that report whether the key existed.
fn may_be_dropped(steps: &[Step], at: usize) -> bool {
    let value: &Bytes = match &steps[at].action {
        Action::Read(_) | Action::NotSwapped { .. } => return true,
        Action::Put(value) => value,
        Action::Swap { .. } | Action::Delete(_) => return false,
    };
    steps.iter().enumerate().filter(|(other, _)| *other != at).all(|(_, step)| match &step.action {
        Action::Put(other) => other != value,
        Action::Read(found) => found.as_ref().is_none_or(|(seen, _)| seen != value),
        Action::Delete(existed) => existed.is_none(),
        Action::Swap { .. } | Action::NotSwapped { .. } => false,
    })
}
