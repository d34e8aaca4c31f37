//! Builds the rustls configuration for outgoing connections: the client certificate and server verification.

use crate::{Settings, certificates, files::FileCache, verify::ServerVerifier};
use rustls::{ClientConfig, client::Resumption, pki_types::ServerName, sign::SingleCertAndKey};
use std::{path::PathBuf, sync::Arc};

#[derive(Debug)]
pub struct Connector {
    settings: Settings,
    /// The ALPN protocols to offer, such as `h2`.
    protocols: Vec<Vec<u8>>,
    files: FileCache<Arc<ClientConfig>>,
}

impl Connector {
    /// # Errors
    /// A file is missing or cannot be used.
    pub fn new(settings: Settings, protocols: &[&str]) -> Result<Connector, String> {
        let protocols: Vec<Vec<u8>> = protocols.iter().map(|protocol| protocol.as_bytes().to_vec()).collect();
        let pair = settings.client_certificate.as_ref().or(settings.certificate.as_ref());
        let pair = pair.into_iter().flat_map(|pair| [&pair.certificate, &pair.key]);
        let paths: Vec<PathBuf> = pair.chain(&settings.ca_file).cloned().collect();
        let files = FileCache::load(paths, settings.identity.clone(), || load(&settings, &protocols))?;
        Ok(Connector { settings, protocols, files })
    }

    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Returns the configuration, after reloading the files if they have changed.
    pub fn config(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.files.current(|| load(&self.settings, &self.protocols)))
    }

    /// Returns the name that the certificate of `host` must be valid for.
    ///
    /// # Errors
    /// The name is neither a DNS name nor an IP address.
    pub fn name_of(&self, host: &str) -> Result<ServerName<'static>, String> {
        server_name(self.settings.server_name.as_deref().unwrap_or(host))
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

fn load(settings: &Settings, protocols: &[Vec<u8>]) -> Result<Arc<ClientConfig>, String> {
    let provider = settings.provider();
    let verifier = ServerVerifier::load(settings)?;
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&settings.versions.supported())
        .map_err(|error| crate::error_text(&error))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));

    let pair = settings.client_certificate.as_ref().or(settings.certificate.as_ref());
    let key = match &settings.identity {
        Some(identity) => Some(identity.issue(&provider)?),
        None => pair.map(|pair| certificates::key_pair(pair, &provider)).transpose()?,
    };

    let mut config = match key {
        Some(key) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    config.alpn_protocols = protocols.to_vec();
    Ok(Arc::new(config))
}
