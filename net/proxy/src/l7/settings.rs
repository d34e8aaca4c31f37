//! The settings of `etcd grpc-proxy` and their validation.

use super::namespace::Namespace;
use crate::{discovery::Discovery, failure::Failure};
use client::{Config, Tls};
use notation::{GoDuration, quote};
use std::{
    path::{Path, PathBuf},
    time::Duration,
};
use tls::{KeyPairFiles, Subject, Versions};

/// The values of the command-line flags, which have the same meaning as in etcd.
#[derive(Clone, Debug)]
pub struct Settings {
    pub listen_addr: String,
    pub metrics_addr: String,
    pub endpoints: Vec<String>,
    pub discovery: Discovery,
    pub auto_sync_interval: GoDuration,
    pub dial_keepalive_time: GoDuration,
    pub dial_keepalive_timeout: GoDuration,
    pub permit_without_stream: bool,
    pub max_send_bytes: i64,
    pub max_recv_bytes: i64,
    /// The TLS files for connections to members.
    pub members: Files,
    pub insecure_skip_tls_verify: bool,
    /// The TLS files for connections from clients.
    pub clients: Files,
    pub client_crl_file: String,
    pub auto_tls: bool,
    pub self_signed_cert_validity: u64,
    pub listen_cipher_suites: Vec<String>,
    pub tls_min_version: String,
    pub tls_max_version: String,
    pub data_dir: PathBuf,
    pub keepalive_interval: GoDuration,
    pub keepalive_timeout: GoDuration,
    pub max_concurrent_streams: Option<u32>,
    pub advertise_client_url: String,
    pub resolver_prefix: String,
    pub resolver_ttl: i64,
    pub namespace: Namespace,
    pub serializable_ordering: bool,
    pub leasing_prefix: Namespace,
}

/// Paths of the TLS files for one side of the proxy. An empty string means unset.
#[derive(Clone, Debug, Default)]
pub struct Files {
    pub authorities: String,
    pub certificate: String,
    pub key: String,
}

impl Files {
    fn is_empty(&self) -> bool {
        self.authorities.is_empty() && self.certificate.is_empty() && self.key.is_empty()
    }

    fn settings(&self) -> tls::Settings {
        let Files { authorities, certificate, key } = self;
        let pair = !(certificate.is_empty() && key.is_empty());
        tls::Settings {
            certificate: pair.then(|| KeyPairFiles { certificate: certificate.into(), key: key.into() }),
            ca_file: file(authorities),
            ..tls::Settings::default()
        }
    }
}

/// Converts a flag's value to a path, or to `None` if it is empty.
pub fn file(name: &str) -> Option<PathBuf> {
    (!name.is_empty()).then(|| name.into())
}

const TLS13: &str = "TLS1.3";

impl Settings {
    /// # Errors
    /// A flag is invalid or conflicts with another.
    pub fn check(&self) -> Result<(), Failure> {
        let refused = |name: &str, value: &str| Err(Failure::error(format!("invalid {name} {value}")));
        let prefix = self.resolver_prefix.as_str();
        let ttl = self.resolver_ttl;
        if !prefix.is_empty() && ttl < 1 {
            return refused("resolver-ttl", &ttl.to_string());
        }
        if prefix.is_empty() && ttl > 0 {
            return refused("resolver-prefix", "\"\"");
        }
        if !prefix.is_empty() && self.advertise_client_url.is_empty() {
            return refused("advertise-client-url", "\"\"");
        }

        if self.auto_tls && self.self_signed_cert_validity == 0 {
            return Err(Failure::error("selfSignedCertValidity is invalid,it should be greater than 0"));
        }
        self.check_versions().and_then(|()| self.check_protections()).map_err(Failure::error)
    }

    /// Refuses a CA or a revocation list that would not apply to the clients.
    fn check_protections(&self) -> Result<(), String> {
        let Files { authorities, certificate, .. } = &self.clients;
        if !authorities.is_empty() && certificate.is_empty() {
            return Err(
                "a protection would not be enforced: --trusted-ca-file cannot apply without a certificate \
                        file; either add --cert-file and --key-file, or remove --trusted-ca-file"
                    .into(),
            );
        }

        // etcd's own tests give a revocation list to every proxy, and those listen on loopback.
        let is_local =
            notation::split_host_port(&self.listen_addr).is_some_and(|(host, _)| notation::is_loopback(host));
        if !self.client_crl_file.is_empty() && authorities.is_empty() && !is_local {
            return Err("a protection would not be enforced: the proxy asks for no certificate, so --client-crl-file \
                        cannot apply; either give --trusted-ca-file, --cert-file and --key-file, or remove \
                        --client-crl-file"
                .into());
        }
        Ok(())
    }

