//! Builds the TLS acceptors and the peer dialer, loading or generating certificates.

use crate::Error;
use config::{Config, TlsConfig};
use notation::{Scheme, Url};
use peer::Dialer;
use std::sync::Arc;
use tls::{Acceptor, Connector, ExpiryMonitor, Settings};

/// TLS for incoming and outgoing peer connections.
#[derive(Debug)]
pub struct Members {
    /// `None` if there is no certificate.
    pub acceptor: Option<Arc<Acceptor>>,
    pub dialer: Dialer,
}

/// TLS for incoming client connections.
#[derive(Debug)]
pub struct Clients {
    /// `None` if no client URL uses TLS.
    pub acceptor: Option<Arc<Acceptor>>,
    /// The acceptor for metrics listeners, where etcd also checks a client's address against its certificate.
    pub scrapes: Option<Arc<Acceptor>>,
}

/// Sets up TLS for peers. Fails with etcd's error text if a certificate is missing or a file is unusable.
pub fn for_peers(config: &Config) -> Result<Members, Error> {
    let urls = &config.listen.peer_urls;
    let mut settings = effective_settings(config, &config.security.members, "peer", urls.iter())?;
    settings.exclude_clients_of(&config.security.clients.settings);

    if let Some(pair) = &settings.certificate {
        let suites = settings.cipher_suites.as_slice();
        log::info!("tls-info" = info(&settings), "cipher-suites":serde = suites; "starting with peer TLS");
        log_ignored(
            urls.iter().filter(|url| url.scheme() == Scheme::Http),
            "peer-url",
            "scheme is HTTP while key and cert files are present; ignoring key and cert files",
        );
        log::debug!(path:% = pair.certificate.display(); "certificate for other members");
    }
    if settings.client_cert_auth {
        log_ignored(
            urls.iter().filter(|url| url.scheme() == Scheme::Http),
            "peer-url",
            "scheme is HTTP while --peer-client-cert-auth is enabled; ignoring client cert auth for this URL",
        );
    }

    // As in etcd, a `unixs` URL without a certificate is accepted; only file permissions then protect the socket.
    if let Some(url) = urls.iter().find(|url| !settings.has_certificate() && url.scheme() == Scheme::Https) {
        return Err(Error::NoPeerCertificate { address: url.authority().to_owned() });
    }

    let acceptor = if settings.has_certificate() {
        Some(Acceptor::new(settings.clone()).map_err(Error::Tls)?)
    } else {
        None
    };
    let connector = Connector::new(settings, &[]).map_err(Error::Tls)?;
    let dialer = Dialer {
        from: config.advertise.local_address,
        connector: Arc::new(connector),
        resolve: peer::resolve,
    };
    Ok(Members { acceptor: acceptor.map(Arc::new), dialer })
}

/// Sets up TLS for clients. Fails with etcd's error text if a certificate is missing or a file is unusable.
pub fn for_clients(config: &Config) -> Result<Clients, Error> {
    let urls = || config.listen.client_urls.iter().chain(&config.listen.client_http_urls);
    let settings = effective_settings(config, &config.security.clients, "client", urls())?;

    if settings.identity.is_some() {
        log_ignored(
            urls().filter(|url| url.scheme() == Scheme::Http),
            "client-url",
            "the secret does not protect an http URL; only a password can keep clients out there",
        );
    }
    if settings.certificate.is_some() {
        log_ignored(
            urls().filter(|url| !url.scheme().is_tls()),
            "client-url",
            "scheme is http or unix while key and cert files are present; ignoring key and cert files",
        );
    }
    if settings.client_cert_auth {
        log_ignored(
            urls().filter(|url| !url.scheme().is_tls()),
            "client-url",
            "scheme is http or unix while --client-cert-auth is enabled; ignoring client cert auth for this URL",
        );
    }

    if let Some(url) = urls().find(|url| !settings.has_certificate() && url.scheme().is_tls()) {
        return Err(Error::NoClientCertificate { url: url.to_string() });
    }
    let metrics_use_tls = config.listen.metrics_urls.iter().any(|url| url.scheme().is_tls());
    if metrics_use_tls && !settings.has_certificate() {
        return Err(Error::NoMetricsCertificate);
    }

    let load = |settings: Settings| Acceptor::new(settings).map(Arc::new).map_err(Error::Tls);
    let clients_use_tls = urls().any(|url| url.scheme().is_tls());
    let acceptor = if clients_use_tls { Some(load(settings.clone())?) } else { None };
    let scrapes = if metrics_use_tls {
        Some(load(Settings { check_origin: config.security.verify_metrics_client_san, ..settings })?)
    } else {
        None
    };
    Ok(Clients { acceptor, scrapes })
}

/// Creates the monitor that checks the certificate files in use for expiry.
pub fn expiry_monitor(members: &Members, clients: &Clients) -> ExpiryMonitor {
    let acceptors = clients.acceptor.iter().chain(&clients.scrapes).map(|acceptor| acceptor.settings());
    ExpiryMonitor::new(acceptors.chain([members.dialer.connector.settings()]))
}

/// Returns the configured settings. With automatic TLS and no configured certificate, returns settings with a
/// self-signed certificate for the hosts of `urls` instead. `name` is `peer` or `client`.
fn effective_settings<'a>(
    config: &Config,
    side: &TlsConfig,
    name: &'static str,
    urls: impl Iterator<Item = &'a Url>,
) -> Result<Settings, Error> {
    let unsound = tls::check_cipher_suites(&side.settings.cipher_suites).map_err(Error::Tls)?;
    if !unsound.is_empty() {
        log::warn!("cipher-suites":serde = unsound; "cipher suites without forward secrecy, or broken ones, are left out");
    }

    if !side.automatic || side.settings.identity.is_some() {
        return Ok(side.settings.clone());
    }
    if side.settings.certificate.is_some() {
        log::warn!("ignoring {name} auto TLS since certs given");
        return Ok(side.settings.clone());
    }

    let hosts: Vec<String> = urls.map(|url| url.host().to_owned()).collect();
    let directory = config.member.data_dir.join("fixtures").join(name);
    let made = tls::self_signed(&directory, &hosts, config.security.validity)
        .map_err(|error| Error::SelfSigned { side: name, error })?;
    // As in etcd, automatic TLS keeps only the versions and cipher suites. `config` has refused the settings that verify
    // the other side, if a URL uses TLS.
    let Settings { versions, cipher_suites, .. } = side.settings.clone();
    Ok(Settings { versions, cipher_suites, ..made })
}

fn log_ignored<'a>(urls: impl Iterator<Item = &'a Url>, key: &str, message: &str) {
    for url in urls {
        log::warn!({ key }:% = url; "{message}");
    }
}

/// Formats the settings as Go prints `TLSInfo`.
fn info(settings: &Settings) -> String {
    let path =
        |path: Option<&std::path::PathBuf>| path.map(|path| path.display().to_string()).unwrap_or_default();
    let own = settings.certificate.as_ref();
    let client = settings.client_certificate.as_ref();

    format!(
        "cert = {}, key = {}, client-cert={}, client-key={}, trusted-ca = {}, client-cert-auth = {}, crl-file = {}",
        path(own.map(|pair| &pair.certificate)),
        path(own.map(|pair| &pair.key)),
        path(client.map(|pair| &pair.certificate)),
        path(client.map(|pair| &pair.key)),
        path(settings.ca_file.as_ref()),
        settings.client_cert_auth,
        path(settings.crl_file.as_ref()),
    )
}
