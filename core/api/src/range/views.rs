//! Keeps the views of lists from filling the quota. `state::space::Views` measures the pages that they hold.
//!
//! A list moves on to the newest view before each job, and at each tick while it waits. A view that a job has cannot move, so it is
//! only reported. That makes a compaction wait for the job.

use crate::{env::Env, waits::Ticket};
use member::ReadTx;
use state::{ResponseView, space::PinnedSpace};

/// A reader job of a list.
#[derive(Debug)]
pub struct Job {
    pub ticket: Ticket,
    /// The commit that the job reads.
    pub read_tx: ReadTx,
}

/// Returns the pinned space for which the list is to blame. It is low if the list has moved on.
pub fn renew(view: &mut ResponseView, env: &mut Env<'_>) -> PinnedSpace {
    let state = env.member.state_mut();
    let is_current = view.renew(state.view(), state.mvcc().compact_revision());
    let pinned = env.member.report_view(view.read_tx());
    if is_current { PinnedSpace::Low } else { pinned }
}
