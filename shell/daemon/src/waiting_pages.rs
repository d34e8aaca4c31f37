//! Serves `/metrics` and the health endpoints of a host that has no member: it waits for a cluster, or has lost its files.
//!
//! A host that waits for a cluster opens only the listeners of `--listen-metrics-urls`. On the client port, an accepted connection
//! would keep clients and load balancers from trying another endpoint. After a loss, a failed liveness probe would do more harm.

use crate::web;
use auto::WaitKind;
use call::{
    Event, HttpRequest, HttpResponse, Outbox, ResponsePart,
    http::{declared_text, json_text, method_not_allowed, not_found, plain, text_error},
};
use config::Config;
use mio::Waker;
use notation::path::query_values;
use startup::{security, settings};
use std::{io, sync::Arc, time::Duration};
use telemetry::metrics::{self, Metrics};

/// Maximum number of connections. Only probes and scrapers connect.
const CONNECTIONS_MAX: usize = 256;

pub struct WaitingPages {
    server: rpc::Server,
    metrics: Metrics,
}

impl WaitingPages {
    pub fn open(config: &Config) -> Result<WaitingPages, startup::Error> {
        let budget = startup::memory::Sizes::of(config).budget();
        let limits = rpc::Limits {
            worker_threads: 0,
            streaming_paths: &[],
            ..settings::limits(config, CONNECTIONS_MAX, &budget)
        };

        let mut server = rpc::Server::new(Vec::new(), limits)?;
        web::listen_for_metrics(
            &mut server,
            &config.listen,
            security::for_clients(config)?.scrapes.as_ref(),
        )?;
        Ok(WaitingPages { server, metrics: Metrics::of_process(false) })
    }

    /// Opens the pages of a member that has lost its files. Returns `None` if that would create files, or fails.
    pub fn after_loss(config: &Config) -> Option<WaitingPages> {
        // `--auto-tls` writes its certificates into the data directory.
        if config.security.clients.automatic {
            return None;
        }

        let open = || {
            let mut pages = WaitingPages::open(config)?;
            pages.listen_for_probes(config)?;
            Ok(pages)
        };
        open().inspect_err(|error: &startup::Error| log::warn!(error:%; "failed to listen for probes")).ok()
    }

    /// Opens the client port for HTTP/1.1 alone. A gRPC client fails to connect, as it does at a closed port.
    fn listen_for_probes(&mut self, config: &Config) -> Result<(), startup::Error> {
        let acceptor = security::for_clients(config)?.acceptor;
        for listener in startup::client_listeners(&config.listen)? {
            let options = rpc::ListenOptions {
                protocols: rpc::Protocols::Http,
                security: listener.security(acceptor.as_ref()),
                ..rpc::ListenOptions::default()
            };
            startup::bind(&mut self.server, &listener, options)?;
        }
        Ok(self.server.accept()?)
    }

    /// Returns a waker that interrupts [`WaitingPages::serve`].
    pub fn waker(&self) -> io::Result<Arc<Waker>> {
        self.server.waker()
    }

    /// Waits for requests for at most `timeout`, and answers them. `kind` is `None` after a loss. Returns true if there was a probe or a scrape.
    pub fn serve(&mut self, timeout: Duration, kind: Option<WaitKind>, reason: &str) -> io::Result<bool> {
        let mut events = Vec::new();
        self.server.poll(Some(timeout), &mut events)?;

        let mut outbox = Outbox::new(1);
        let mut is_watched = false;
        for event in events {
            if let Event::Http { id, request, .. } = event {
                match self.respond(&request, kind, reason) {
                    // Clients of the JSON gateway, such as Patroni, try another member only after a broken connection.
                    response if kind.is_none() && response.status == 404 => {
                        outbox.push(id, ResponsePart::HttpOpen(Box::new(text_error(503, reason))));
                        outbox.push(id, ResponsePart::HttpAbort);
                    }
                    response => {
                        is_watched = true;
                        outbox.http(id, response);
                    }
                }
            }
        }

        self.server.deliver(&mut outbox);
        self.server.flush();
        Ok(is_watched)
    }

    fn respond(&self, request: &HttpRequest, kind: Option<WaitKind>, reason: &str) -> HttpResponse {
        match request.path.as_str() {
            "/metrics" => {
                crate::auto::observe_waiting(kind, &self.metrics);
                plain(200, metrics::CONTENT_TYPE, self.metrics.render_for_newcomer())
            }
            "/livez" | "/readyz" | "/health" if request.method != "GET" => method_not_allowed("GET"),
            "/livez" => declared_text(200, "ok\n".to_owned()),
            "/readyz" => text_error(503, &format!("[-]member failed: {reason}")),
            // This is the liveness probe of older manifests.
            "/health" if kind.is_none() && query_values(&request.query, "serializable") == ["true"] => {
                declared_text(200, json_text(&serde_json::json!({ "health": "true", "reason": "" })))
            }
            "/health" => {
                text_error(503, &json_text(&serde_json::json!({ "health": "false", "reason": reason })))
            }
            _ => not_found(),
        }
    }
}
