//! `etcd grpc-proxy`: serves etcd's API in front of a cluster, with no durable state of its own.
//!
//! [`route`] dispatches each call, and [`forward`] passes most of them on undecoded. [`kv`] caches serializable reads,
//! [`watch`] shares one upstream watch among watchers of the same keys, and [`lease`] shares a stream among renewals.
//! With [`leasing`], the proxy also serves linearizable reads of keys that it owns.

mod cluster;
mod forward;
mod keys;
mod kv;
mod lease;
mod leasing;
mod namespace;
mod route;
mod settings;
mod store;
mod txn;
mod upstream;
mod watch;
mod web;

pub use namespace::Namespace;
pub use settings::{Files, Settings, file};

use crate::{
    failure::Failure,
    serve::{self, ConnectionOptions},
};
use client::{CallOptions, Client, Config, Tls, method};
use cluster::{Cluster, Registry};
use kv::Kv;
use lease::Leases;
use leasing::Leasing;
use notation::UrlParts;
use proto::etcdserverpb::RangeRequest;
use route::Services;
use std::{
    sync::{Arc, atomic::AtomicI64},
    time::Duration,
};
use store::Store;
use tls::Acceptor;
use upstream::Upstream;
use watch::Watches;
use web::Web;

/// Serves until the process ends.
///
/// # Errors
/// The proxy cannot start.
pub async fn run(settings: Settings, ready: fn()) -> Result<(), Failure> {
    settings.check()?;
    let client_tls = settings.for_clients()?;
    let tls = client_tls.clone().map(Acceptor::new).transpose().map_err(|error| {
        log::error!(error = error; "failed to create TLS listener");
        Failure::Logged
    })?;

    let listener = serve::listen(&settings.listen_addr)?;
    log::info!(address = settings.listen_addr.as_str(); "listening for gRPC proxy client requests");
    let options = ConnectionOptions {
        tls: tls.map(Arc::new),
        streams_max: settings.max_concurrent_streams,
        ping_every: Some(settings.keepalive_interval.to_std()).filter(|interval| !interval.is_zero()),
        ping_timeout: settings.keepalive_timeout.to_std(),
    };

    let services = services(&settings, client_tls).await?;
    if !settings.metrics_addr.is_empty() {
        serve_metrics(&settings.metrics_addr, options.clone(), Arc::clone(&services)).await?;
    }

    log::info!(address = settings.listen_addr.as_str(); "started gRPC proxy");
    ready();
    serve::serve(listener, options, Arc::new(move |request| Box::pin(Arc::clone(&services).handle(request))))
        .await;
    Ok(())
}

async fn services(settings: &Settings, client_tls: Option<tls::Settings>) -> Result<Arc<Services>, Failure> {
    let discovered = settings.discovery.endpoints().await?;
    let endpoints: Vec<String> = match discovered.is_empty() {
        true => settings.endpoints.clone(),
        false => discovered.into_iter().map(|(endpoint, _)| endpoint).collect(),
    };

    let config = settings.for_members(endpoints)?;
    if settings.insecure_skip_tls_verify {
        log::warn!(
            "--insecure-skip-tls-verify was given, this grpc proxy process skips authentication of etcd server TLS certificates. This option should be enabled only for testing purposes."
        );
    }
    if let Some(Tls { connector }) = config.tls.clone() {
        serve::follow_files(Arc::new(move |now| connector.refresh(now)));
        log::info!("tls-info" = settings::describe(&settings.members_tls()?); "gRPC proxy client TLS");
    }

    let upstream = Upstream::new(config).await.map_err(Failure::error)?;
    if settings.auto_sync_interval.0 > 0 {
        crate::task::spawn(Arc::clone(&upstream).keep_in_sync(settings.auto_sync_interval.to_std()));
    }

    let newest = match settings.serializable_ordering {
        true => Some(AtomicI64::new(newest_revision(&upstream).await)),
        false => None,
    };
    let namespace = settings.namespace.clone();
    let store = Arc::new(Store { upstream: Arc::clone(&upstream), namespace: namespace.clone(), newest });
    let prefix = settings.leasing_prefix.clone();
    let leasing = (!prefix.is_empty()).then(|| Leasing::start(Arc::clone(&store), prefix));

    let web = Web::new(Arc::clone(&upstream), own_client(settings, client_tls).await?);
    Ok(Arc::new(Services {
        kv: Kv::new(Arc::clone(&store), leasing),
        watches: Watches::new(Arc::clone(&store)),
        leases: Leases::new(Arc::clone(&upstream), namespace),
        cluster: cluster(settings, store),
        upstream,
        web,
    }))
}

