//! Runs the [`WriterElection`] in the background, one round at a time.

use std::{sync::Arc, time::Duration};

use super::{
    context::{Context, Job},
    election::{Advice, Role, WriterElection},
};
use crate::{error::Error, format::name::ChainName};

/// A writer lists the store less often than a standby, since it only checks its chain, and looks for a second writer.
const STANDBY_INTERVAL: Duration = Duration::from_secs(10);
const WRITER_INTERVAL: Duration = Duration::from_secs(30);
/// A writer that steps down skips its rounds for this long. Another host takes over within 45 s.
const SUSPENSION: Duration = Duration::from_secs(60);

#[derive(Default)]
pub struct ElectionRounds {
    /// The job takes it, and hands it back.
    election: WriterElection,
    job: Option<Job<(WriterElection, Result<Advice, Error>)>>,
    due: Duration,
    suspended_until: Duration,
    foreign_chain: Option<ChainName>,
}

impl ElectionRounds {
    /// See [`WriterElection::foreign_chain`].
    pub fn foreign_chain(&self) -> Option<ChainName> {
        self.foreign_chain
    }

    pub fn request_now(&mut self) {
        self.due = Duration::ZERO;
    }

    pub fn request_soon(&mut self, now: Duration) {
        self.due = self.due.min(now + STANDBY_INTERVAL);
    }

    pub fn suspend(&mut self, now: Duration) {
        self.suspended_until = now + SUSPENSION;
    }

    pub fn start_if_due(&mut self, cx: &Arc<Context>, role: Role) {
        let now = cx.host.uptime();
        if now < self.due.max(self.suspended_until) || self.job.is_some() {
            return;
        }

        self.due = match role {
            Role::Standby { .. } => now + STANDBY_INTERVAL,
            Role::Writer { .. } => now + WRITER_INTERVAL,
        };

        let mut election = std::mem::take(&mut self.election);
        self.job = Some(Job::start(cx, move |cx| {
            let advice = election.run_round(cx, role);
            (election, advice)
        }));
    }

    pub fn finish(&mut self) -> Option<Result<Advice, Error>> {
        let (election, advice) = Job::finish(&mut self.job)?;
        self.foreign_chain = election.foreign_chain();
        self.election = election;
        Some(advice)
    }
}
