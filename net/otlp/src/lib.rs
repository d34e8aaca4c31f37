//! A thread that exports spans by OTLP, one batch at a time. A failed batch is logged and not retried.

pub mod messages;

use http::uri::PathAndQuery;
use messages::{ExportRequest, ExportResponse, KeyValue, Resource, ResourceSpans, ScopeSpans};
use std::{
    io,
    sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel},
    thread::{self, JoinHandle},
    time::Duration,
};
use tonic::{
    Status,
    client::Grpc,
    transport::{Channel, Endpoint},
};
use tonic_prost::ProstCodec;

const EXPORT: &str = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
/// Timeout for connecting, and for sending one batch.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// The export thread. One batch can be queued while another is in flight.
#[derive(Debug)]
pub struct Collector {
    batches: SyncSender<Vec<ScopeSpans>>,
    thread: JoinHandle<()>,
}

impl Collector {
    /// Starts the thread. It connects when it has the first batch.
    pub fn start(address: &str, service_name: &str, instance_id: &str) -> io::Result<Collector> {
        let (batches, queue) = sync_channel(1);
        let mut attributes = vec![KeyValue::new("service.name", service_name)];
        if !instance_id.is_empty() {
            attributes.push(KeyValue::new("service.instance.id", instance_id));
        }
        let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(io::Error::other)?;
        let endpoint = endpoint.connect_timeout(EXPORT_TIMEOUT).timeout(EXPORT_TIMEOUT);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let thread = thread::Builder::new().name("collector".into()).spawn(move || {
            runtime
                .block_on(async { export(endpoint.connect_lazy(), Resource { attributes }, &queue).await });
        })?;
        Ok(Collector { batches, thread })
    }

    /// Queues a batch, or returns it if the queue is full.
    pub fn offer(&self, batch: Vec<ScopeSpans>) -> Option<Vec<ScopeSpans>> {
        match self.batches.try_send(batch) {
            Err(TrySendError::Full(batch)) => Some(batch),
            Ok(()) | Err(TrySendError::Disconnected(_)) => None,
        }
    }

    /// Sends the remaining batches and joins the thread.
    pub fn finish(self, last: impl Iterator<Item = Vec<ScopeSpans>>) {
        for batch in last.filter(|batch| !batch.is_empty()) {
            let _ = self.batches.send(batch);
        }
        drop(self.batches);
        let _ = self.thread.join();
    }
}

/// Exports batches until their sender is dropped. Blocking on the channel is harmless here, because this thread has its
/// own async runtime.
async fn export(channel: Channel, resource: Resource, batches: &Receiver<Vec<ScopeSpans>>) {
    let mut collector = Grpc::new(channel);
    while let Ok(scope_spans) = batches.recv() {
        let resource_spans = vec![ResourceSpans { resource: Some(resource.clone()), scope_spans }];
        match send(&mut collector, ExportRequest { resource_spans }).await {
            Ok(ExportResponse { partial_success: Some(part) }) if part.rejected_spans > 0 => {
                let (rejected, reason) = (part.rejected_spans, part.error_message);
                log::warn!(rejected, reason; "traces export: the collector has rejected spans");
            }
            Ok(_) => {}
            Err(error) => log::warn!(error:% = error.message(); "traces export failed"),
        }
    }
}

async fn send(collector: &mut Grpc<Channel>, request: ExportRequest) -> Result<ExportResponse, Status> {
    collector.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let codec = ProstCodec::<ExportRequest, ExportResponse>::default();
    let path = PathAndQuery::from_static(EXPORT);
    Ok(collector.unary(tonic::Request::new(request), path, codec).await?.into_inner())
}
