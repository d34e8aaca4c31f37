//! The lines that wait for one output, and the thread that writes them.
//!
//! No lock is held during a write, so an output that blocks delays only its own thread. Lines keep their order, and the
//! count of dropped lines appears where they are missing.
//!
//! Logging never waits: the queue is bounded, and drops lines when it is full. At its end, the process waits for a blocked
//! output only for a limited time.

use std::{
    collections::VecDeque,
    io,
    sync::{
        Arc, Condvar, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    thread,
    time::{Duration, Instant},
};
use zap::Level;

/// Lines are dropped while this many bytes wait for an output. That is over ten thousand usual lines.
const QUEUED_BYTES_MAX: usize = 4 << 20;
/// A flush gives up on an output that has taken no line for this long.
const BLOCKED_AFTER: Duration = Duration::from_secs(2);

static DROPPED: AtomicU64 = AtomicU64::new(0);

/// The number of lines that this process has dropped, summed over its outputs.
pub fn dropped_lines() -> u64 {
    DROPPED.load(Relaxed)
}

/// An encoded line, with the fields that the journal needs.
#[derive(Clone, Debug)]
pub struct Entry {
    pub level: Level,
    pub caller: String,
    pub text: Vec<u8>,
}

#[derive(Debug)]
pub enum Item {
    Line(Entry),
    /// This many lines were dropped here.
    Gap(u64),
}

#[derive(Debug, Default)]
struct State {
    items: VecDeque<Item>,
    bytes: usize,
    /// The numbers of items that were queued and written so far.
    queued: u64,
    written: u64,
    is_closed: bool,
}

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    has_item: Condvar,
    has_written: Condvar,
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for the next item. Returns `None` once the queue is closed and empty.
    fn take(&self) -> Option<Item> {
        let waited =
            self.has_item.wait_while(self.lock(), |state| state.items.is_empty() && !state.is_closed);
        let mut state = waited.unwrap_or_else(PoisonError::into_inner);
        let item = state.items.pop_front()?;
        if let Item::Line(entry) = &item {
            state.bytes -= entry.text.len();
        }
        Some(item)
    }
}

/// When a queue is dropped, its thread writes the remaining lines and ends.
#[derive(Debug)]
pub struct Queue(Arc<Shared>);

impl Queue {
    pub fn start(mut write: impl FnMut(Item) + Send + 'static) -> io::Result<Queue> {
        let queue = Queue(Arc::default());
        let shared = queue.0.clone();
        let run = move || {
            while let Some(item) = shared.take() {
                write(item);
                shared.lock().written += 1;
                shared.has_written.notify_all();
            }
        };

        thread::Builder::new()
            .name("log".into())
            .spawn(run)
            .map_err(notation::os_context("start thread log"))?;
        Ok(queue)
    }

    /// Queues a line without waiting. A full queue takes only the lines that explain the end of the process.
    pub fn push(&self, entry: Entry) {
        let bytes_max =
            if matches!(entry.level, Level::Panic | Level::Fatal) { usize::MAX } else { QUEUED_BYTES_MAX };
        self.push_lines(entry, 1, bytes_max, &DROPPED);
    }

    /// Queues an entry of `count` lines if fewer than `bytes_max` wait, and otherwise adds them to `dropped`.
    pub fn push_lines(&self, entry: Entry, count: u64, bytes_max: usize, dropped: &AtomicU64) {
        let mut state = self.0.lock();
        if state.bytes < bytes_max {
            state.bytes += entry.text.len();
            state.items.push_back(Item::Line(entry));
        } else {
            dropped.fetch_add(count, Relaxed);
            if let Some(Item::Gap(lines)) = state.items.back_mut() {
                *lines += count;
                return;
            }
            state.items.push_back(Item::Gap(count));
        }
        state.queued += 1;

        drop(state);
        self.0.has_item.notify_one();
    }

    /// Waits until the lines queued so far are written, the output is blocked, or `deadline` has passed. Returns true if
    /// they are written.
    pub fn flush(&self, deadline: Instant) -> bool {
        let mut state = self.0.lock();
        let queued = state.queued;
        while state.written < queued {
            let before = state.written;
            let left = deadline.saturating_duration_since(Instant::now());
            let is_unchanged = |state: &mut State| state.written == before;
            match self.0.has_written.wait_timeout_while(state, left.min(BLOCKED_AFTER), is_unchanged) {
                Ok((next, wait)) if !wait.timed_out() => state = next,
                _ => return false,
            }
        }
        true
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        self.0.lock().is_closed = true;
        self.0.has_item.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::channel;

    fn entry(level: Level, name: &str) -> Entry {
        Entry { level, caller: name.into(), text: vec![0; QUEUED_BYTES_MAX / 2] }
    }

    #[test]
    fn a_blocked_output_loses_only_the_lines_beyond_the_bound_and_says_how_many() {
        let (output, written) = channel();
        let (unblock, blocked) = channel::<()>();
        let write = move |item| {
            let text = match item {
                Item::Line(entry) => entry.caller,
                Item::Gap(lines) => format!("{lines} dropped"),
            };
            output.send(text).unwrap();
            _ = blocked.recv();
        };
        let queue = Queue::start(write).unwrap();
        queue.push(entry(Level::Info, "a"));
        assert_eq!(written.recv().unwrap(), "a");
        for name in ["b", "c", "d", "e", "f"] {
            queue.push(entry(Level::Error, name));
        }
        queue.push(entry(Level::Fatal, "fatal"));
        assert_eq!(dropped_lines(), 3);
        // The flush returns although the output is blocked and the deadline is far away.
        queue.flush(Instant::now() + Duration::from_secs(1 << 20));
        drop((queue, unblock));
        assert_eq!(written.iter().collect::<Vec<_>>(), ["b", "c", "3 dropped", "fatal"]);
    }
}
