//! Serves `/metrics` and the health endpoints of a host that waits to found or join a cluster.
//!
//! Only the listeners of `--listen-metrics-urls` are open. On the client port, an accepted connection would keep clients and
//! load balancers from trying another endpoint.

use crate::web;
use auto::WaitKind;
use call::{
    Budget, Event, HttpRequest, HttpResponse, Outbox,
    http::{declared_text, json_text, method_not_allowed, not_found, plain, text_error},
};
use config::Config;
use mio::Waker;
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
        let budget = Budget::new(startup::memory::Sizes::of(config).clients);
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

    /// Returns a waker that interrupts [`WaitingPages::serve`].
    pub fn waker(&self) -> io::Result<Arc<Waker>> {
        self.server.waker()
    }

    /// Waits for requests for at most `timeout`, and answers them.
    pub fn serve(&mut self, timeout: Duration, kind: WaitKind, reason: &str) -> io::Result<()> {
        let mut events = Vec::new();
        self.server.poll(Some(timeout), &mut events)?;

        let mut outbox = Outbox::new(1);
        for event in events {
            if let Event::Http { id, request, .. } = event {
                outbox.http(id, self.respond(&request, kind, reason));
            }
        }

        self.server.deliver(&mut outbox);
        self.server.flush();
        Ok(())
    }

    fn respond(&self, request: &HttpRequest, kind: WaitKind, reason: &str) -> HttpResponse {
        match request.path.as_str() {
            "/metrics" => {
                super::observe_waiting(Some(kind), &self.metrics);
                plain(200, metrics::CONTENT_TYPE, self.metrics.render_for_newcomer())
            }
            "/livez" | "/readyz" | "/health" if request.method != "GET" => method_not_allowed("GET"),
            "/livez" => declared_text(200, "ok\n".to_owned()),
            "/readyz" => text_error(503, &format!("[-]member failed: {reason}")),
            "/health" => {
                text_error(503, &json_text(&serde_json::json!({ "health": "false", "reason": reason })))
            }
            _ => not_found(),
        }
    }
}
