//! Connection workers on their own threads (`connection-1`, …), and their queues to and from the main loop.
//!
//! Events and responses cross threads in batches, once per turn, and a lock is held only to move a batch. Workers stop
//! reading while the main loop's backlog exceeds [`QUEUED_EVENTS_MAX`] or its share of the memory budget. Both directions
//! are charged to that budget.

use crate::{
    Event,
    counts::Counts,
    listener::Accepted,
    service::Service,
    worker::{ConnectionWorker, EVENTS_PER_TURN, OTHER_TOKENS, append_events},
};
use call::{Batch, Charge, Purpose};
use link::Mailbox;
use mio::{Token, Waker};
use std::{
    collections::VecDeque,
    io, mem,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// Workers stop reading while more events than this wait for the main loop.
const QUEUED_EVENTS_MAX: usize = 16 << 10;
/// Workers stop reading while the queued events amount to more than the memory budget divided by this.
const QUEUED_BYTES_SHARE: usize = 8;
/// Empty batches kept for reuse.
const SPARE_BATCHES: usize = 8;

/// Events from all workers to the main loop.
#[derive(Debug, Default)]
struct EventQueue {
    batches: VecDeque<(Vec<Event>, Charge)>,
    spare: Vec<Vec<Event>>,
    /// The number of events in `batches`.
    events: usize,
    /// The sum of the charges in `batches`.
    bytes: usize,
    bytes_max: usize,
    /// A worker has stopped reading and must be woken when the queue has room.
    reads_paused: bool,
    failed: Option<io::Error>,
}

impl EventQueue {
    /// Pops the next batch. `taken` is the number of events that the main loop has taken in this turn; once it reaches
    /// [`EVENTS_PER_TURN`], this returns `None`.
    fn next(&mut self, taken: usize) -> Option<Vec<Event>> {
        if taken >= EVENTS_PER_TURN {
            return None;
        }
        let (batch, charge) = self.batches.pop_front()?;
        self.events -= batch.len();
        self.bytes -= charge.bytes();
        Some(batch)
    }

    /// Whether workers must stop reading. Records the result, so that the main loop knows to wake them.
    fn is_full(&mut self) -> bool {
        self.reads_paused = self.events > QUEUED_EVENTS_MAX || self.bytes > self.bytes_max;
        self.reads_paused
    }
}

/// Pending work from the main loop for one worker.
#[derive(Debug, Default)]
struct Commands {
    accepted: Vec<Accepted>,
    batches: Vec<Batch>,
    /// Covers `batches`.
    charge: Option<Charge>,
    spare: Vec<Batch>,
    drains: bool,
    stops: bool,
}

impl Commands {
    fn is_empty(&self) -> bool {
        self.accepted.is_empty() && self.batches.is_empty() && !self.drains && !self.stops
    }
}

/// The commands that a worker has taken for one turn, apart from the batches.
struct TakenCommands {
    accepted: Vec<Accepted>,
    drains: bool,
    stops: bool,
    charge: Option<Charge>,
}

/// The main loop's handle to a worker thread.
#[derive(Debug)]
struct WorkerHandle {
    commands: Arc<Mailbox<Commands>>,
    counts: Arc<Counts>,
    /// The server is draining, and this worker has no open call.
    drained: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug)]
pub(crate) struct WorkerPool {
    handles: Vec<WorkerHandle>,
    event_queue: Arc<Mailbox<EventQueue>>,
    /// The last turn's batches, now empty, to be returned for reuse.
    taken: Vec<Vec<Event>>,
    service: Arc<Service>,
    draining: bool,
}

impl WorkerPool {
    /// `waker` wakes the main loop.
    pub(crate) fn start(
        threads: usize,
        service: &Arc<Service>,
        waker: &Arc<Waker>,
    ) -> io::Result<WorkerPool> {
        let event_queue = Arc::new(Mailbox::<EventQueue>::new(waker.clone()));
        event_queue.inspect(|queue| queue.bytes_max = service.limits.budget.limit() / QUEUED_BYTES_SHARE);
        let mut pool = WorkerPool {
            handles: Vec::new(),
            event_queue,
            taken: Vec::new(),
            service: service.clone(),
            draining: false,
        };

        for number in 1..=threads {
            let worker = ConnectionWorker::new(number, service.clone())?;
            let waker = Arc::new(
                Waker::new(worker.registry(), Token(OTHER_TOKENS))
                    .map_err(notation::os_context("create an eventfd for clients"))?,
            );
            let commands = Arc::new(Mailbox::new(waker));
            let counts = worker.counts.clone();
            let drained = Arc::new(AtomicBool::new(false));

            let work = WorkerThread {
                worker,
                event_queue: pool.event_queue.clone(),
                commands: commands.clone(),
                drained: drained.clone(),
                drains: false,
                batches: Vec::new(),
            };
            let thread = thread::Builder::new()
                .name(format!("connection-{number}"))
                .spawn(|| work.run())
                .map_err(notation::os_context(format!("start thread connection-{number}")))?;
            pool.handles.push(WorkerHandle { commands, counts, drained, thread: Some(thread) });
        }
        Ok(pool)
    }

    pub(crate) fn len(&self) -> usize {
        self.handles.len()
    }

    pub(crate) fn counts(&self) -> impl Iterator<Item = &Counts> {
        self.handles.iter().map(|handle| &*handle.counts)
    }

    /// Returns true if the main loop may sleep: no events are queued, and the next batch will wake it.
    pub(crate) fn sleep(&self) -> bool {
        self.handles.is_empty()
            || self
                .event_queue
                .sleep(|event_queue| event_queue.batches.is_empty() && event_queue.failed.is_none())
    }

