//! Builds the rustls configuration for outgoing connections: the client certificate and server verification.

use crate::{
    Pass, Settings,
    credentials::{Credentials, Loaded},
    verify::{Sender, ServerVerifier},
};
use rustls::{
    ClientConfig, ConfigBuilder, WantsVerifier, client::Resumption, pki_types::ServerName,
    sign::SingleCertAndKey,
};
use std::{sync::Arc, time::Instant};

#[derive(Debug)]
pub struct Connector {
    builder: ConfigBuilder<ClientConfig, WantsVerifier>,
    /// The ALPN protocols to offer, such as `h2`.
    protocols: Vec<Vec<u8>>,
    pub(crate) credentials: Credentials<Arc<ClientConfig>>,
}

impl Connector {
    /// # Errors
    /// A file is missing or cannot be used.
    pub fn new(settings: Settings, protocols: &[&str]) -> Result<Connector, String> {
        let protocols = protocols.iter().map(|protocol| protocol.as_bytes().to_vec()).collect();
        let builder = ClientConfig::builder_with_provider(settings.provider())
            .with_protocol_versions(&settings.versions.supported())
            .map_err(|error| crate::error_text(&error))?;
        Ok(Connector { builder, protocols, credentials: Credentials::load(settings, Sender::Server)? })
    }

    pub fn settings(&self) -> &Settings {
        &self.credentials.settings
    }

    /// Returns the configuration, after reloading the files if they have changed.
    pub fn config(&self) -> Arc<ClientConfig> {
        self.credentials.config(|loaded| self.build(loaded))
    }

    /// Returns the pass for a handshake that is about to begin, if servers are verified.
    pub fn pass(&self) -> Option<Pass> {
        self.credentials.pass()
    }

    /// Like [`Acceptor::refresh`](crate::Acceptor::refresh).
    pub fn refresh(&self, now: Instant) -> bool {
        self.credentials.refresh(now)
    }

    /// Returns the name that the certificate of `host` must be valid for.
    ///
    /// # Errors
    /// The name is neither a DNS name nor an IP address.
    pub fn name_of(&self, host: &str) -> Result<ServerName<'static>, String> {
        server_name(self.settings().server_name.as_deref().unwrap_or(host))
    }

    fn build(&self, Loaded { key, trust }: Loaded) -> Arc<ClientConfig> {
        let verifier = ServerVerifier { trust, revoked: self.credentials.revoked.clone() };
        let builder = self.builder.clone().dangerous().with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match key {
            Some(key) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
            None => builder.with_no_client_auth(),
        };

        config.resumption = Resumption::disabled();
        config.alpn_protocols = self.protocols.clone();
        Arc::new(config)
    }
}

/// Parses `host` as a TLS server name.
///
/// # Errors
/// `host` is neither a DNS name nor an IP address.
pub fn server_name(host: &str) -> Result<ServerName<'static>, String> {
    // Certificates name IPv6 addresses without their zone.
    let name = host.split_once('%').map_or(host, |(address, _zone)| address);
    ServerName::try_from(name.to_owned()).map_err(|_| format!("tls: invalid server name {host:?}"))
}
