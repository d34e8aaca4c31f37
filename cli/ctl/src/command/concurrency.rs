//! Support for `lock` and `elect`: a lease that is renewed in the background, and queueing.

use client::lease::KeepAlive;
use client::queue::{Head, Ticket};
use client::{CallOptions, Client, Error, method};
use cobra::exit::{self, Failure};
use proto::etcdserverpb as pb;
use tokio::task::JoinHandle;

use session::Signals;

/// A lease that is renewed in the background until this value is dropped.
pub struct SessionLease {
    pub id: i64,
    /// The renewal task, which ends when the lease is lost.
    renewal_task: JoinHandle<()>,
}

impl SessionLease {
    /// Grants a lease of `ttl` seconds and starts renewing it.
    ///
    /// # Errors
    /// The LeaseGrant call fails.
    pub async fn grant(client: &Client, ttl: i64) -> Result<SessionLease, Error> {
        let request = pb::LeaseGrantRequest { ttl, id: 0 };
        let id = client.call(&method::LEASE_GRANT, CallOptions::default(), request).await?.id;
        let mut renewals = KeepAlive::new(client, id);
        let renewal_task = tokio::spawn(async move { while renewals.next().await.is_some() {} });
        Ok(SessionLease { id, renewal_task })
    }

    /// Returns once the lease is lost.
    pub async fn lost(&mut self) {
        // Joining cannot fail: the task does not panic, and only `drop` aborts it.
        let _ended = (&mut self.renewal_task).await;
    }
}

impl Drop for SessionLease {
    fn drop(&mut self) {
        self.renewal_task.abort();
    }
}

/// Waits until `ticket` is first in the queue of a lock or election. Leaves the queue on a signal or an error. Fails
/// with the message `expired` if the ticket's key was deleted during the wait.
pub async fn acquire(ticket: &Ticket, signals: &mut Signals, expired: &str) -> Result<Head, Failure> {
    let reason = tokio::select! {
        head = ticket.wait_for_head() => match head {
            Ok(Some(head)) => return Ok(head),
            Ok(None) => expired.to_owned(),
            Err(error) => error.to_string(),
        },
        () = signals.next() => "context canceled".to_owned(),
    };

    // Ignore a failure to leave, so that the original error is reported. A key left behind expires with its lease.
    let _also_failed = ticket.leave().await;
    Err(Failure::new(exit::ERROR, reason))
}
