//! Options of a single call.

use std::time::Duration;

use tokio::time::Instant;

use crate::error::Error;

/// A `DeadlineExceeded` or `Cancelled` status that arrives at most this long before the deadline is treated as a
/// timeout, because the server's timer may fire before the client's.
const DEADLINE_SLACK: Duration = Duration::from_millis(50);

/// The deadline and leader requirement of a call.
#[derive(Debug, Clone, Copy, Default)]
pub struct CallOptions {
    /// The time at which the call fails with [`Error::DeadlineExceeded`]; `None` means no deadline.
    pub deadline: Option<Instant>,
    /// Makes the server fail the call if it has no leader.
    pub require_leader: bool,
}

impl CallOptions {
    /// Returns options with a deadline `timeout` from now.
    #[must_use]
    pub fn with_timeout(timeout: Duration) -> CallOptions {
        CallOptions { deadline: Instant::now().checked_add(timeout), require_leader: false }
    }

    /// Awaits the future, or fails at the deadline.
    pub(crate) async fn bound<F: Future>(self, future: F) -> Result<F::Output, Error> {
        match self.deadline {
            Some(deadline) => {
                tokio::time::timeout_at(deadline, future).await.map_err(|_| Error::DeadlineExceeded)
            }
            None => Ok(future.await),
        }
    }

    /// True if the deadline has passed or is at most [`DEADLINE_SLACK`] away.
    pub(crate) fn deadline_reached(self) -> bool {
        self.deadline.is_some_and(|deadline| Instant::now() + DEADLINE_SLACK >= deadline)
    }
}
