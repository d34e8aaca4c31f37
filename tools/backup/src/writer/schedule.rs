//! Decides when [`maintenance`] runs.

use std::{sync::Arc, time::Duration};

use super::{
    context::{Context, Job},
    maintenance::{self, ChainHealth, OwnChain},
    phase::Phase,
    reports::Refusal,
};
use crate::format::name::ChainName;

const INTERVAL: Duration = Duration::from_secs(3600);
const RETRY_PAUSE: Duration = Duration::from_secs(300);
/// Retention runs this often while the store is full.
const FULL_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Default)]
pub struct Schedule {
    job: Option<Job<(ChainName, ChainHealth)>>,
    due: Duration,
    due_if_full: Duration,
}

impl Schedule {
    pub fn request_now(&mut self) {
        self.due = Duration::ZERO;
    }

    /// Maintenance waits until a new chain is complete, unless uploads fail: retention may have to free space for it.
    pub fn start_if_due(&mut self, cx: &Arc<Context>, phase: &Phase) {
        let now = cx.host.uptime();
        let refusal = cx.reports.refusal(now);
        let shipper = match phase {
            Phase::Writing(only) if only.is_complete() || refusal.is_some() => only,
            Phase::HandingOver { new, .. } if refusal.is_some() => new,
            _ => return,
        };

        let is_store_full = refusal == Some(Refusal::Full);
        let is_due = now >= self.due || is_store_full && now >= self.due_if_full;
        if !is_due || self.job.is_some() || cx.settings.is_write_only {
            return;
        }

        let tip = shipper.is_sound().then(|| shipper.tip());
        let own = OwnChain { chain: shipper.chain(), notes: shipper.notes().to_vec(), tip, is_store_full };
        self.due = now + INTERVAL;
        self.due_if_full = now + FULL_INTERVAL;
        self.job = Some(Job::start(cx, move |cx| (own.chain, maintenance::run(cx, &own))));
    }

    pub fn finish(&mut self, now: Duration) -> Option<(ChainName, ChainHealth)> {
        let (chain, chain_health) = Job::finish(&mut self.job)?;
        if chain_health == ChainHealth::Unknown {
            self.due = self.due.min(now + RETRY_PAUSE);
        }
        Some((chain, chain_health))
    }
}
