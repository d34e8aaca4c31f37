//! Passes data to a thread that runs a poll loop, and wakes that thread only if it is asleep.
//!
//! Closures passed to a mailbox's methods run under its lock, so they must only move or inspect data.

use mio::Waker;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

#[derive(Debug)]
pub struct Mailbox<T> {
    state: Mutex<State<T>>,
    /// Wakes the receiving thread.
    waker: Arc<Waker>,
}

#[derive(Debug, Default)]
struct State<T> {
    content: T,
    /// True if the receiver is blocked in its poll, or will block without checking the mailbox again.
    asleep: bool,
}

impl<T: Default> Mailbox<T> {
    pub fn new(waker: Arc<Waker>) -> Mailbox<T> {
        Mailbox { state: Mutex::default(), waker }
    }

    /// Lets a sender add to the content, then wakes the receiver if it is asleep.
    pub fn put<R>(&self, access: impl FnOnce(&mut T) -> R) -> R {
        let mut state = self.lock();
        let result = access(&mut state.content);
        let asleep = std::mem::take(&mut state.asleep);
        drop(state);
        if asleep {
            self.wake();
        }
        result
    }

    /// Lets the receiver take from the content, and marks the receiver as awake.
    pub fn take<R>(&self, access: impl FnOnce(&mut T) -> R) -> R {
        let mut state = self.lock();
        state.asleep = false;
        access(&mut state.content)
    }

    /// Lets a sender access the content without waking the receiver.
    pub fn inspect<R>(&self, access: impl FnOnce(&mut T) -> R) -> R {
        access(&mut self.lock().content)
    }

    /// Called by the receiver before it polls. Returns true if the content is empty, so that the receiver may block.
    /// The next `put` then wakes the receiver.
    pub fn sleep(&self, is_empty: impl FnOnce(&T) -> bool) -> bool {
        let mut state = self.lock();
        state.asleep = is_empty(&state.content);
        state.asleep
    }

    pub fn wake(&self) {
        if let Err(error) = self.waker.wake() {
            log::warn!(error:% = error; "failed to wake a thread");
        }
    }

    /// Ignores poisoning: the closures only move data, so a panic leaves the content consistent.
    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
