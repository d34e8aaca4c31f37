//! Schedules the reader-thread jobs that load watch events from the database. Client connections are served round-robin.
//!
//! A stream that waits for its client switches to the newest view (read snapshot) of the database at each tick, so it
//! pins no old pages. It must keep an old view only if its events have been compacted. It may do so for at most
//! [`VIEW_MS_MAX`], and only while the quota has room.

use super::{Watches, sender::Sender};
use crate::{call_queue::CallQueue, continuation::Continuation, env::Env, status, waits::Ticket};
use call::{CallId, Charge, Purpose};
use member::reader::{Interest, ReadDone, ReadJob};
use mvcc::watch::StreamId;
use state::space::PinnedSpace;
use std::{collections::BTreeMap, sync::Arc};
use units::Time;

/// Maximum number of jobs that load watch events at the same time, counted separately for long and for short jobs
/// ([`Lane`]). The memory budget does not count their results, so they need a limit. This value leaves threads free for
/// other short reads.
const JOBS_MAX: usize = 2;

/// Milliseconds for which a watch stream may keep an old read snapshot of the database open, which prevents the reuse of its
/// pages. The stream is then ended. A range response whose client has stopped reading gets the same time.
const VIEW_MS_MAX: u64 = 300_000;

/// Maximum number of responses that one watch stream may queue behind events that are being loaded from the database. New
/// events stop being queued long before that, so only a client that sends requests without reading reaches this limit.
const HELD_MAX: usize = 100_000;

#[derive(Debug, Default)]
struct Lane {
    /// The streams that have events to load, room in their backlog, and no running job.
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
    /// The watch streams whose responses are queued behind events that must be loaded from the database. The value is the
    /// last time at which the stream held no outdated read snapshot.
    holding: BTreeMap<StreamId, Time>,
    /// Two job queues, for long and for short loads, so that loading a single event never waits behind loading a large
    /// revision.
    lanes: [Lane; 2],
    /// Counts the responses that wait in the `holding` streams against the memory budget. It is updated at each tick.
    charge: Option<Charge>,
}

impl Loading {
    #[inline]
    pub fn has_work(&self) -> bool {
        self.lanes.iter().any(Lane::has_work)
    }

    /// Records that a stream has events to load, and queues it for a reader job if its backlog has room.
    pub fn request(&mut self, stream: StreamId, sender: &Sender, env: &Env<'_>) {
        self.holding.entry(stream).or_insert(env.now);

        // Check only this lane (the queue for short or for long jobs) for an existing job of the stream. A stream moves to
        // the other lane only after its job has finished.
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

    /// Checks the streams whose responses wait for events to be loaded. Moves them to the newest read snapshot of the
    /// database, and updates their charge against the memory budget. Ends a stream if its old snapshot holds too many pages
    /// or is too old, or if it has queued too many responses.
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
