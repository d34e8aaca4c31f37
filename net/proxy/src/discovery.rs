//! `--discovery-srv` for both proxies: finds members through the SRV records of a domain.
//!
//! Unless `--insecure-discovery` is set, an endpoint is used only if it has a valid TLS certificate for the domain.

use crate::failure::Failure;
use client::{
    endpoint::Endpoint,
    srv::{self, Target},
};
use std::{path::PathBuf, time::Duration};
use tls::{Connector, Settings};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Default)]
pub struct Discovery {
    /// The domain to query. An empty string disables discovery.
    pub domain: String,
    /// Distinguishes clusters within one domain.
    pub service_name: String,
    pub insecure: bool,
    /// The CA file for verifying members; `None` for the system's trusted CAs.
    pub authorities: Option<PathBuf>,
}

impl Discovery {
    /// Returns the discovered URLs with their SRV records.
    ///
    /// # Errors
    /// The SRV lookup failed.
    pub async fn endpoints(&self) -> Result<Vec<(String, Target)>, Failure> {
        if self.domain.is_empty() {
            return Ok(Vec::new());
        }

        let domain = self.domain.clone();
        let name = self.service_name.clone();
        let found = tokio::task::spawn_blocking(move || srv::client_endpoints(&domain, &name)).await;
        let found = found.map_err(Failure::error)?.map_err(Failure::error)?;
        log::info!("srv-server" = self.domain.as_str(), endpoints:serde = urls(&found);
            "discovered cluster from SRV");
        if self.insecure {
            return Ok(found);
        }

        log::info!("srv-server" = self.domain.as_str(), endpoints:serde = urls(&found);
            "validating discovered SRV endpoints");
        let (valid, errors) = self.validate(found).await;
        match errors.is_empty() {
            true => log::info!("srv-server" = self.domain.as_str(), endpoints:serde = urls(&valid);
                "using validated discovered SRV endpoints"),
            false => log::warn!("srv-server" = self.domain.as_str(), endpoints:serde = urls(&valid),
                error = errors.join(","); "failed to validate discovered endpoints"),
        }
        Ok(valid)
    }

    /// Returns the endpoints that have a valid certificate for the domain, and an error for each of the others.
    async fn validate(&self, found: Vec<(String, Target)>) -> (Vec<(String, Target)>, Vec<String>) {
        let settings = Settings {
            ca_file: self.authorities.clone(),
            server_name: Some(self.domain.clone()),
            ..Settings::default()
        };
        let connector = match Connector::new(settings, &[]) {
            Ok(connector) => connector,
            Err(error) => return (Vec::new(), vec![error]),
        };

        let mut valid = Vec::new();
        let mut errors = Vec::new();
        for (url, target) in found {
            if !url.starts_with("https://") {
                errors.push(format!("{url:?} is insecure"));
                continue;
            }
            match timeout(CONNECT_TIMEOUT, dial(&connector, &url)).await {
                Ok(Ok(())) => valid.push((url, target)),
                Ok(Err(error)) => errors.push(format!("{url:?} failed to dial ({error})")),
                Err(_) => errors.push(format!("{url:?} failed to dial (i/o timeout)")),
            }
        }
        (valid, errors)
    }
}

async fn dial(connector: &Connector, url: &str) -> Result<(), String> {
    let address = Endpoint::parse(url).address.to_string();
    let stream = client::dial::tcp(&address, link::tcp::Profile::Etcd)
        .await
        .map_err(|error| format!("dial tcp {address}: connect: {}", notation::os_error(&error)))?;
    // The host can be empty, because `server_name` in the connector's settings overrides it.
    let name = connector.name_of("")?;
    TlsConnector::from(connector.config()).connect(name, stream).await.map(drop).map_err(|error| {
        let reason = error.get_ref().and_then(|inner| inner.downcast_ref());
        reason.map_or_else(|| notation::os_error(&error), tls::error_text)
    })
}

fn urls(endpoints: &[(String, Target)]) -> Vec<&str> {
    endpoints.iter().map(|(url, _)| url.as_str()).collect()
}
