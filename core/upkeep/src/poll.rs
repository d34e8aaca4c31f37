//! The bookkeeping of requests to peers that are in flight.
//!
//! Each check has polls of its own, and never uses the responses to another's. Several checks rely on a response being
//! newer than their request, and they differ in their timeouts and in which peers they believe.

use crate::{Context, Outputs, status};
use std::collections::BTreeMap;

/// The requests whose responses are awaited. Each has a *subject* of type `T`, such as the peer's ID, which
/// [`Poll::take`] returns when the response arrives.
#[derive(Debug)]
pub struct Poll<T> {
    /// The subjects, by the token of their request.
    pending: BTreeMap<u64, T>,
}

impl<T> Default for Poll<T> {
    fn default() -> Poll<T> {
        Poll { pending: BTreeMap::new() }
    }
}

impl<T> Poll<T> {
    /// Awaits the response to a request that is already queued.
    pub fn add(&mut self, subject: T, token: u64) {
        self.pending.insert(token, subject);
    }

    /// Asks the process at `urls` for its [`messages::process::Status`]. Go etcd responds with 404.
    pub fn ask_status(
        &mut self,
        subject: T,
        urls: &[String],
        timeout_ms: u64,
        cx: &Context<'_>,
        out: &mut Outputs,
    ) {
        self.add(subject, status::get(urls, messages::process::PATH, timeout_ms, cx, out));
    }

    /// Ends the wait for the response with `token`, and returns its subject. Returns `None` if it is not awaited here.
    pub fn take(&mut self, token: u64) -> Option<T> {
        self.pending.remove(&token)
    }

    pub fn is_complete(&self) -> bool {
        self.pending.is_empty()
    }

    /// The subjects of the requests in flight.
    pub fn awaited(&self) -> impl ExactSizeIterator<Item = &T> {
        self.pending.values()
    }

    /// Ignores the responses to all requests in flight.
    pub fn clear(&mut self) {
        self.pending.clear();
    }
}
