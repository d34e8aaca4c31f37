//! Serves `/metrics` for `backup run`.

use std::{
    convert::Infallible,
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use http::{Request, Response, StatusCode, header::CONTENT_TYPE};
use http_body_util::Full;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::{net::TcpListener, task::JoinSet, time};

use crate::writer::Reports;

/// Limits the connections at a time, and the life of each.
const CONNECTIONS_MAX: usize = 16;
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);

/// Serves on the event loop of [`follow::run_blocking`] until the process ends.
pub fn serve(address: &str, reports: Arc<Reports>, started: Instant) -> io::Result<()> {
    let listener = TcpListener::from_std(link::bind_host_port(address)?)?;

    tokio::spawn(async move {
        let mut connections = JoinSet::new();
        loop {
            if connections.len() == CONNECTIONS_MAX {
                connections.join_next().await;
            }
            let stream = link::tcp::accept(&listener, link::tcp::Profile::Go).await;

            let reports = reports.clone();
            let service = service_fn(move |request| {
                std::future::ready(Ok::<_, Infallible>(answer(&request, &reports, started)))
            });
            let connection =
                http1::Builder::new().keep_alive(false).serve_connection(TokioIo::new(stream), service);
            connections.spawn(time::timeout(CONNECTION_TIMEOUT, connection));
        }
    });
    Ok(())
}

fn answer(request: &Request<Incoming>, reports: &Reports, started: Instant) -> Response<Full<Bytes>> {
    let (status, body) = match request.uri().path() {
        "/metrics" => (StatusCode::OK, reports.metrics(jiff::Timestamp::now(), started.elapsed())),
        _ => (StatusCode::NOT_FOUND, "404 page not found\n".to_owned()),
    };
    let response =
        Response::builder().status(status).header(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8");
    response.body(body.into()).expect("the header is valid")
}
