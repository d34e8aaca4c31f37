//! Multiplexes lease renewals onto one upstream stream. Concurrent renewals of a lease share one request.
//!
//! A broken stream is reopened, and pending renewals are sent again while a client still waits for them. Renewals that
//! the cluster rejects are not retried.

use crate::l7::upstream::Upstream;
use client::{CallOptions, Error, Receiver, Sender, method};
use proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use std::{collections::HashMap, sync::Arc, time::Duration};
use tokio::sync::{mpsc, oneshot};
use tonic::metadata::AsciiMetadataValue;

/// Limit on the renewals queued for the worker. Further callers wait.
const QUEUED_MAX: usize = 1024;
/// The delay before a broken stream is reopened.
const PAUSE: Duration = Duration::from_millis(500);

type Waiter = oneshot::Sender<LeaseKeepAliveResponse>;
type Stream = (Sender<LeaseKeepAliveRequest>, Receiver<LeaseKeepAliveResponse>);

#[derive(Debug)]
pub struct Renewals {
    queue: mpsc::Sender<(i64, Waiter)>,
}

impl Renewals {
    /// Starts the worker task, and must therefore be called within a tokio runtime.
    pub fn new(upstream: Arc<Upstream>, token: Option<AsciiMetadataValue>) -> Renewals {
        let (queue, incoming) = mpsc::channel(QUEUED_MAX);
        crate::task::spawn(Worker { upstream, token, incoming, pending: HashMap::new() }.run());
        Renewals { queue }
    }

    /// Renews a lease. Resolves to `None` if the cluster rejects the request.
    pub fn renew(&self, id: i64) -> impl Future<Output = Option<LeaseKeepAliveResponse>> + Send + use<> {
        let queue = self.queue.clone();
        async move {
            let (waiter, response) = oneshot::channel();
            // If the worker has ended, `waiter` is dropped, and the result is `None`.
            let _ended = queue.send((id, waiter)).await;
            response.await.ok()
        }
    }
}

struct Worker {
    upstream: Arc<Upstream>,
    token: Option<AsciiMetadataValue>,
    incoming: mpsc::Receiver<(i64, Waiter)>,
    /// The callers waiting for each renewal in flight, by lease ID.
    pending: HashMap<i64, Vec<Waiter>>,
}

impl Worker {
    /// Runs until the [`Renewals`] is dropped and no caller waits for a renewal.
    async fn run(mut self) {
        while self.wait_for_request().await {
            if let Some((sender, receiver)) = self.open().await {
                self.serve(sender, receiver).await;
            }
            if !self.pending.is_empty() {
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    async fn wait_for_request(&mut self) -> bool {
        self.pending.retain(|_, waiters| {
            waiters.retain(|waiter| !waiter.is_closed());
            !waiters.is_empty()
        });

        if self.pending.is_empty() {
            let Some((id, waiter)) = self.incoming.recv().await else { return false };
            self.pending.insert(id, vec![waiter]);
        }
        true
    }

    /// Opens a stream and sends all pending renewals on it.
    async fn open(&mut self) -> Option<Stream> {
        let mut requests = self.pending.keys().map(|id| LeaseKeepAliveRequest { id: *id });
        let first = requests.next()?;

        let client = self.upstream.client().with_token(self.token.clone());
        match client.duplex(&method::LEASE_KEEP_ALIVE, CallOptions::default(), first).await {
            Ok((sender, receiver)) => {
                for request in requests {
                    sender.send(request);
                }
                Some((sender, receiver))
            }
            Err(error) => {
                self.handle_error(&error);
                None
            }
        }
    }

    fn handle_error(&mut self, error: &Error) {
        log::debug!(error:% = error; "failed to renew leases");
        if error.is_halt() {
            self.pending.clear();
        }
    }

    async fn serve(
        &mut self,
        sender: Sender<LeaseKeepAliveRequest>,
        mut receiver: Receiver<LeaseKeepAliveResponse>,
    ) {
        loop {
            tokio::select! {
                response = receiver.next() => {
                    let response = match response {
                        Ok(Some(response)) => response,
                        Ok(None) => return,
                        Err(error) => {
                            self.handle_error(&error);
                            return;
                        }
                    };
                    for waiter in self.pending.remove(&response.id).unwrap_or_default() {
                        let _gone = waiter.send(response);
                    }
                }
                request = self.incoming.recv() => {
                    let Some((id, waiter)) = request else { return };
                    let waiters = self.pending.entry(id).or_default();
                    waiters.push(waiter);
                    if waiters.len() == 1 {
                        sender.send(LeaseKeepAliveRequest { id });
                    }
                }
            }
        }
    }
}
