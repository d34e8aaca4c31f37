//! Takes one base at a time in the background, and paces the snapshots to spare the member.

use std::{sync::Arc, time::Duration};

use super::{
    ancestry::{self, NewChain},
    context::{Context, Job, discard},
};
use crate::{error::Error, format::name::ChainName};

/// The pause between two snapshots doubles within these bounds until a base is complete.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(600);

/// The uptime from which the next snapshot may be taken, and the pause after it.
#[derive(Clone, Copy)]
pub struct SnapshotBackoff {
    due: Duration,
    pause: Duration,
}

impl Default for SnapshotBackoff {
    fn default() -> SnapshotBackoff {
        SnapshotBackoff { due: Duration::ZERO, pause: PAUSE_MIN }
    }
}

#[derive(Default)]
pub struct Bases {
    pub backoff: SnapshotBackoff,
    job: Option<Job<Result<NewChain, Error>>>,
}

impl Bases {
    pub fn is_idle(&self) -> bool {
        self.job.is_none()
    }

    pub fn start_if_due(&mut self, cx: &Arc<Context>, foreign_chain: Option<ChainName>, is_suspect: bool) {
        if self.is_idle() && cx.host.uptime() >= self.backoff.due {
            self.job = Some(Job::start(cx, move |cx| ancestry::prepare_chain(cx, foreign_chain, is_suspect)));
        }
    }

    pub fn finish(&mut self, cx: &Context) -> Option<Result<NewChain, Error>> {
        let taken = Job::finish(&mut self.job)?;
        self.backoff.due = cx.host.uptime() + self.backoff.pause;
        // The listing comes before the snapshot, so its failure has cost the member nothing.
        if !matches!(taken, Err(Error::Store(_))) {
            self.backoff.pause = (self.backoff.pause * 2).min(PAUSE_MAX);
        }
        Some(taken)
    }

    pub fn postpone(&mut self, now: Duration) {
        self.backoff.due = now + PAUSE_MAX;
    }

    pub fn cancel(&mut self, cx: &Context) {
        if let Some(job) = self.job.take() {
            discard(cx, job);
        }
    }

    pub fn reset_pause(&mut self) {
        self.backoff.pause = PAUSE_MIN;
    }
}
