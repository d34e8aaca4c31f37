//! Renders `/metrics` on its own thread, because thousands of series take milliseconds, too long for the main loop.
//!
//! The thread also checks certificate expiry, which reads files.

use super::{
    advice,
    clock::Clock,
    stages::{Done, ResultSender},
};
use crate::{
    metrics::Metrics,
    web::http::{self, Headers},
};
use call::{CallId, http::with_headers};
use std::{
    io,
    sync::{
        Arc,
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::Duration,
};
use tls::ExpiryMonitor;

/// Certificates are checked at the start, for each scrape, and at least this often.
const CERTIFICATE_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct Scraper {
    requested: mpsc::Sender<(CallId, Headers)>,
}

impl Scraper {
    pub fn start(
        metrics: Arc<Metrics>,
        mut certificates: ExpiryMonitor,
        clock: Clock,
        to_main: ResultSender,
    ) -> io::Result<Scraper> {
        let (requested, queue) = mpsc::channel();
        thread::Builder::new()
            .name("scrape".into())
            .spawn(move || {
                link::lower_thread_priority();
                let mut check_certificates =
                    || advice::certificates(&mut certificates, (clock.unix_ms() / 1000) as i64, &metrics);
                check_certificates();
                loop {
                    let first = match queue.recv_timeout(CERTIFICATE_INTERVAL) {
                        Err(RecvTimeoutError::Disconnected) => return,
                        received => received.ok(),
                    };
                    check_certificates();
                    let Some(first) = first else { continue };
                    // All queued requests share one rendering, which keeps the queue short.
                    let requested: Vec<_> = std::iter::once(first).chain(queue.try_iter()).collect();
                    let text = http::scrape(&metrics);
                    metrics.scrapes.with(["200"]).add(requested.len() as u64 - 1);
                    for (call, headers) in requested {
                        to_main
                            .send(Done::HttpResponse { call, response: with_headers(text.clone(), headers) });
                    }
                }
            })
            .map_err(notation::os_context("start thread scrape"))?;
        Ok(Scraper { requested })
    }

    /// Queues a scrape. The response, with `headers` added, reaches the main loop as [`Done::HttpResponse`].
    pub fn scrape(&self, call: CallId, headers: Headers) {
        // The result is ignored: the thread receives requests until this sender is dropped.
        let _ = self.requested.send((call, headers));
    }
}
