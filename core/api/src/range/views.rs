//! Keeps long range responses from filling the quota. Each holds a *view* (a read snapshot) of the database, whose
//! pages cannot be reused. `state::space::Views` measures those pages.
//!
//! A response switches to the newest view before each reader job, and at each tick while it waits. A view that a running job
//! uses cannot be switched. It is only reported to the member, which can then pause a compaction until the job ends.

use crate::{env::Env, waits::Ticket};
use member::ReadTx;
use state::{ResponseView, space::PinnedSpace};

/// A running reader job of a long range response.
#[derive(Debug)]
pub struct Job {
    pub ticket: Ticket,
    /// The read transaction that the job uses, which pins database pages until the job ends.
    pub read_tx: ReadTx,
}

/// Moves a response's read snapshot, `view`, to the newest state of the database if possible, and returns `Low` in that
/// case. Otherwise returns how much of the remaining quota old snapshots keep from being reused.
pub fn renew(view: &mut ResponseView, env: &mut Env<'_>) -> PinnedSpace {
    let state = env.member.state_mut();
    let is_current = view.renew(state.view(), state.mvcc().compact_revision());
    let pinned = env.member.report_view(view.read_tx());
    if is_current { PinnedSpace::Low } else { pinned }
}
