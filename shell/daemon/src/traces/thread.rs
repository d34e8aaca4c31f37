//! The thread that turns trace events into debug pages and spans. If it falls behind, the main loop traces fewer calls
//! instead of waiting.

use super::{EventKind, TraceEvent, pages::Pages, spans::Spans};
use crate::workers::stages::{Done, ResultSender};
use call::http::{plain, with_headers};
use config::{Config, Tracing};
use notation::Url;
use otlp::{Collector, messages::ScopeSpans};
use std::{
    io,
    sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

/// A batch is exported as soon as this many spans are pending.
const BATCH_SPANS: usize = 512;
/// A smaller batch is exported once this much time has passed since the previous batch.
const BATCH_TIME: Duration = Duration::from_secs(5);

/// Starts the thread with a queue of `turns_max` batches. Dropping the sender ends the thread and the export.
pub fn start(
    config: &Config,
    to_main: &ResultSender,
    turns_max: usize,
) -> io::Result<(SyncSender<Vec<TraceEvent>>, JoinHandle<()>)> {
    let export = config.tracing.as_ref().map(|tracing| Export::start(tracing, &config.listen.client_urls));
    let export = export.transpose().map_err(notation::os_context("start the export of traces"))?;

    let (sender, events) = sync_channel(turns_max);
    let pages = config.http.requests.then(Pages::new);
    let to_main = to_main.clone();
    let thread = thread::Builder::new()
        .name("traces".into())
        .spawn(move || listen(&events, pages, export, &to_main))
        .map_err(notation::os_context("start thread traces"))?;
    Ok((sender, thread))
}

fn listen(
    queue: &Receiver<Vec<TraceEvent>>,
    mut pages: Option<Pages>,
    mut export: Option<Export>,
    to_main: &ResultSender,
) {
    loop {
        let events = match queue.recv_timeout(BATCH_TIME) {
            Ok(events) => events,
            Err(RecvTimeoutError::Timeout) => Vec::new(),
            Err(RecvTimeoutError::Disconnected) => break,
        };

        for TraceEvent { id, at, kind } in events {
            if let Some(export) = &mut export {
                export.spans.record(id, at, &kind);
            }
            let Some(pages) = &mut pages else { continue };
            if let EventKind::Page(page, headers, request) = kind {
                let response = plain(200, "text/html; charset=utf-8", pages.render(page, &request.query, at));
                to_main.send(Done::HttpResponse { call: id, response: with_headers(response, headers) });
            } else {
                pages.record(id, at, &kind);
            }
        }

        if let Some(export) = &mut export {
            export.send();
        }
    }

    if let Some(export) = export {
        export.finish();
    }
}

struct Export {
    spans: Spans,
    collector: Collector,
    /// When the last batch was built.
    batched: Instant,
    /// A batch that the collector's queue had no room for yet.
    batch: Option<Vec<ScopeSpans>>,
}

impl Export {
    fn start(tracing: &Tracing, client_urls: &[Url]) -> io::Result<Export> {
        Ok(Export {
            spans: Spans::new(client_urls),
            collector: Collector::start(&tracing.address, &tracing.service_name, &tracing.instance_id)?,
            batched: Instant::now(),
            batch: None,
        })
    }

    /// Offers the pending spans to the collector if a batch is due.
    fn send(&mut self) {
        let pending = self.spans.pending();
        let due = pending >= BATCH_SPANS || pending > 0 && self.batched.elapsed() >= BATCH_TIME;
        if due && self.batch.is_none() {
            self.batched = Instant::now();
            self.batch = Some(self.take());
        }
        self.batch = self.batch.take().and_then(|batch| self.collector.offer(batch));
    }

    fn take(&mut self) -> Vec<ScopeSpans> {
        let (spans, dropped) = self.spans.take();
        if dropped > 0 {
            log::warn!(dropped; "traces export: the collector is too slow, spans are dropped");
        }
        spans
    }

    fn finish(mut self) {
        let rest = self.take();
        self.collector.finish(self.batch.into_iter().chain([rest]));
    }
}
