//! The configuration of a client.

use std::{sync::Arc, time::Duration};

use tls::{Connector, Settings};

use crate::error::Error;

/// The shortest keepalive interval. As in grpc-go, smaller settings are raised to it.
const MIN_KEEPALIVE_TIME: Duration = Duration::from_secs(10);
/// How long a ping may stay unanswered if `keepalive_timeout` is zero, as in grpc-go.
const DEFAULT_KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(20);
/// The default request size limit: etcd's limit of 1.5 MiB plus room for gRPC's overhead.
pub(crate) const DEFAULT_MAX_SEND_BYTES: usize = 2 * 1024 * 1024;
/// The default response size limit.
pub(crate) const DEFAULT_MAX_RECV_BYTES: usize = i32::MAX as usize;

/// The default target of log lines.
pub const DEFAULT_LOGGER: &str = "etcd-client";

/// A client's settings. The defaults are those of etcdctl's flags, except that there are no endpoints.
#[derive(Debug, Clone)]
pub struct Config {
    /// Endpoints in any form of [`crate::endpoint`], at least one.
    pub endpoints: Vec<String>,
    /// Timeout for the initial login; zero means no timeout.
    pub dial_timeout: Duration,
    /// The server is pinged after a connection with open calls has been silent this long; zero disables pings.
    pub keepalive_time: Duration,
    /// The connection is closed if a ping is not acknowledged within this time.
    pub keepalive_timeout: Duration,
    /// Also pings connections without open calls.
    pub keepalive_idle: bool,
    /// If true, a unary call is not retried once its request has been sent. The gRPC proxy sets this, because its
    /// clients do their own retries.
    pub disable_retries: bool,
    /// Maximum request size in bytes; 0 means 2 MiB.
    pub max_send_bytes: usize,
    /// Maximum response size in bytes; 0 means 2^31 - 1.
    pub max_recv_bytes: usize,
    pub login: Login,
    /// The TLS configuration for all endpoints. It is ignored if the first endpoint begins with `http://`.
    pub tls: Option<Tls>,
    /// Target of the client's log lines.
    pub logger: &'static str,
}

/// The client's credentials.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Login {
    #[default]
    Anonymous,
    /// Authenticate with a password when the client is built, and again when the token expires.
    Password { user: String, password: String },
    /// Send this token with every call and never renew it.
    Token(String),
}

/// The client's TLS configuration.
#[derive(Debug, Clone)]
pub struct Tls {
    /// Must offer `h2` by ALPN, as the connector of [`Tls::new`] does.
    pub connector: Arc<Connector>,
}

impl Tls {
    /// # Errors
    /// A certificate, key or CA file cannot be used.
    pub fn new(settings: Settings) -> Result<Tls, String> {
        Ok(Tls { connector: Arc::new(Connector::new(settings, &["h2"])?) })
    }
}

/// The timing of a connection's HTTP/2 pings.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Pings {
    pub(crate) interval: Duration,
    pub(crate) timeout: Duration,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            endpoints: Vec::new(),
            dial_timeout: Duration::from_secs(2),
            keepalive_time: Duration::from_secs(2),
            keepalive_timeout: Duration::from_secs(6),
            keepalive_idle: false,
            disable_retries: false,
            max_send_bytes: 0,
            max_recv_bytes: 0,
            login: Login::Anonymous,
            tls: None,
            logger: DEFAULT_LOGGER,
        }
    }
}

impl Config {
    /// The checks Go's client makes before it dials.
    pub(crate) fn validate(&self) -> Result<(), Error> {
        if self.endpoints.is_empty() {
            return Err(Error::NoEndpoints);
        }
        if self.max_recv_bytes > 0 && self.max_send_bytes > self.max_recv_bytes {
            return Err(Error::RecvBelowSend { recv: self.max_recv_bytes, send: self.max_send_bytes });
        }
        Ok(())
    }

    pub(crate) fn send_limit(&self) -> usize {
        if self.max_send_bytes == 0 { DEFAULT_MAX_SEND_BYTES } else { self.max_send_bytes }
    }

    pub(crate) fn recv_limit(&self) -> usize {
        if self.max_recv_bytes == 0 { DEFAULT_MAX_RECV_BYTES } else { self.max_recv_bytes }
    }

    /// Returns `None` if pings are off.
    pub(crate) fn keepalive(&self) -> Option<Pings> {
        if self.keepalive_time.is_zero() {
            return None;
        }

        let timeout =
            if self.keepalive_timeout.is_zero() { DEFAULT_KEEPALIVE_TIMEOUT } else { self.keepalive_timeout };
        Some(Pings { interval: self.keepalive_time.max(MIN_KEEPALIVE_TIME), timeout })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(config: Config, error: &str) {
        assert_eq!(config.validate().unwrap_err().to_string(), error);
    }

    #[test]
    fn refused_configurations() {
        check(Config::default(), "etcdclient: no available endpoints");
        check(
            Config {
                endpoints: vec!["a:1".into()],
                max_recv_bytes: 5,
                max_send_bytes: 6,
                ..Config::default()
            },
            "gRPC message recv limit (5 bytes) must be greater than send limit (6 bytes)",
        );
    }

    #[test]
    fn pings_are_never_faster_than_grpc_allows() {
        assert_eq!(
            Config::default().keepalive(),
            Some(Pings { interval: MIN_KEEPALIVE_TIME, timeout: Duration::from_secs(6) })
        );
        let unset = Config { keepalive_timeout: Duration::ZERO, ..Config::default() };
        assert_eq!(unset.keepalive().unwrap().timeout, Duration::from_secs(20));
        let off = Config { keepalive_time: Duration::ZERO, ..Config::default() };
        assert_eq!(off.keepalive(), None);
    }
}