    /// Appends one turn's worth of the workers' events.
    pub(crate) fn take(&mut self, events: &mut Vec<Event>) -> io::Result<()> {
        if self.handles.is_empty() {
            return Ok(());
        }

        let taken = &mut self.taken;
        let (may_resume, failed) = self.event_queue.take(|event_queue| {
            event_queue.spare.append(taken);
            event_queue.spare.truncate(SPARE_BATCHES);

            let mut count = 0;
            while let Some(batch) = event_queue.next(count) {
                count += batch.len();
                taken.push(batch);
            }
            (event_queue.reads_paused && !event_queue.is_full(), event_queue.failed.take())
        });

        for batch in taken {
            append_events(events, batch);
        }
        if may_resume {
            for handle in &self.handles {
                handle.commands.wake();
            }
        }
        failed.map_or(Ok(()), Err)
    }

    /// Assigns the connection to a worker. Returns the connection if the pool has no threads.
    pub(crate) fn assign(&mut self, accepted: Accepted) -> Option<Accepted> {
        let Some(index) = self.service.assign().checked_sub(1) else { return Some(accepted) };
        self.handles[index].commands.put(|commands| commands.accepted.push(accepted));
        None
    }

    /// Sends the batch to a worker and leaves an empty one in its place.
    pub(crate) fn deliver(&self, index: usize, batch: &mut Batch) {
        self.handles[index].commands.put(|commands| {
            let budget = &self.service.limits.budget;
            let charge = commands.charge.get_or_insert_with(|| budget.charge_for(Purpose::Transit, 0));
            charge.set(charge.bytes() + batch.memory_bytes());
            let spare = commands.spare.pop().unwrap_or_default();
            commands.batches.push(mem::replace(batch, spare));
        });
    }

    /// Starts a graceful shutdown of the workers' connections. Returns true once they have no open call.
    pub(crate) fn drain(&mut self) -> bool {
        if !mem::replace(&mut self.draining, true) {
            for handle in &self.handles {
                handle.commands.put(|commands| commands.drains = true);
            }
        }
        self.handles.iter().all(|handle| handle.drained.load(Relaxed))
    }
}

impl Drop for WorkerPool {
    fn drop(&mut self) {
        for handle in &mut self.handles {
            handle.commands.put(|commands| commands.stops = true);
            if handle.thread.take().is_some_and(|thread| thread.join().is_err()) {
                log::error!("a connection worker panicked");
            }
        }
    }
}

/// The state of a worker's thread.
struct WorkerThread {
    worker: ConnectionWorker,
    event_queue: Arc<Mailbox<EventQueue>>,
    commands: Arc<Mailbox<Commands>>,
    drained: Arc<AtomicBool>,
    drains: bool,
    /// The last turn's batches, now empty, to be returned for reuse.
    batches: Vec<Batch>,
}

impl WorkerThread {
    fn run(mut self) {
        if let Err(error) = self.serve() {
            self.event_queue.put(|event_queue| event_queue.failed = Some(error));
        }
    }

    /// Runs until the pool is dropped.
    fn serve(&mut self) -> io::Result<()> {
        let mut paused = false;
        loop {
            let open = self.worker.service.open();
            let was_full = !self.worker.service.has_room(0);
            let timeout = if self.commands.sleep(Commands::is_empty) { None } else { Some(Duration::ZERO) };
            let now = self.worker.poll(timeout, !paused, |_| {})?;

            // Send the events first, so that the main loop handles them while this thread writes.
            paused = self.send_events(paused);
            if was_full && self.worker.service.open() < open {
                // Wake the main loop, which may be able to accept again.
                self.event_queue.put(|_| ());
            }

            if self.take(now) {
                return Ok(());
            }
        }
    }

    /// Queues the worker's events. Returns true if the queue is full and reading must pause.
    fn send_events(&mut self, paused: bool) -> bool {
        if self.worker.events.is_empty() {
            return paused && self.event_queue.inspect(EventQueue::is_full);
        }

        let events = mem::take(&mut self.worker.events);
        // A large request has taken many turns to read, and a small one keeps its whole read buffer alive.
        let bytes = self.worker.read_bytes.max(events.iter().map(Event::bytes).sum());
        let charge = self.worker.service.limits.budget.charge(bytes);

        let (spare, paused) = self.event_queue.put(|event_queue| {
            event_queue.events += events.len();
            event_queue.bytes += bytes;
            event_queue.batches.push_back((events, charge));
            (event_queue.spare.pop(), event_queue.is_full())
        });
        self.worker.events = spare.unwrap_or_default();
        paused
    }

    /// Executes the main loop's commands, and writes the output. Returns true if the thread must stop.
    fn take(&mut self, now: Instant) -> bool {
        let batches = &mut self.batches;
        // The charge lasts until the flush has charged the connections for what is left.
        let TakenCommands { accepted, drains, stops, charge: _charge } = self.commands.take(|commands| {
            commands.spare.append(batches);
            commands.spare.truncate(SPARE_BATCHES);
            mem::swap(&mut commands.batches, batches);
            TakenCommands {
                accepted: mem::take(&mut commands.accepted),
                drains: mem::take(&mut commands.drains),
                stops: commands.stops,
                charge: commands.charge.take(),
            }
        });

        for accepted in accepted {
            self.worker.add(accepted, now);
        }
        for batch in &mut self.batches {
            self.worker.deliver(batch);
        }

        self.drains |= drains;
        if self.drains {
            let drained = self.worker.drain();
            if self.drained.swap(drained, Relaxed) != drained {
                // Wake the main loop, so that it sees the change.
                self.event_queue.put(|_| ());
            }
        }

        self.worker.flush();
        stops
    }
}
