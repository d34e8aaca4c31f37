//! Follows the files of certificates and the secret, and gives the metrics and warnings about them.

use super::advice;
use config::Config;
use notation::Scheme;
use startup::security::{self, Clients, Members};
use std::{
    cmp::Reverse,
    sync::Arc,
    time::{Duration, Instant},
};
use telemetry::metrics::Metrics;
use tls::{Acceptor, Connector, ExpiringClients, ExpiryMonitor, PeerCheck, TimeLeft, secret::Keyring};

/// The interval of the checks on a member that neither accepts TLS nor has a CA file for its peers.
const PLAIN_INTERVAL: Duration = Duration::from_secs(60);

pub struct Certificates {
    acceptors: Vec<Arc<Acceptor>>,
    connector: Arc<Connector>,
    /// `None` without a peer certificate.
    peer_check: Option<PeerCheck>,
    files: ExpiryMonitor,
    clients: ExpiringClients,
    keyring: Option<Arc<Keyring>>,
}

impl Certificates {
    pub fn new(
        config: &Config,
        members: &Members,
        clients: &Clients,
        keyring: Option<Arc<Keyring>>,
    ) -> Certificates {
        let connector = members.dialer.connector.clone();
        let urls = config.advertise.peer_urls.iter().filter(|url| url.scheme() == Scheme::Https);
        let hosts = urls.map(|url| url.host().to_owned()).collect();

        Certificates {
            acceptors: members
                .acceptor
                .iter()
                .chain(&clients.acceptor)
                .chain(&clients.scrapes)
                .cloned()
                .collect(),
            peer_check: members
                .acceptor
                .clone()
                .map(|acceptor| PeerCheck::new(acceptor, connector.clone(), hosts)),
            connector,
            files: security::expiry_monitor(members, clients),
            clients: config.security.clients.settings.expiring_clients.clone().unwrap_or_default(),
            keyring,
        }
    }

    /// Certificates are checked at the start, for each scrape, and at least this often.
    pub fn interval(&self) -> Duration {
        let is_plain = self.acceptors.is_empty() && self.connector.settings().ca_file.is_none();
        if is_plain { PLAIN_INTERVAL } else { tls::REFRESH_INTERVAL }
    }

    /// Reloads the files that have changed, which ends the connections that they no longer admit.
    fn reload(&mut self, metrics: &Metrics) {
        let now = Instant::now();
        let mut is_usable = self.connector.refresh(now);
        for acceptor in &self.acceptors {
            is_usable &= acceptor.refresh(now);
        }
        if !self.acceptors.is_empty() {
            metrics.certificate_file_unusable.with([]).set((!is_usable).into());
        }

        metrics.peer_certificate_refused.clear();
        if let Some(detail) = self.peer_check.as_mut().and_then(PeerCheck::refusal) {
            metrics.peer_certificate_refused.with([detail]).set(1);
        }
    }

    /// Blocks while it reads the files.
    pub fn check(&mut self, unix_seconds: i64, metrics: &Metrics) {
        self.reload(metrics);
        advice::certificates(&mut self.files, unix_seconds);

        let mut clients = self.clients.list(unix_seconds);
        if let Some(keyring) = &self.keyring {
            follow_secrets(keyring, metrics);
            let connected = keyring.secrets().trusted().filter_map(|it| it.clients.first_expiry()).min();
            clients.extend(connected.map(|(validity, user)| (user, validity)));
        }

        metrics.certificate_days_left.clear();
        metrics.certificate_percent_left.clear();
        let set = |label: &str, left: TimeLeft| {
            metrics.certificate_days_left.with([label]).set(left.days);
            metrics.certificate_percent_left.with([label]).set(left.percent);
        };
        for (file, left) in self.files.time_left(unix_seconds) {
            set(&file.to_string_lossy(), left);
        }

        // A user's earlier expiry overwrites its later one.
        clients.sort_by_key(|(_, validity)| Reverse(*validity));
        for (user, validity) in &clients {
            set(&format!("client:{user}"), validity.left(unix_seconds));
        }
    }
}

fn follow_secrets(keyring: &Keyring, metrics: &Metrics) {
    metrics.secret_file_unusable.with([]).set((!keyring.refresh()).into());
    metrics.secret_uncertified_connections.with([]).set(keyring.uncertified.connections() as i64);

    metrics.secret_signs.clear();
    metrics.secret_client_connections.clear();
    for (place, entry) in keyring.secrets().trusted().enumerate() {
        metrics.secret_signs.with([&entry.fingerprint]).set((place == 0).into());
        metrics.secret_client_connections.with([&entry.fingerprint]).set(entry.clients.connections() as i64);
    }
}
