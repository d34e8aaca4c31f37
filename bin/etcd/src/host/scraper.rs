//! The thread that writes scrapes: a text of thousands of figures takes milliseconds, and the loop has none to spare.
//!
//! It also checks the dates of certificates, which reads files.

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
        thread::Builder::new().name("scrape".into()).spawn(move || {
            link::give_way();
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
                // All that have asked meanwhile share a text: however many ask, few wait.
                let requested: Vec<_> = std::iter::once(first).chain(queue.try_iter()).collect();
                let text = http::scrape(&metrics);
                metrics.scrapes.with(["200"]).add(requested.len() as u64 - 1);
                for (call, headers) in requested {
                    to_main.send(Done::HttpResponse { call, response: with_headers(text.clone(), headers) });
                }
            }
        })?;
        Ok(Scraper { requested })
    }

    /// The response, with further headers, comes with what the stages have done.
    pub fn scrape(&self, call: CallId, headers: Headers) {
        // The thread ends only when this sender is dropped.
        let _ = self.requested.send((call, headers));
    }
}
