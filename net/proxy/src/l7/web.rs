//! The HTTP endpoints: health and metrics, for both the cluster and the proxy itself.

use super::upstream::Upstream;
use crate::{
    metrics,
    serve::{
        Response,
        http::{TEXT, error, respond},
    },
};
use client::{CallOptions, Client, EtcdError, method, watch::Watcher};
use http::{
    HeaderMap, HeaderValue, Method, StatusCode,
    header::{ACCEPT_ENCODING, ALLOW, CONTENT_ENCODING, ORIGIN},
};
use link::http1::gzip;
use proto::etcdserverpb::{RangeRequest, WatchCreateRequest};
use serde_json::Value;
use std::{sync::Arc, time::Duration};
use tokio::{task::spawn_blocking, time::timeout};

const METRICS_TYPE: &str = "text/plain; version=0.0.4";
const OWN_METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8; escaping=underscores";
/// The timeout of the Range request that a health check sends.
const GET_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for creating the watch of `/proxy/health`.
const WATCH_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout for fetching a member's metrics.
const METRICS_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct Web {
    upstream: Arc<Upstream>,
    /// A client of this proxy, for `/proxy/health`. `None` without an advertised URL.
    own: Option<Client>,
    /// Selects the endpoint whose metrics `/metrics` returns. It stays the same while the endpoints do.
    draw: usize,
}

impl Web {
    pub fn new(upstream: Arc<Upstream>, own: Option<Client>) -> Web {
        Web { upstream, own, draw: fastrand::usize(..) }
    }

    pub async fn handle(&self, method: &Method, path: &str, headers: &HeaderMap) -> Response {
        // The proxy has no `--cors`. A page cannot make gRPC calls either, since they need a preflight that nothing grants.
        if headers.contains_key(ORIGIN) {
            return error(StatusCode::FORBIDDEN, "the gRPC proxy refuses requests from web pages");
        }

        match path {
            "/health" => health(method, self.members_health()).await,
            "/proxy/health" => health(method, self.own_health()).await,
            "/metrics" => match self.members_metrics().await {
                Ok(metrics) => metrics_page(METRICS_TYPE, metrics, headers).await,
                Err(_) => error(StatusCode::INTERNAL_SERVER_ERROR, "Internal server error"),
            },
            "/proxy/metrics" => metrics_page(OWN_METRICS_TYPE, metrics::text(), headers).await,
            _ => error(StatusCode::NOT_FOUND, "404 page not found"),
        }
    }

    async fn members_metrics(&self) -> Result<String, client::Error> {
        let client = self.upstream.client();
        let endpoints = client.current_endpoints();
        let member = &endpoints[self.draw % endpoints.len()];
        client::metrics::fetch_text(&client, member, CallOptions::with_timeout(METRICS_TIMEOUT)).await
    }

    async fn members_health(&self) -> Result<(), String> {
        get(&self.upstream.client()).await
    }

    async fn own_health(&self) -> Result<(), String> {
        let client = self.own.as_ref().ok_or("no connection to proxy")?;
        get(client).await?;

        let mut watcher = Watcher::without_leader(client).with_created_notify();
        watcher.create(WatchCreateRequest { key: "a".into(), ..WatchCreateRequest::default() });
        timeout(WATCH_TIMEOUT, watcher.next()).await.map(drop).map_err(|_| "WATCH TIMEOUT".to_owned())
    }
}

/// Responds with a page of metrics, compressed if the request's `headers` allow it.
async fn metrics_page(content_type: &'static str, text: String, headers: &HeaderMap) -> Response {
    if !gzip::is_accepted(headers.get_all(ACCEPT_ENCODING).iter().map(HeaderValue::as_bytes)) {
        return respond(StatusCode::OK, content_type, text);
    }

    let Ok(packed) = spawn_blocking(move || gzip::compress(text.as_bytes())).await else {
        return error(StatusCode::INTERNAL_SERVER_ERROR, "Internal server error");
    };
    let mut response = respond(StatusCode::OK, content_type, packed);
    response.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    response
}

/// Checks that a read gets a response. `permission denied` counts as healthy.
async fn get(client: &Client) -> Result<(), String> {
    let request = RangeRequest { key: "a".into(), ..RangeRequest::default() };
    match client.call(&method::RANGE, CallOptions::with_timeout(GET_TIMEOUT), request).await {
        Err(error) if !error.is(EtcdError::PermissionDenied) => Err(format!("GET ERROR:{error}")),
        _ => Ok(()),
    }
}

async fn health(method: &Method, check: impl Future<Output = Result<(), String>>) -> Response {
    if method != Method::GET {
        log::warn!("status-code" = 405; "/health error");
        let mut response = error(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed");
        response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET"));
        return response;
    }

    match check.await {
        Ok(()) => respond(StatusCode::OK, TEXT, "{\"health\":\"true\",\"reason\":\"\"}"),
        Err(reason) => {
            let output = format!("{{\"health\":\"false\",\"reason\":{}}}", Value::from(reason));
            log::warn!(output = output.as_str(), "status-code" = 503; "/health error");
            error(StatusCode::SERVICE_UNAVAILABLE, &output)
        }
    }
}
