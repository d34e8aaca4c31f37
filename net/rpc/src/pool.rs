//! Fronts with threads of their own, and how the owner's thread talks with them: batches of events one way, batches of
//! words the other, each handed over once a turn.
//!
//! It never hands over a single request, and no lock is held while anybody works. While the owner is behind by
//! [`EVENTS_AHEAD_MAX`] or [`BYTES_AHEAD_MAX`], fronts do not read.

use crate::{
    Event,
    counts::Counts,
    listener::Accepted,
    service::Service,
    worker::{ConnectionWorker, EVENTS_PER_TURN, OTHER_TOKENS, append_events},
};
use call::Batch;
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

/// Events that wait for the owner, and bytes that were read for them, before fronts stop reading.
const QUEUED_EVENTS_MAX: usize = 16 << 10;
const QUEUED_BYTES_MAX: usize = 64 << 20;
/// Emptied batches kept for the next turns.
const SPARE_BATCHES: usize = 8;

/// What fronts leave for the owner.
#[derive(Debug, Default)]
struct EventQueue {
    /// With the bytes that were read for each.
    batches: VecDeque<(Vec<Event>, usize)>,
    spare: Vec<Vec<Event>>,
    events: usize,
    bytes: usize,
    /// A front reads again once this is taken.
    reads_paused: bool,
    failed: Option<io::Error>,
}

impl EventQueue {
    /// Takes the next batch, unless the owner has enough for a turn.
    fn next(&mut self, taken: usize) -> Option<Vec<Event>> {
        if taken >= EVENTS_PER_TURN {
            return None;
        }
        let (batch, bytes) = self.batches.pop_front()?;
        self.events -= batch.len();
        self.bytes -= bytes;
        Some(batch)
    }

    /// The owner is behind; it wakes the fronts when it is no more.
    fn is_full(&mut self) -> bool {
        self.reads_paused = self.events > QUEUED_EVENTS_MAX || self.bytes > QUEUED_BYTES_MAX;
        self.reads_paused
    }
}

/// What the owner leaves for one front.
#[derive(Debug, Default)]
struct Commands {
    accepted: Vec<Accepted>,
    batches: Vec<Batch>,
    spare: Vec<Batch>,
    drains: bool,
    stops: bool,
}

impl Commands {
    fn is_empty(&self) -> bool {
        self.accepted.is_empty() && self.batches.is_empty() && !self.drains && !self.stops
    }
}

/// A front as the owner knows it.
#[derive(Debug)]
struct WorkerHandle {
    commands: Arc<Mailbox<Commands>>,
    counts: Arc<Counts>,
    /// No call is open; only while the server drains.
    drained: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Debug)]
pub(crate) struct WorkerPool {
    handles: Vec<WorkerHandle>,
    event_queue: Arc<Mailbox<EventQueue>>,
    /// Batches taken last, emptied.
    taken: Vec<Vec<Event>>,
    /// Who gets the next connection.
    next: usize,
    draining: bool,
}

