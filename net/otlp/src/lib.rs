//! A thread that exports spans by OTLP, one batch at a time.
//!
//! A batch whose connection fails is sent once more on a new one, because a collector may close an idle connection just
//! as the batch leaves. Any other failed batch is logged and dropped.

pub mod messages;
mod target;

use http::uri::PathAndQuery;
use hyper_util::{client::legacy::connect::HttpConnector, rt::TokioIo};
use link::tcp::Profile;
use messages::{ExportRequest, ExportResponse, KeyValue, Resource, ResourceSpans, ScopeSpans};
use std::{
    error::Error,
    io,
    thread::{self, JoinHandle},
    time::Duration,
};
use tokio::{
    net::TcpStream,
    sync::mpsc::{Receiver, Sender, channel, error::TrySendError},
    time::timeout,
};
use tonic::{
    Status,
    client::Grpc,
    transport::{Channel, Endpoint},
};
use tonic_prost::ProstCodec;
use tower::ServiceExt;

const EXPORT: &str = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
/// Timeout for one batch, including its connections and both attempts.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// The export thread. One batch can be queued while another is in flight.
#[derive(Debug)]
pub struct Collector {
    batches: Sender<Vec<ScopeSpans>>,
    thread: JoinHandle<()>,
}

impl Collector {
    /// Starts the thread. It connects when it has the first batch.
    pub fn start(address: &str, service_name: &str, instance_id: &str) -> io::Result<Collector> {
        let mut attributes = vec![KeyValue::new("service.name", service_name)];
        if !instance_id.is_empty() {
            attributes.push(KeyValue::new("service.instance.id", instance_id));
        }
        let uri = target::uri(address);
        let is_unix = uri.starts_with("unix:");
        let endpoint = Endpoint::from_shared(uri).map_err(io::Error::other)?;
        let open = move || if is_unix { endpoint.connect_lazy() } else { open_tcp(&endpoint) };

        let (batches, queue) = channel(1);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let thread = thread::Builder::new().name("collector".into()).spawn(move || {
            runtime.block_on(export(open, Resource { attributes }, queue));
        })?;
        Ok(Collector { batches, thread })
    }

    /// Queues a batch, or returns it if the queue is full.
    pub fn offer(&self, batch: Vec<ScopeSpans>) -> Option<Vec<ScopeSpans>> {
        match self.batches.try_send(batch) {
            Err(TrySendError::Full(batch)) => Some(batch),
            Ok(()) | Err(TrySendError::Closed(_)) => None,
        }
    }

    /// Sends the remaining batches and joins the thread.
    pub fn finish(self, last: impl Iterator<Item = Vec<ScopeSpans>>) {
        for batch in last.filter(|batch| !batch.is_empty()) {
            // Sending fails only if the thread has ended.
            let _ = self.batches.blocking_send(batch);
        }

        // The thread ends once its queue is closed and empty.
        drop(self.batches);
        let _ = self.thread.join();
    }
}

/// Returns a channel that connects at its first use.
fn open_tcp(endpoint: &Endpoint) -> Channel {
    endpoint.connect_with_connector_lazy(HttpConnector::new().map_response(|stream: TokioIo<TcpStream>| {
        Profile::Grpc { ping_timeout: None }.apply(stream.inner());
        stream
    }))
}

/// Exports batches until their sender is dropped. Waiting for a batch must not block the runtime, which meanwhile
/// answers the collector's pings and notices a closed connection.
async fn export(open: impl Fn() -> Channel, resource: Resource, mut batches: Receiver<Vec<ScopeSpans>>) {
    let connect = || Grpc::new(open());
    let mut collector = connect();

    while let Some(scope_spans) = batches.recv().await {
        let resource_spans = vec![ResourceSpans { resource: Some(resource.clone()), scope_spans }];
        let request = ExportRequest { resource_spans };

        let attempts = async {
            match send(&mut collector, request.clone()).await {
                // A status that the collector sent has no source.
                Err(status) if status.source().is_some() => {
                    collector = connect();
                    send(&mut collector, request).await
                }
                outcome => outcome,
            }
        };
        let outcome = timeout(EXPORT_TIMEOUT, attempts).await.unwrap_or_else(|_| {
            collector = connect();
            Err(Status::deadline_exceeded("the collector did not respond in time"))
        });

        match outcome {
            Ok(ExportResponse { partial_success: Some(part) }) if part.rejected_spans > 0 => {
                let rejected = part.rejected_spans;
                let reason = part.error_message;
                log::warn!(rejected, reason; "traces export: the collector has rejected spans");
            }
            Ok(_) => {}
            Err(error) => log::warn!(error:% = error.message(); "traces export failed"),
        }
    }
}

async fn send(collector: &mut Grpc<Channel>, request: ExportRequest) -> Result<ExportResponse, Status> {
    collector.ready().await.map_err(|error| Status::from_error(error.into()))?;
    let codec = ProstCodec::<ExportRequest, ExportResponse>::default();
    let path = PathAndQuery::from_static(EXPORT);
    Ok(collector.unary(tonic::Request::new(request), path, codec).await?.into_inner())
}
