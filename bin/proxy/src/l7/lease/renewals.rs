//! Multiplexes lease renewals onto one upstream stream. Concurrent renewals of a lease share one request.
//!
//! A broken stream is reopened, and pending renewals are sent again while a client still waits for them. Renewals that
//! the cluster rejects are not retried.

use crate::l7::upstream::Upstream;
use client::{Call, Error, Receiver, Sender, method};
use proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use std::{collections::HashMap, sync::Arc, time::Duration};
use tokio::sync::{mpsc, oneshot};
use tonic::metadata::AsciiMetadataValue;

/// Limit on the renewals queued for the worker. Further callers wait.
const QUESTIONS_MAX: usize = 1024;
/// The delay before a broken stream is reopened.
const PAUSE: Duration = Duration::from_millis(500);

type Answer = oneshot::Sender<LeaseKeepAliveResponse>;
type Stream = (Sender<LeaseKeepAliveRequest>, Receiver<LeaseKeepAliveResponse>);

#[derive(Debug)]
pub struct Renewals {
    questions: mpsc::Sender<(i64, Answer)>,
}

impl Renewals {
    /// Needs a tokio runtime.
    pub fn new(upstream: Arc<Upstream>, token: Option<AsciiMetadataValue>) -> Renewals {
        let (questions, asked) = mpsc::channel(QUESTIONS_MAX);
        tokio::spawn(Worker { upstream, token, asked, waiting: HashMap::new() }.run());
        Renewals { questions }
    }

    /// Renews a lease. Resolves to `None` if the cluster rejects the request.
    pub fn renew(&self, id: i64) -> impl Future<Output = Option<LeaseKeepAliveResponse>> + Send + use<> {
        let questions = self.questions.clone();
        async move {
            let (answer, answered) = oneshot::channel();
            let _ended = questions.send((id, answer)).await;
            answered.await.ok()
        }
    }
}

struct Worker {
    upstream: Arc<Upstream>,
    token: Option<AsciiMetadataValue>,
    asked: mpsc::Receiver<(i64, Answer)>,
    /// The callers waiting for each renewal in flight, by lease ID.
    waiting: HashMap<i64, Vec<Answer>>,
}

impl Worker {
    /// Runs until the last [`Renewals`] is dropped.
    async fn run(mut self) {
        while self.wait_for_question().await {
            if let Some(stream) = self.open().await {
                self.serve(stream).await;
            }
            if !self.waiting.is_empty() {
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    async fn wait_for_question(&mut self) -> bool {
        self.waiting.retain(|_, answers| {
            answers.retain(|answer| !answer.is_closed());
            !answers.is_empty()
        });
        if self.waiting.is_empty() {
            let Some((id, answer)) = self.asked.recv().await else { return false };
            self.waiting.insert(id, vec![answer]);
        }
        true
    }

    /// Opens a stream and sends all pending renewals on it.
    async fn open(&mut self) -> Option<Stream> {
        let mut requests = self.waiting.keys().map(|id| LeaseKeepAliveRequest { id: *id });
        let first = requests.next()?;
        let client = self.upstream.client().with_token(self.token.clone());
        match client.duplex(&method::LEASE_KEEP_ALIVE, Call::default(), first).await {
            Ok(stream) => {
                for request in requests {
                    stream.0.send(request).await;
                }
                Some(stream)
            }
            Err(error) => {
                self.lose(&error);
                None
            }
        }
    }

    fn lose(&mut self, error: &Error) {
        log::debug!(error:% = error; "failed to renew leases");
        if error.is_halt() {
            self.waiting.clear();
        }
    }

    async fn serve(&mut self, (sender, mut receiver): Stream) {
        loop {
            tokio::select! {
                response = receiver.next() => {
                    let response = match response {
                        Ok(Some(response)) => response,
                        Ok(None) => return,
                        Err(error) => return self.lose(&error),
                    };
                    for answer in self.waiting.remove(&response.id).unwrap_or_default() {
                        let _gone = answer.send(response);
                    }
                }
                question = self.asked.recv() => {
                    let Some((id, answer)) = question else { return };
                    let answers = self.waiting.entry(id).or_default();
                    answers.push(answer);
                    if answers.len() == 1 {
                        sender.send(LeaseKeepAliveRequest { id }).await;
                    }
                }
            }
        }
    }
}