/// Returns the cluster's current revision, retrying until the read succeeds. With
/// `--experimental-serializable-ordering`, no later read may return an older revision.
async fn newest_revision(upstream: &Upstream) -> i64 {
    log::info!("waiting for linearized read from cluster to recover ordering");
    loop {
        let request = RangeRequest { key: "_".into(), keys_only: true, ..RangeRequest::default() };
        match upstream.client().call(&method::RANGE, CallOptions::default(), request).await {
            Ok(response) => return response.header.map_or(0, |header| header.revision),
            Err(error) => log::warn!(error:% = error; "ordering recovery failed, retrying in 1s"),
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

fn cluster(settings: &Settings, store: Arc<Store>) -> Option<Cluster> {
    let advertised = settings.advertise_client_url.clone();
    if advertised.is_empty() {
        return None;
    }

    let prefix = settings.resolver_prefix.clone();
    let registry = (!prefix.is_empty()).then(|| Arc::new(Registry::new(store, prefix)));
    if let Some(registry) = &registry {
        crate::task::spawn(Arc::clone(registry).register(advertised.clone(), settings.resolver_ttl));
        crate::task::spawn(Arc::clone(registry).follow());
    }
    Some(Cluster { advertised, registry })
}

/// Connects to this proxy's advertised URL, for `/proxy/health`.
async fn own_client(settings: &Settings, tls: Option<tls::Settings>) -> Result<Option<Client>, Failure> {
    let url = settings.advertise_client_url.clone();
    if url.is_empty() {
        return Ok(None);
    }

    let tls = tls.map(Tls::new).transpose().map_err(Failure::error)?;
    let config = Config {
        endpoints: vec![url.clone()],
        dial_timeout: Duration::from_secs(5),
        keepalive_time: Duration::ZERO,
        tls,
        logger: "client",
        ..Config::default()
    };

    let client = Client::connect(config).await.map_err(Failure::error)?;
    log::info!(grpcProxyAdvertiseClientURL = url; "create proxy client");
    Ok(Some(client))
}

/// Serves the health and metrics endpoints on `--metrics-addr`. The URL's scheme selects TLS.
async fn serve_metrics(
    url: &str,
    options: ConnectionOptions,
    services: Arc<Services>,
) -> Result<(), Failure> {
    let parts =
        UrlParts::parse(url).map_err(|_| Failure::Err(format!("cannot parse {}", notation::quote(url))))?;
    let is_https = parts.scheme == "https";
    let tls = if is_https { options.tls } else { None };
    if is_https && tls.is_none() {
        let text = "KeyFile and CertFile are not presented";
        return Err(Failure::error(format!("cannot listen on TLS for {}: {text}", parts.host)));
    }

    let listener = serve::listen(&parts.host)?;
    log::info!(address = url; "gRPC proxy listening for metrics");
    log::info!("gRPC proxy server metrics URL serving");

    let handle: serve::Handler = Arc::new(move |request| {
        let services = Arc::clone(&services);
        Box::pin(async move {
            services.web.handle(request.method(), request.uri().path(), request.headers()).await
        })
    });
    crate::task::spawn(serve::serve(listener, ConnectionOptions { tls, ..options }, handle));
    Ok(())
}
