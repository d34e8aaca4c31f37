//! Multiplexes lease renewals onto one upstream stream. Concurrent renewals of a lease share one request.
//!
//! A broken stream is reopened, and pending renewals are sent again while a client still waits for them. A member answers
//! in order, and ends the stream at the first renewal that it refuses. So that error goes only to the oldest pending one.

use crate::{l7::upstream::Upstream, serve::grpc::is_transient};
use client::{CallOptions, Client, Error, method};
use proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, sleep_until},
};
use tonic::metadata::AsciiMetadataValue;

/// Limit on the renewals queued for the worker. Further callers wait.
const QUEUED_MAX: usize = 1024;
/// A stream that breaks is reopened no sooner than this after it was opened.
const PAUSE: Duration = Duration::from_millis(500);

type Renewed = Result<LeaseKeepAliveResponse, Error>;
type Waiter = oneshot::Sender<Renewed>;

#[derive(Debug)]
pub struct Renewals {
    queue: mpsc::Sender<(i64, Waiter)>,
    /// Dropping this ends the worker, even while it waits for a member.
    _worker: tokio::task::JoinSet<()>,
}

impl Renewals {
    /// Starts the worker task, and must therefore be called within a tokio runtime.
    pub fn new(upstream: Arc<Upstream>, token: Option<AsciiMetadataValue>) -> Renewals {
        let (queue, incoming) = mpsc::channel(QUEUED_MAX);
        let client = upstream.client_for_stream(token);
        let mut _worker = tokio::task::JoinSet::new();
        _worker.spawn(Worker { client, incoming, order: VecDeque::new(), pending: HashMap::new() }.run());
        Renewals { queue, _worker }
    }

    pub fn renew(&self, id: i64) -> impl Future<Output = Renewed> + Send + use<> {
        let queue = self.queue.clone();
        async move {
            let (waiter, response) = oneshot::channel();
            // If the worker has ended, `waiter` is dropped.
            let _ended = queue.send((id, waiter)).await;
            response.await.unwrap_or(Err(Error::UnexpectedEof))
        }
    }
}

struct Worker {
    client: Client,
    incoming: mpsc::Receiver<(i64, Waiter)>,
    /// The IDs of the leases whose renewals are in flight, oldest first.
    order: VecDeque<i64>,
    /// The callers that wait for each of them.
    pending: HashMap<i64, Vec<Waiter>>,
}

impl Worker {
    async fn run(mut self) {
        while self.wait_for_request().await {
            let opened_at = Instant::now();
            let served = self.serve().await;
            log::debug!(result:? = served; "a stream of renewals has ended");

            match (served, self.order.front()) {
                (Err(error), Some(&oldest)) if !is_transient(&error) => self.answer(oldest, Err(error)),
                _ => sleep_until(opened_at + PAUSE).await,
            }
        }
    }

    async fn wait_for_request(&mut self) -> bool {
        self.pending.retain(|_, waiters| {
            waiters.retain(|waiter| !waiter.is_closed());
            !waiters.is_empty()
        });
        self.order.retain(|id| self.pending.contains_key(id));

        if self.order.is_empty() {
            let Some((id, waiter)) = self.incoming.recv().await else { return false };
            self.add(id, waiter);
        }
        true
    }

    /// Opens a stream, and sends the pending renewals and all later ones, until it ends.
    async fn serve(&mut self) -> Result<(), Error> {
        let first = LeaseKeepAliveRequest { id: self.order[0] };
        let (sender, mut receiver) =
            self.client.duplex(&method::LEASE_KEEP_ALIVE, CallOptions::default(), first).await?;
        for &id in self.order.iter().skip(1) {
            sender.send(LeaseKeepAliveRequest { id });
        }

        loop {
            tokio::select! {
                response = receiver.next() => {
                    let Some(response) = response? else { return Ok(()) };
                    self.answer(response.id, Ok(response));
                }
                Some((id, waiter)) = self.incoming.recv() => {
                    if self.add(id, waiter) {
                        sender.send(LeaseKeepAliveRequest { id });
                    }
                }
            }
        }
    }

    /// Returns true if no renewal of this lease was in flight.
    fn add(&mut self, id: i64, waiter: Waiter) -> bool {
        let waiters = self.pending.entry(id).or_default();
        waiters.push(waiter);
        let is_first = waiters.len() == 1;
        if is_first {
            self.order.push_back(id);
        }
        is_first
    }

    fn answer(&mut self, id: i64, renewed: Renewed) {
        if let Some(at) = self.order.iter().position(|pending| *pending == id) {
            self.order.remove(at);
        }
        for waiter in self.pending.remove(&id).unwrap_or_default() {
            let _gone = waiter.send(renewed.clone());
        }
    }
}