impl WorkerPool {
    /// `waker` is the owner's.
    pub(crate) fn start(
        threads: usize,
        service: &Arc<Service>,
        waker: &Arc<Waker>,
    ) -> io::Result<WorkerPool> {
        let event_queue = Arc::new(Mailbox::new(waker.clone()));
        let mut pool =
            WorkerPool { handles: Vec::new(), event_queue, taken: Vec::new(), next: 0, draining: false };
        for number in 1..=threads {
            let worker = ConnectionWorker::new(number, service.clone())?;
            let waker = Arc::new(Waker::new(worker.registry(), Token(OTHER_TOKENS))?);
            let commands = Arc::new(Mailbox::new(waker));
            let (counts, drained) = (worker.counts.clone(), Arc::new(AtomicBool::new(false)));
            let work = WorkerThread {
                worker,
                event_queue: pool.event_queue.clone(),
                commands: commands.clone(),
                drained: drained.clone(),
                drains: false,
                batches: Vec::new(),
            };
            let thread = thread::Builder::new().name(format!("front-{number}")).spawn(|| work.run())?;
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

    /// True: no events wait, and a front that has some wakes the owner.
    pub(crate) fn sleep(&self) -> bool {
        self.handles.is_empty()
            || self
                .event_queue
                .sleep(|event_queue| event_queue.batches.is_empty() && event_queue.failed.is_none())
    }

    /// Appends the fronts' events, as many as a turn is for.
    pub(crate) fn take(&mut self, events: &mut Vec<Event>) -> io::Result<()> {
        if self.handles.is_empty() {
            return Ok(());
        }
        let taken = &mut self.taken;
        let (reads_paused, failed) = self.event_queue.take(|event_queue| {
            event_queue.spare.append(taken);
            event_queue.spare.truncate(SPARE_BATCHES);
            let mut count = 0;
            while let Some(batch) = event_queue.next(count) {
                count += batch.len();
                taken.push(batch);
            }
            (event_queue.reads_paused && !event_queue.is_full(), event_queue.failed.take())
        });
        taken.iter_mut().for_each(|batch| append_events(events, batch));
        if reads_paused {
            self.handles.iter().for_each(|handle| handle.commands.wake());
        }
        failed.map_or(Ok(()), Err)
    }

    /// Gives a connection to the next front, or back if there is none.
    pub(crate) fn assign(&mut self, accepted: Accepted) -> Option<Accepted> {
        let Some(handle) = self.handles.get(self.next) else { return Some(accepted) };
        self.next = (self.next + 1) % self.handles.len();
        handle.commands.put(|commands| commands.accepted.push(accepted));
        None
    }

    /// Hands over the words for one front, and leaves an empty batch in their place.
    pub(crate) fn deliver(&self, index: usize, batch: &mut Batch) {
        self.handles[index].commands.put(|commands| {
            let spare = commands.spare.pop().unwrap_or_default();
            commands.batches.push(mem::replace(batch, spare));
        });
    }

    /// Lets the fronts say goodbye; true once no call of theirs is open.
    pub(crate) fn drain(&mut self) -> bool {
        if !mem::replace(&mut self.draining, true) {
            self.handles.iter().for_each(|handle| handle.commands.put(|commands| commands.drains = true));
        }
        self.handles.iter().all(|handle| handle.drained.load(Relaxed))
    }
}

impl Drop for WorkerPool {
    fn drop(&mut self) {
        for handle in &mut self.handles {
            handle.commands.put(|commands| commands.stops = true);
            if handle.thread.take().is_some_and(|thread| thread.join().is_err()) {
                log::error!("a front panicked");
            }
        }
    }
}

/// What a front's thread has.
struct WorkerThread {
    worker: ConnectionWorker,
    event_queue: Arc<Mailbox<EventQueue>>,
    commands: Arc<Mailbox<Commands>>,
    drained: Arc<AtomicBool>,
    drains: bool,
    /// Batches taken last, emptied.
    batches: Vec<Batch>,
}

impl WorkerThread {
    fn run(mut self) {
        if let Err(error) = self.serve() {
            self.event_queue.put(|event_queue| event_queue.failed = Some(error));
        }
    }

    /// Turns until the owner stops it.
    fn serve(&mut self) -> io::Result<()> {
        let mut paused = false;
        loop {
            let full = !self.worker.service.has_room();
            let timeout = if self.commands.sleep(Commands::is_empty) { None } else { Some(Duration::ZERO) };
            let now = self.worker.poll(timeout, !paused, |_| {})?;
            // Before anything else, so that the owner works while this thread writes.
            paused = self.send_events(paused);
            if full && self.worker.service.has_room() {
                self.event_queue.put(|_| ());
            }
            let stops = self.take(now);
            self.worker.flush();
            if stops {
                return Ok(());
            }
        }
    }

    /// True: the owner is behind, and nothing is to be read.
    fn send_events(&mut self, paused: bool) -> bool {
        if self.worker.events.is_empty() {
            return paused && self.event_queue.look(EventQueue::is_full);
        }
        let events = mem::take(&mut self.worker.events);
        let bytes = self.worker.read_bytes;
        let (spare, paused) = self.event_queue.put(|event_queue| {
            event_queue.events += events.len();
            event_queue.bytes += bytes;
            event_queue.batches.push_back((events, bytes));
            (event_queue.spare.pop(), event_queue.is_full())
        });
        self.worker.events = spare.unwrap_or_default();
        paused
    }

    /// Takes what the owner has left. True: the thread is to end.
    fn take(&mut self, now: Instant) -> bool {
        let batches = &mut self.batches;
        let (accepted, drains, stops) = self.commands.take(|commands| {
            commands.spare.append(batches);
            commands.spare.truncate(SPARE_BATCHES);
            mem::swap(&mut commands.batches, batches);
            (mem::take(&mut commands.accepted), mem::take(&mut commands.drains), commands.stops)
        });
        for accepted in accepted {
            self.worker.add(accepted, now);
        }
        for batch in &mut self.batches {
            self.worker.deliver(batch);
        }
        self.drains |= drains;
        if self.drains {
            let drained = self.worker.drain() == 0;
            if self.drained.swap(drained, Relaxed) != drained {
                self.event_queue.put(|_| ());
            }
        }
        stops
    }
}
