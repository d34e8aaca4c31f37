//! The responses of many rows that wait for a reader thread.
//!
//! Each [`FetchStage`] has a queue of its own, and one running job, which bounds the memory of responses that are being built.
//! A short list therefore never waits for a long one to be measured or built.

use crate::{call_queue::CallQueue, continuation::FetchStep, env::Env, slow::CallTiming, waits::Ticket};
use call::{CallId, Charge};
use state::{FetchStage, RangeFetch};

#[derive(Debug)]
struct Queued {
    step: FetchStep,
    fetch: Box<RangeFetch>,
    timing: CallTiming,
    charge: Charge,
}

#[derive(Debug, Default)]
struct Stage {
    queue: CallQueue<Queued>,
    running: Option<(Ticket, Charge)>,
}

#[derive(Debug, Default)]
pub struct Fetches {
    stages: [Stage; FetchStage::Whole as usize + 1],
}

impl Fetches {
    pub fn push(&mut self, id: CallId, step: FetchStep, fetch: Box<RangeFetch>, env: &Env<'_>) {
        let (queue, charge) =
            (&mut self.stages[fetch.stage() as usize].queue, env.budget.charge(fetch.bytes()));
        queue.push(id, charge.bytes(), Queued { step, fetch, timing: env.timer.current, charge });
    }

    /// Starts a job in each idle stage, if other work uses at most half of the memory budget.
    pub fn start(&mut self, scan_bytes: usize, env: &mut Env<'_>) {
        if self.is_empty() {
            return;
        }
        // Do not count the memory of scans and fetches. That memory is released by running the fetches, so waiting for
        // its release here could deadlock.
        let bytes = |stage: &Stage| {
            stage.queue.bytes() + stage.running.as_ref().map_or(0, |(_, charge)| charge.bytes())
        };
        let own_bytes = scan_bytes + self.stages.iter().map(bytes).sum::<usize>();
        if env.budget.used().saturating_sub(own_bytes) > env.budget.limit() / 2 {
            return;
        }
        for stage in self.stages.iter_mut().filter(|stage| stage.running.is_none()) {
            if let Some((id, Queued { step, fetch, timing, charge })) = stage.queue.pop() {
                env.timer.current = timing;
                stage.running = Some((super::start_fetch(id, step, fetch, env), charge));
            }
        }
    }

    pub fn on_job_finished(&mut self, ticket: Ticket) {
        for stage in &mut self.stages {
            stage.running.take_if(|(running, _)| *running == ticket);
        }
    }

    pub fn remove(&mut self, id: CallId) -> Option<FetchStep> {
        self.stages.iter_mut().find_map(|stage| stage.queue.remove(id)).map(|queued| queued.step)
    }

    pub fn is_empty(&self) -> bool {
        self.stages.iter().all(|stage| stage.queue.is_empty())
    }
}
