//! Renders and compresses `/metrics` on its own thread, because thousands of series take milliseconds, too long for the main loop.
//!
//! The thread also follows the files of certificates and the secret, and reviews the certificates of open connections.

use crate::{
    os::{clock::Clock, priority},
    reports::certificates::Certificates,
    web::http::{self, Headers},
    workers::stages::{Done, ResultSender},
};
use call::{CallId, HttpRequest, HttpResponse, http::with_headers};
use link::http1::gzip;
use std::{
    io,
    sync::{
        Arc,
        mpsc::{self, RecvTimeoutError},
    },
    thread,
};
use telemetry::metrics::Metrics;

#[derive(Debug)]
struct Scrape {
    call: CallId,
    headers: Headers,
    accepts_gzip: bool,
}

#[derive(Debug)]
pub struct Scraper {
    requested: mpsc::Sender<Scrape>,
}

impl Scraper {
    pub fn start(
        metrics: Arc<Metrics>,
        mut certificates: Certificates,
        clock: Clock,
        to_main: ResultSender,
    ) -> io::Result<Scraper> {
        let (requested, queue) = mpsc::channel();
        thread::Builder::new()
            .name("scrape".into())
            .spawn(move || {
                priority::lower_thread_priority();
                let interval = certificates.interval();
                let mut check_certificates = || certificates.check((clock.unix_ms() / 1000) as i64, &metrics);
                check_certificates();

                loop {
                    let first = match queue.recv_timeout(interval) {
                        Err(RecvTimeoutError::Disconnected) => return,
                        received => received.ok(),
                    };
                    check_certificates();
                    let Some(first) = first else { continue };

                    // All queued requests share one rendering, which keeps the queue short.
                    let requested: Vec<_> = std::iter::once(first).chain(queue.try_iter()).collect();
                    let text = http::scrape(&metrics);
                    metrics.scrapes.with(["200"]).add(requested.len() as u64 - 1);

                    let mut packed = None;
                    for Scrape { call, headers, accepts_gzip } in requested {
                        let page = if accepts_gzip {
                            &*packed.get_or_insert_with(|| compressed(&text))
                        } else {
                            &text
                        };
                        to_main
                            .send(Done::HttpResponse { call, response: with_headers(page.clone(), headers) });
                    }
                }
            })
            .map_err(notation::os_context("start thread scrape"))?;
        Ok(Scraper { requested })
    }

    /// Queues a scrape. The response, with `headers` added, reaches the main loop as [`Done::HttpResponse`].
    pub fn scrape(&self, call: CallId, headers: Headers, request: &HttpRequest) {
        let encodings =
            request.headers.iter().filter(|(name, _)| name.eq_ignore_ascii_case("accept-encoding"));
        let accepts_gzip = gzip::is_accepted(encodings.map(|(_, value)| &value[..]));
        // The result is ignored: the thread receives requests until this sender is dropped.
        let _ = self.requested.send(Scrape { call, headers, accepts_gzip });
    }
}

fn compressed(page: &HttpResponse) -> HttpResponse {
    let packed = HttpResponse { body: gzip::compress(&page.body).into(), ..page.clone() };
    with_headers(packed, vec![("Content-Encoding", "gzip".to_owned())])
}
