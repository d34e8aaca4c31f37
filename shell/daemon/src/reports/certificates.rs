//! The metrics and warnings about certificates and the secret.

use super::advice;
use config::Config;
use std::{cmp::Reverse, sync::Arc, time::Duration};
use telemetry::metrics::Metrics;
use tls::{ExpiringClients, ExpiryMonitor, TimeLeft, secret::Keyring};

/// Certificates are checked at the start, for each scrape, and at least this often.
const CERTIFICATE_INTERVAL: Duration = Duration::from_secs(60);
/// A removed secret is noticed this soon, even without a new connection.
const SECRET_INTERVAL: Duration = Duration::from_secs(1);

pub struct Certificates {
    files: ExpiryMonitor,
    clients: ExpiringClients,
    keyring: Option<Arc<Keyring>>,
}

impl Certificates {
    pub fn new(config: &Config, files: ExpiryMonitor, keyring: Option<Arc<Keyring>>) -> Certificates {
        let clients = config.security.clients.settings.expiring_clients.clone().unwrap_or_default();
        Certificates { files, clients, keyring }
    }

    pub fn interval(&self) -> Duration {
        if self.keyring.is_some() { SECRET_INTERVAL } else { CERTIFICATE_INTERVAL }
    }

    /// Blocks while it reads the files.
    pub fn check(&mut self, unix_seconds: i64, metrics: &Metrics) {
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
