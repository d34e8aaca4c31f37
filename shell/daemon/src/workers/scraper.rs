//! Renders and compresses `/metrics` on its own thread, because thousands of series take milliseconds, too long for the main loop.
//!
//! The thread also checks certificate expiry and follows the secret file, both of which read files.

use crate::{
    os::clock::Clock,
    reports::advice,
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
    time::Duration,
};
use telemetry::metrics::Metrics;
use tls::{ExpiryMonitor, secret::Keyring};

/// Certificates are checked at the start, for each scrape, and at least this often.
const CERTIFICATE_INTERVAL: Duration = Duration::from_secs(60);
/// A removed secret is noticed this soon, even without a new connection.
const SECRET_INTERVAL: Duration = Duration::from_secs(1);
const DAY_SECONDS: i64 = 86_400;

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
        mut certificates: ExpiryMonitor,
        keyring: Option<Arc<Keyring>>,
        clock: Clock,
        to_main: ResultSender,
    ) -> io::Result<Scraper> {
        let (requested, queue) = mpsc::channel();
        thread::Builder::new()
            .name("scrape".into())
            .spawn(move || {
                link::lower_thread_priority();
                let mut check_certificates = || {
                    let now = (clock.unix_ms() / 1000) as i64;
                    metrics.certificate_days_left.clear();
                    advice::certificates(&mut certificates, now, &metrics);
                    keyring.iter().for_each(|keyring| follow_secrets(keyring, now, &metrics));
                };
                let interval = if keyring.is_some() { SECRET_INTERVAL } else { CERTIFICATE_INTERVAL };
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

fn follow_secrets(keyring: &Keyring, unix_seconds: i64, metrics: &Metrics) {
    metrics.secret_file_unusable.with([]).set((!keyring.refresh()).into());
    metrics.secret_signs.clear();
    metrics.secret_client_connections.clear();
    for (place, entry) in keyring.secrets().trusted().enumerate() {
        metrics.secret_signs.with([&entry.fingerprint]).set((place == 0).into());
        metrics.secret_client_connections.with([&entry.fingerprint]).set(entry.clients.connections() as i64);
    }
    if let Some((end, user)) = keyring.secrets().trusted().filter_map(|it| it.clients.first_expiry()).min() {
        let days = (end - unix_seconds).div_euclid(DAY_SECONDS);
        metrics.certificate_days_left.with([&format!("client:{user}")]).set(days);
    }
}

fn compressed(page: &HttpResponse) -> HttpResponse {
    let packed = HttpResponse { body: gzip::compress(&page.body).into(), ..page.clone() };
    with_headers(packed, vec![("Content-Encoding", "gzip".to_owned())])
}
