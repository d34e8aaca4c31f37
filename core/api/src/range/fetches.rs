//! The responses of many rows that wait for a reader thread.
//!
//! Each [`FetchStage`] has a queue of its own, and one running job, which bounds the memory of responses that are being built.
//! A short list therefore never waits for a long one to be measured or built.

use crate::{call_queue::CallQueue, continuation::FetchStep, env::Env, slow::CallTiming, waits::Ticket};
use call::{CallId, Charge, Purpose};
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
        let charge = env.budget.charge_for(Purpose::Scans, fetch.bytes());
        let queue = &mut self.stages[fetch.stage() as usize].queue;
        queue.push(id, Queued { step, fetch, timing: env.timer.current, charge });
    }

    /// Starts a job in each idle stage, if there is memory for its response.
    pub fn start(&mut self, env: &mut Env<'_>) {
        for stage in self.stages.iter_mut().filter(|stage| stage.running.is_none()) {
            if let Some((id, Queued { step, fetch, timing, charge })) = stage.queue.pop_with_memory(env) {
                env.timer.current = timing;
                stage.running = Some((super::start_fetch(id, step, fetch, env), charge));
            }
        }
    }

    #[inline]
    pub fn has_work(&self) -> bool {
        self.stages.iter().any(|stage| stage.queue.has_turns() && stage.running.is_none())
    }

    pub fn resume_connection(&mut self, connection: u64) {
        self.stages.iter_mut().for_each(|stage| stage.queue.resume(connection));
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