    fn check_versions(&self) -> Result<(), String> {
        let min = self.tls_min_version.as_str();
        let max = self.tls_max_version.as_str();
        for (name, version) in [("tls-min-version", min), ("tls-max-version", max)] {
            if !["", "TLS1.2", TLS13].contains(&version) {
                let version = quote(version);
                return Err(format!(
                    "{name} is invalid: unexpected TLS version {version} (must be one of: TLS1.2, TLS1.3)"
                ));
            }
        }

        if min == TLS13 && max == "TLS1.2" {
            return Err(format!("min version ({min}) is greater than max version ({max})"));
        }
        if min == TLS13 && !self.listen_cipher_suites.is_empty() {
            return Err("cipher suites cannot be configured when only TLS1.3 is enabled".into());
        }
        Ok(())
    }

    /// Returns the listener's TLS settings, or `None` for plain text.
    ///
    /// # Errors
    /// A certificate cannot be generated, or a cipher suite is unknown.
    pub fn for_clients(&self) -> Result<Option<tls::Settings>, Failure> {
        let mut settings = match (self.clients.is_empty(), self.auto_tls) {
            (false, _) => self.clients.settings(),
            (true, true) => {
                let directory = self.data_dir.join("fixtures").join("proxy");
                let host = notation::split_host_port(&self.listen_addr).map_or("", |(host, _)| host);
                tls::self_signed(&directory, &[host.to_owned()], self.self_signed_cert_validity)
                    .map_err(Failure::error)?
            }
            (true, false) => return Ok(None),
        };

        let insecure = tls::check_cipher_suites(&self.listen_cipher_suites).map_err(Failure::error)?;
        if !insecure.is_empty() {
            log::warn!("cipher-suites":serde = insecure; "cipher suites without forward secrecy, or broken ones, are left out");
        }

        settings.cipher_suites = self.listen_cipher_suites.clone();
        settings.versions = Versions {
            tls12_only: self.tls_max_version == "TLS1.2",
            tls13_only: self.tls_min_version == TLS13,
        };

        log::info!("tls-info" = describe(&settings); "gRPC proxy server TLS");
        settings.crl_file = file(&self.client_crl_file);
        Ok(Some(settings))
    }

    /// Returns the configuration of the upstream client.
    ///
    /// # Errors
    /// The certificates are unusable.
    pub fn for_members(&self, endpoints: Vec<String>) -> Result<Config, Failure> {
        let bytes = |limit: i64| usize::try_from(limit).unwrap_or(0);
        let tls = match !self.members.is_empty() || self.insecure_skip_tls_verify {
            true => Some(Tls::new(self.members_tls()?).map_err(Failure::error)?),
            false => None,
        };

        Ok(Config {
            endpoints,
            dial_timeout: Duration::from_secs(5),
            keepalive_time: self.dial_keepalive_time.to_std(),
            keepalive_timeout: self.dial_keepalive_timeout.to_std(),
            keepalive_idle: self.permit_without_stream,
            disable_retries: true,
            max_send_bytes: bytes(self.max_send_bytes),
            max_recv_bytes: bytes(self.max_recv_bytes),
            tls,
            logger: "client",
            ..Config::default()
        })
    }

    /// Returns the TLS settings for upstream connections.
    ///
    /// # Errors
    /// The certificate has a Common Name, which members would take as the user of every proxied call.
    pub fn members_tls(&self) -> Result<tls::Settings, Failure> {
        let settings =
            tls::Settings { insecure_skip_verify: self.insecure_skip_tls_verify, ..self.members.settings() };

        if let Some(KeyPairFiles { certificate, .. }) = &settings.certificate {
            let name = common_name(certificate);
            if !name.is_empty() {
                let file = certificate.display();
                return Err(Failure::error(format!("cert has non empty Common Name ({name}): {file}")));
            }
        }
        Ok(settings)
    }
}

/// Returns a certificate's Common Name, or an empty string. Read errors are ignored here, because they are reported
/// later, when the TLS configuration is loaded.
fn common_name(path: &Path) -> String {
    Subject::of_file(path).map_or_else(String::new, |subject| subject.common_name)
}

/// Formats TLS settings as etcd logs them.
pub fn describe(settings: &tls::Settings) -> String {
    let path = |path: Option<&PathBuf>| path.map_or_else(String::new, |path| path.display().to_string());
    let pair = settings.certificate.as_ref();
    format!(
        "cert = {}, key = {}, client-cert=, client-key=, trusted-ca = {}, client-cert-auth = false, crl-file = {}",
        path(pair.map(|pair| &pair.certificate)),
        path(pair.map(|pair| &pair.key)),
        path(settings.ca_file.as_ref()),
        path(settings.crl_file.as_ref()),
    )
}
