//! Keeps leases alive.
//!
//! A renewal is sent every third of the TTL. A lost stream is reopened, until a whole TTL has passed without a
//! successful renewal.

use std::time::Duration;

use proto::etcdserverpb as pb;
use tokio::time::Instant;

use crate::call::CallOptions;
use crate::client::Client;
use crate::error::{Error, EtcdError};
use crate::method;
use crate::stream::{Receiver, Sender};

/// Pause before a lost stream is reopened.
const RETRY_WAIT: Duration = Duration::from_millis(500);
/// The lease counts as expired if its first renewal takes longer than the dial timeout plus this time.
const FIRST_RENEWAL_SLACK: Duration = Duration::from_secs(1);
/// The limit for that renewal without a dial timeout.
const FIRST_RENEWAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Renews a lease once, retrying after transient errors.
///
/// # Errors
/// [`EtcdError::LeaseNotFound`] if the lease does not exist, or the error that ended the call.
pub async fn keep_alive_once(
    client: &Client,
    call: CallOptions,
    id: i64,
) -> Result<pb::LeaseKeepAliveResponse, Error> {
    loop {
        let error = match renew(client, call, id).await {
            Ok(response) if response.ttl <= 0 => return Err(Error::of(EtcdError::LeaseNotFound)),
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        if error.is_halt() {
            return Err(error);
        }

        // Without a pause, this loop would spin while the server is unavailable.
        tokio::time::sleep(RETRY_WAIT).await;
    }
}

async fn renew(client: &Client, call: CallOptions, id: i64) -> Result<pb::LeaseKeepAliveResponse, Error> {
    let request = pb::LeaseKeepAliveRequest { id };
    let (_sender, mut receiver) = client.duplex(&method::LEASE_KEEP_ALIVE, call, request).await?;
    receiver.next().await?.ok_or(Error::UnexpectedEof)
}

type Stream = (Sender<pb::LeaseKeepAliveRequest>, Receiver<pb::LeaseKeepAliveResponse>);

/// Renews one lease until it expires or is revoked.
pub struct KeepAlive {
    client: Client,
    id: i64,
    stream: Option<Stream>,
    /// True while a renewal on `stream` awaits its response. If a call of `next` is canceled meanwhile, the following
    /// call waits for that response instead of sending a second renewal.
    in_flight: bool,
    /// When the next renewal is sent.
    due: Instant,
    /// When the lease counts as expired.
    expires: Instant,
}

impl KeepAlive {
    #[must_use]
    pub fn new(client: &Client, id: i64) -> KeepAlive {
        let now = Instant::now();
        let expires = match client.dial_timeout() {
            Duration::ZERO => now + FIRST_RENEWAL_TIMEOUT,
            timeout => now + timeout + FIRST_RENEWAL_SLACK,
        };
        KeepAlive { client: client.clone(), id, stream: None, in_flight: false, due: now, expires }
    }

    /// Renews the lease when that is due, and returns the response; `None` once the lease has expired or is revoked.
    pub async fn next(&mut self) -> Option<pb::LeaseKeepAliveResponse> {
        loop {
            let step = tokio::time::timeout_at(self.expires, self.step()).await.ok()?;
            let Some(response) = step else {
                self.stream = None;
                if Instant::now() + RETRY_WAIT >= self.expires {
                    return None;
                }
                tokio::time::sleep(RETRY_WAIT).await;
                continue;
            };

            // The server reports a lease that no longer exists with a TTL of 0, not with an error.
            if response.ttl <= 0 {
                return None;
            }

            let ttl = Duration::from_secs(response.ttl.unsigned_abs());
            let now = Instant::now();
            self.due = now + ttl / 3;
            self.expires = now + ttl;
            return Some(response);
        }
    }

    /// Waits until a renewal is due, sends it and returns the response; `None` if the stream is lost.
    async fn step(&mut self) -> Option<pb::LeaseKeepAliveResponse> {
        tokio::time::sleep_until(self.due).await;

        let request = pb::LeaseKeepAliveRequest { id: self.id };
        let (_, receiver) = match &mut self.stream {
            Some(stream) if self.in_flight => stream,
            Some(stream) => {
                let (sender, _) = &*stream;
                sender.send(request);
                stream
            }
            None => {
                let opened =
                    self.client.duplex(&method::LEASE_KEEP_ALIVE, CallOptions::default(), request).await;
                self.stream.insert(opened.ok()?)
            }
        };

        self.in_flight = true;
        let response = receiver.next().await;
        self.in_flight = false;
        response.ok().flatten()
    }
}
