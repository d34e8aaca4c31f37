//! Options of a single call.

use std::pin::Pin;
use std::time::Duration;

use h2::Reason;
use tokio::time::Instant;
use tonic::{Code, Status};

use crate::channel::Failure;
use crate::error::Error;

/// A boxed future, whose code is compiled once, in the crate that boxes it. The future of an `async fn` would be compiled
/// again in each crate that awaits it.
pub type Boxed<'a, T, E = Error> = Pin<Box<dyn Future<Output = Result<T, E>> + Send + 'a>>;

/// How much earlier than the client's timer the server's timer may fire. Within this time before the deadline, a
/// `DeadlineExceeded` or `Cancelled` status is treated as the call's timeout.
const DEADLINE_SLACK: Duration = Duration::from_millis(50);

/// The deadline of a call, and what it asks of the member.
#[derive(Debug, Clone, Copy, Default)]
pub struct CallOptions {
    /// The time at which the call fails with [`Error::DeadlineExceeded`]; `None` means no deadline.
    pub deadline: Option<Instant>,
    /// If true, a member without a leader fails the call.
    pub require_leader: bool,
    /// If true, the name in the client's certificate counts as no user, as for a call through etcd's JSON gateway.
    pub ignores_certificate: bool,
}

impl CallOptions {
    /// Returns options with a deadline `timeout` from now.
    #[must_use]
    pub fn with_timeout(timeout: Duration) -> CallOptions {
        CallOptions { deadline: Instant::now().checked_add(timeout), ..CallOptions::default() }
    }

    /// Awaits the future, or fails at the deadline.
    pub async fn bound<F: Future>(self, future: F) -> Result<F::Output, Error> {
        match self.deadline {
            Some(deadline) => {
                tokio::time::timeout_at(deadline, future).await.map_err(|_| Error::DeadlineExceeded)
            }
            None => Ok(future.await),
        }
    }

    /// Converts the status that has ended the call.
    pub(crate) fn error(self, status: &Status) -> Error {
        let is_cut_off = matches!(status.code(), Code::DeadlineExceeded | Code::Cancelled)
            || Failure::behind(status) == Some(Failure::Reset(Reason::CANCEL));
        let is_due = || self.deadline.is_some_and(|deadline| Instant::now() + DEADLINE_SLACK >= deadline);
        if is_cut_off && is_due() { Error::DeadlineExceeded } else { Error::from_status(status) }
    }
}
