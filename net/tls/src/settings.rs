//! The TLS settings for client or peer connections: file paths and verification options.
//!
//! [`Acceptor`](crate::Acceptor) and [`Connector`](crate::Connector) read and validate the files.

use crate::{record_limit, secret::Identity};
use rustls::{
    CipherSuite, SupportedCipherSuite, SupportedProtocolVersion,
    crypto::{CryptoProvider, aws_lc_rs},
    version::{TLS12, TLS13},
};
use std::{path::PathBuf, sync::Arc};

/// The paths of a certificate chain and its private key, both in PEM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyPairFiles {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

/// The TLS files and options for client or peer connections; the counterpart of etcd's `TLSInfo`.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// Gives the certificate and the CAs, each unless a file is set for it. With `insecure_skip_verify`, clients are not verified either.
    pub identity: Option<Arc<Identity>>,
    /// Presented on incoming connections, and on outgoing ones unless `client_certificate` is set.
    pub certificate: Option<KeyPairFiles>,
    /// Presented on outgoing connections.
    pub client_certificate: Option<KeyPairFiles>,
    /// The PEM file of trusted CAs; `None` selects the system's roots.
    pub ca_file: Option<PathBuf>,
    /// Trusts the system's roots besides those of `ca_file`.
    pub keeps_system_roots: bool,
    /// Requires client certificates even if no CA file is set.
    pub client_cert_auth: bool,
    /// A file with one certificate revocation list (CRL) in DER, or any number of them in PEM.
    pub crl_file: Option<PathBuf>,
    /// The common names allowed in the other side's certificate. If both this list and `allowed_hosts` are empty, every
    /// name is allowed.
    pub allowed_names: Vec<String>,
    /// The other side's certificate is allowed if it is valid for one of these hosts.
    pub allowed_hosts: Vec<String>,
    /// Refuses a certificate that lists no DNS name and no IP address. See [`Settings::exclude_clients_of`].
    pub requires_host: bool,
    /// Requires that a client certificate with DNS names or IP addresses matches the remote address.
    pub check_origin: bool,
    /// Accepts any well-formed server certificate, like Go's `InsecureSkipVerify`. `--auto-tls` needs this.
    pub insecure_skip_verify: bool,
    /// The name that server certificates are verified against, instead of the dialed host.
    pub server_name: Option<String>,
    pub versions: Versions,
    /// The enabled TLS 1.2 cipher suites, by Go's names. An empty list enables all supported suites.
    pub cipher_suites: Vec<String>,
    /// Learns the dates of the clients' certificates.
    pub expiring_clients: Option<crate::ExpiringClients>,
}

/// The enabled protocol versions; by default both TLS 1.2 and 1.3.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Versions {
    pub tls12_only: bool,
    pub tls13_only: bool,
}

impl Versions {
    pub(crate) fn supported(self) -> Vec<&'static SupportedProtocolVersion> {
        match self {
            Versions { tls12_only: true, .. } => vec![&TLS12],
            Versions { tls13_only: true, .. } => vec![&TLS13],
            _ => vec![&TLS13, &TLS12],
        }
    }
}

/// Cipher suites that Go knows but rustls does not implement: they lack forward secrecy or use RC4, 3DES or CBC.
const INSECURE_SUITES: [&str; 16] = [
    "TLS_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
];

/// Go's legacy names for two suites, each with the standard name.
const SUITE_ALIASES: [(&str, &str); 2] = [
    ("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256"),
    ("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305", "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256"),
];

/// Validates cipher suite names, and returns those among them that Go knows but rustls does not implement.
///
/// # Errors
/// A name is unknown to Go. The message is etcd's.
pub fn check_cipher_suites(names: &[String]) -> Result<Vec<&str>, String> {
    let mut insecure = Vec::new();
    for name in names {
        match suite(name) {
            Some(_) => {}
            None if INSECURE_SUITES.contains(&name.as_str()) => insecure.push(name.as_str()),
            None => return Err(format!("unexpected TLS cipher suite {name:?}")),
        }
    }
    Ok(insecure)
}

fn suite(name: &str) -> Option<SupportedCipherSuite> {
    let name = SUITE_ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, name)| name);
    let named = |suite: &&SupportedCipherSuite| {
        // rustls prefixes TLS 1.3 suites with `TLS13_`, Go with `TLS_`.
        suite.suite().as_str().is_some_and(|known| known.replace("TLS13_", "TLS_") == name)
    };
    aws_lc_rs::ALL_CIPHER_SUITES.iter().find(named).copied()
}

impl Settings {
    /// True if these settings can accept connections.
    pub fn has_certificate(&self) -> bool {
        self.certificate.is_some() || self.identity.is_some()
    }

    /// The identity, if its secrets decide who may connect.
    pub fn verifying_identity(&self) -> Option<&Arc<Identity>> {
        if self.insecure_skip_verify { None } else { self.identity.as_ref() }
    }

    /// True if an acceptor with these settings verifies the certificates of clients. Only then does `crl_file` apply.
    pub(crate) fn verifies_clients(&self) -> bool {
        self.ca_file.is_some() || self.verifying_identity().is_some() || self.client_cert_auth
    }

    /// Returns a provider restricted to `cipher_suites`. As in Go, the list does not apply to TLS 1.3.
    pub(crate) fn provider(&self) -> Arc<CryptoProvider> {
        let mut provider =
            CryptoProvider { cipher_suites: record_limit::SUITES.clone(), ..aws_lc_rs::default_provider() };
        if !self.cipher_suites.is_empty() {
            let chosen: Vec<CipherSuite> =
                self.cipher_suites.iter().filter_map(|name| suite(name)).map(|suite| suite.suite()).collect();
            provider.cipher_suites.retain(|suite| suite.tls13().is_some() || chosen.contains(&suite.suite()));
        }
        Arc::new(provider)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suites_are_selected_by_go_names() {
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let mixed = names(&[
            "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
            "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305",
            "TLS_RSA_WITH_AES_128_CBC_SHA",
            "TLS_AES_128_GCM_SHA256",
        ]);
        assert_eq!(check_cipher_suites(&mixed), Ok(vec!["TLS_RSA_WITH_AES_128_CBC_SHA"]));
        assert_eq!(
            check_cipher_suites(&names(&["TLS_X"])),
            Err("unexpected TLS cipher suite \"TLS_X\"".into())
        );
        let settings = Settings { cipher_suites: mixed, ..Settings::default() };
        let suites = settings.provider().cipher_suites.clone();
        assert_eq!(suites.iter().filter(|suite| suite.tls13().is_none()).count(), 2);
        assert_eq!(suites.iter().filter(|suite| suite.tls13().is_some()).count(), 3);
    }
}
