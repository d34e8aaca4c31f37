//! Queues the *fetches* of large responses: the reader jobs that read the values of many rows and encode them.
//!
//! Each kind of job ([`FetchStage`]) has its own queues and runs one job at a time, which bounds the memory of responses
//! that are being built. A short response therefore never waits for a long one to be measured or built.

use super::views::{self, Job};
use crate::{
    call_queue::CallQueue, continuation::FetchStep, env::Env, slow::CallTiming, status, waits::Ticket,
};
use call::{CallId, Charge, Purpose};
use state::{FetchStage, RangeFetch, space::PinnedSpace};
use units::Time;

#[derive(Debug)]
struct Queued {
    step: FetchStep,
    fetch: Box<RangeFetch>,
    timing: CallTiming,
    queued_at: Time,
    charge: Charge,
    window: Charge,
}

#[derive(Debug, Default)]
struct Stage {
    /// The responses with few keys that wait for a reader thread. Unlike those in `many`, they hold little memory, and so
    /// may be paused while their connection is congested.
    few: CallQueue<Queued>,
    many: CallQueue<Queued>,
    /// True if `few` is tried before `many` next time. It alternates, so that neither queue starves.
    prefers_few: bool,
    running: Option<(Job, [Charge; 2])>,
}

impl Stage {
    fn pop(&mut self, env: &mut Env<'_>) -> Option<(CallId, Queued)> {
        let next = match self.prefers_few {
            true => self.few.pop_with_memory(env).or_else(|| self.many.pop_holder_with_memory(env)),
            false => self.many.pop_holder_with_memory(env).or_else(|| self.few.pop_with_memory(env)),
        };
        if next.is_some() {
            self.prefers_few = !self.prefers_few;
        }
        next
    }
}

#[derive(Debug, Default)]
pub struct Fetches {
    stages: [Stage; FetchStage::Whole as usize + 1],
}

impl Fetches {
    pub fn push(&mut self, id: CallId, step: FetchStep, fetch: Box<RangeFetch>, env: &Env<'_>) {
        let charge = env.budget.charge_for(Purpose::Scans, fetch.bytes());
        let window = env.budget.charge_for(Purpose::Windows, fetch.window_bytes());
        let stage = &mut self.stages[fetch.stage() as usize];
        let queue = if fetch.bytes() + window.bytes() <= super::FEW_KEYS_BYTES {
            &mut stage.few
        } else {
            &mut stage.many
        };
        queue.push(id, Queued { step, fetch, timing: env.timer.current, queued_at: env.now, charge, window });
    }

    /// Starts the next queued reader job of each [`FetchStage`] that has none running, if the memory budget has room for the
    /// response.
    pub fn start(&mut self, env: &mut Env<'_>) {
        for stage in self.stages.iter_mut().filter(|stage| stage.running.is_none()) {
            let Some((id, Queued { step, mut fetch, timing, charge, window, .. })) = stage.pop(env) else {
                continue;
            };
            if views::renew(fetch.view_mut(), env) == PinnedSpace::Critical {
                env.fail(id, &status::response_crowds_quota());
                continue;
            }

            env.timer.current = timing;
            let read_tx = fetch.view_mut().read_tx().clone();
            let ticket = super::start_fetch(id, step, fetch, env);
            stage.running = Some((Job { ticket, read_tx }, [charge, window]));
        }
    }

    /// Moves the responses that wait for a reader thread to the newest read snapshot (view) of the database where possible.
    /// Fails a response if its old snapshot keeps so many pages from being reused that the quota would fill.
    pub fn release_old_views(&mut self, env: &mut Env<'_>) {
        let mut ended = Vec::new();
        for Stage { few, many, running, .. } in &mut self.stages {
            if let Some((job, _)) = running {
                env.member.report_view(&job.read_tx);
            }

            for (id, queued) in few.iter_mut() {
                let waited_ms =
                    if env.backlogs.must_wait(id.connection) { env.now - queued.queued_at } else { 0 };
                if views::renew(queued.fetch.view_mut(), env).ends_call(waited_ms, waited_ms) {
                    ended.push(id);
                }
            }
            for (id, queued) in many.iter_mut() {
                if views::renew(queued.fetch.view_mut(), env) == PinnedSpace::Critical {
                    ended.push(id);
                }
            }
        }

        for id in ended {
            self.remove(id);
            env.fail(id, &status::response_crowds_quota());
        }
    }

    #[inline]
    pub fn has_work(&self) -> bool {
        self.stages
            .iter()
            .any(|stage| (stage.few.has_turns() || stage.many.has_turns()) && stage.running.is_none())
    }

    pub fn resume_connection(&mut self, connection: u64) {
        for stage in &mut self.stages {
            stage.few.resume(connection);
        }
    }

    pub fn on_job_finished(&mut self, ticket: Ticket) {
        for stage in &mut self.stages {
            stage.running.take_if(|(running, _)| running.ticket == ticket);
        }
    }

    pub fn remove(&mut self, id: CallId) -> Option<FetchStep> {
        self.stages
            .iter_mut()
            .find_map(|stage| stage.few.remove(id).or_else(|| stage.many.remove(id)))
            .map(|queued| queued.step)
    }

    pub fn is_empty(&self) -> bool {
        self.stages.iter().all(|stage| stage.few.is_empty() && stage.many.is_empty())
    }
}
