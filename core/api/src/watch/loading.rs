//! Has reader threads load the stored events of watch streams. Connections take turns.
//!
//! A stream that waits for its client moves on to the newest view of the database at each tick, so it pins no old pages.
//! Only after a compaction of its events must it keep a view, for at most [`VIEW_MS_MAX`], and while the quota has room.

use super::{Watches, sender::Sender};
use crate::{call_queue::CallQueue, continuation::Continuation, env::Env, status, waits::Ticket};
use call::{CallId, Charge, Purpose};
use member::reader::{Interest, ReadDone, ReadJob};
use mvcc::watch::StreamId;
use state::space::PinnedSpace;
use std::{collections::BTreeMap, sync::Arc};
use units::Time;

/// Limit on a lane's reader jobs in flight, whose results no charge covers. It leaves threads for other short reads.
const JOBS_MAX: usize = 2;

/// Milliseconds for which a stream may keep a view. A list whose client has stopped gets as long.
const VIEW_MS_MAX: u64 = 300_000;

/// Limit on the responses that a stream holds. Events stop long before, so only a client that sends requests without
/// reading gets there.
const HELD_MAX: usize = 100_000;

#[derive(Debug, Default)]
struct Lane {
    /// The holding streams whose backlog has room, and for which no job runs.
    ready: CallQueue<StreamId>,
    jobs: Vec<(Ticket, StreamId)>,
}

impl Lane {
    #[inline]
    fn has_work(&self) -> bool {
        !self.ready.is_empty() && self.jobs.len() < JOBS_MAX
    }
}

#[derive(Debug, Default)]
pub struct Loading {
    /// The streams that hold responses, each with the time at which its views were last current.
    holding: BTreeMap<StreamId, Time>,
    /// One lane for long jobs and one for short ones, so that a single event never waits for large revisions.
    lanes: [Lane; 2],
    /// Covers the held responses as of the last tick.
    charge: Option<Charge>,
}

impl Loading {
    /// Notes a stream that holds responses, and queues it for a job if its client has room.
    pub fn request(&mut self, stream: StreamId, sender: &Sender, env: &Env<'_>) {
        self.holding.entry(stream).or_insert(env.now);

        // Only the result of its job changes a stream's lane.
        let call = sender.call;
        let lane = &mut self.lanes[usize::from(sender.is_next_job_short())];
        let has_job = lane.ready.contains(call) || lane.jobs.iter().any(|(_, loaded)| *loaded == stream);
        if !has_job && env.backlogs.has_room(call) {
            lane.ready.push(call, stream);
        }
    }

    pub fn remove(&mut self, stream: StreamId, call: CallId) {
        self.holding.remove(&stream);
        for lane in &mut self.lanes {
            lane.ready.remove(call);
        }
    }
}

impl Watches {
    #[inline]
    pub fn has_work(&self) -> bool {
        self.loading.lanes.iter().any(Lane::has_work)
    }

    pub(super) fn start_jobs(&mut self, env: &mut Env<'_>) {
        while let Some(lane) = self.loading.lanes.iter_mut().find(|lane| lane.has_work())
            && let Some((call, id)) = lane.ready.pop()
        {
            let deliveries =
                self.streams.get_mut(&id).expect("a closed stream is not queued").sender.next_job();
            let bytes = env.backlogs.chunk_bytes(call);

            let (_interest, wanted) = Interest::new(call.connection);
            let job = |tag| ReadJob::Events { tag, wanted, deliveries, bytes };
            lane.jobs.push((env.run_on_reader(call, Continuation::Watch { _interest }, job), id));
        }
    }

    pub fn on_job_finished(&mut self, ticket: Ticket) {
        for lane in &mut self.loading.lanes {
            lane.jobs.retain(|(job, _)| *job != ticket);
        }
    }

    pub fn on_loaded(&mut self, call: CallId, done: ReadDone, env: &mut Env<'_>) {
        let ReadDone::Events { deliveries, .. } = done else {
            unreachable!("a watch does not expect {done:?}")
        };
        let Some(&id) = self.by_call.get(&call) else { return };
        let Some(stream) = self.streams.get_mut(&id) else { return };

        if let Err(status) = stream.sender.on_loaded(deliveries, &mut self.encodings, env) {
            self.fail(call, &status, env);
            return;
        }
        if !stream.sender.is_holding() {
            self.loading.remove(id, call);
        }

        match env.backlogs.has_room(call) {
            true => self.on_room(call, env),
            false => stream.block_if_full(id, env),
        }
    }

    /// Renews the views and the charge of the held responses, and ends the streams that exceed a limit.
    pub(super) fn check_held(&mut self, env: &mut Env<'_>) {
        if self.loading.holding.is_empty() {
            self.loading.charge = None;
            return;
        }

        let view = Arc::new(env.member.state_mut().view());
        let mut bytes = 0;
        let mut overdue = Vec::new();
        for (id, current_ms) in &mut self.loading.holding {
            let sender = &mut self.streams.get_mut(id).expect("a closed stream holds nothing").sender;
            bytes += sender.memory_bytes();

            let mut is_current = true;
            let mut pinned = PinnedSpace::Low;
            for events in sender.stored_mut() {
                if !events.renew_view(&view, env.member.state().mvcc()) {
                    is_current = false;
                    pinned = pinned.max(env.member.report_view(&events.view().read_tx));
                }
            }
            if is_current {
                *current_ms = env.now;
            }

            let crowds = !env.backlogs.has_room(sender.call)
                && pinned.ends_call(env.backlogs.silent_ms(sender.call), env.now - *current_ms);
            if crowds || env.now >= *current_ms + VIEW_MS_MAX || sender.held_count() > HELD_MAX {
                overdue.push(sender.call);
            }
        }

        self.loading.charge.get_or_insert_with(|| env.budget.charge_for(Purpose::Events, 0)).set(bytes);
        for call in overdue {
            self.fail(call, &status::watch_stream_unread(), env);
        }
    }
}
