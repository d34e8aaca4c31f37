//! Wing and Gong's linearizability search with Lowe's memoization, implemented iteratively.

use super::step::{Register, Step};
use crate::operation::Timestamp;
use rustc_hash::FxHashSet;

pub(super) enum SearchResult {
    /// A valid order of the steps exists.
    Order,
    /// No order of the steps is valid.
    None,
    /// The search reached its limit of iterations.
    GaveUp,
}

/// A bit set of the steps linearized so far.
#[derive(Clone, PartialEq, Eq, Hash)]
struct StepSet(Box<[u64]>);

impl StepSet {
    fn set(&mut self, at: usize, done: bool) {
        let bit = 1 << (at % 64);
        if done { self.0[at / 64] |= bit } else { self.0[at / 64] &= !bit }
    }

    fn has(&self, at: usize) -> bool {
        self.0[at / 64] & (1 << (at % 64)) != 0
    }
}

/// A linearized step and the state before it, kept for backtracking.
struct Frame {
    at: usize,
    before: Register,
}

/// Searches for an order in which every acknowledged step takes effect between its call and its response.
pub(super) fn run(steps: &[Step], steps_max: u64) -> SearchResult {
    // Sort by call time. A step cannot be linearized next if a remaining step ended before its call, so `candidate` can
    // stop at the first step that was called too late.
    let mut order: Vec<&Step> = steps.iter().collect();
    order.sort_by_key(|step| step.called);
    let acknowledged = order.iter().filter(|step| step.is_acknowledged()).count();

    let mut done = StepSet(vec![0; order.len().div_ceil(64)].into());
    let mut seen: FxHashSet<(StepSet, Register)> = FxHashSet::default();
    let mut path: Vec<Frame> = Vec::new();
    let mut register = Register::default();
    let mut acknowledged_done = 0;
    let mut next = 0;
    let mut first_open = 0;
    for _ in 0..steps_max {
        if acknowledged_done == acknowledged {
            return SearchResult::Order;
        }
        while first_open < order.len() && done.has(first_open) {
            first_open += 1;
        }
        match candidate(&order, &done, &register, next.max(first_open), first_open) {
            Some((at, after)) => {
                done.set(at, true);
                if seen.insert((done.clone(), after.clone())) {
                    acknowledged_done += usize::from(order[at].is_acknowledged());
                    path.push(Frame { at, before: std::mem::replace(&mut register, after) });
                    next = 0;
                } else {
                    done.set(at, false);
                    next = at + 1;
                }
            }
            None => {
                let Some(Frame { at, before }) = path.pop() else { return SearchResult::None };
                done.set(at, false);
                acknowledged_done -= usize::from(order[at].is_acknowledged());
                register = before;
                next = at + 1;
                first_open = first_open.min(at);
            }
        }
    }
    SearchResult::GaveUp
}

/// Returns the first step at or after index `from` that can be linearized next, and the register after it.
fn candidate(
    order: &[&Step],
    done: &StepSet,
    register: &Register,
    from: usize,
    first_open: usize,
) -> Option<(usize, Register)> {
    let mut limit = Timestamp::MAX;
    for (at, step) in order.iter().enumerate().skip(first_open) {
        if step.called > limit {
            return None;
        }
        if done.has(at) {
            continue;
        }
        limit = limit.min(step.ended);
        if at >= from
            && let Some(after) = step.apply(register)
        {
            return Some((at, after));
        }
    }
    None
}
