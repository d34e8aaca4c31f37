//! How the connections of one side, clients' or members', are secured: file names and rules, as they were configured.
//!
//! Nothing here is read or checked; [`Acceptor`](crate::Acceptor) and [`Connector`](crate::Connector) do that.

use rustls::{
    CipherSuite, SupportedCipherSuite, SupportedProtocolVersion,
    crypto::{CryptoProvider, aws_lc_rs},
    version::{TLS12, TLS13},
};
use std::{path::PathBuf, sync::Arc};

/// A certificate's chain and its key, both PEM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pair {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

/// etcd's `TLSInfo`.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// Shown to those who connect, and to those we connect to unless there is another for them.
    pub certificate: Option<Pair>,
    /// Shown to those we connect to.
    pub client_certificate: Option<Pair>,
    /// Who may have signed the other side's certificate, PEM; `None`: whom the system trusts.
    pub authorities: Option<PathBuf>,
    /// Who connects must show a certificate, even if `authorities` is not set.
    pub client_cert_auth: bool,
    /// A list of revoked certificates in DER, or any number of lists in PEM.
    pub revoked: Option<PathBuf>,
    /// Common names that a connecting certificate may have; empty: any.
    pub allowed_names: Vec<String>,
    /// Hosts one of which a connecting certificate must be valid for; empty: any.
    pub allowed_hosts: Vec<String>,
    /// A connecting certificate that names hosts must name the one it comes from.
    pub check_origin: bool,
    /// Whoever answers is trusted: both sides made their certificates up themselves.
    pub trust_anybody: bool,
    /// What certificates of those we connect to must be valid for, instead of their hosts.
    pub server_name: Option<String>,
    pub versions: Versions,
    /// For TLS 1.2, by Go's names; empty: all that are sound.
    pub cipher_suites: Vec<String>,
}

/// TLS 1.2 unless `tls13_only`, 1.3 unless `tls12_only`.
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

/// What is left of Go's names: suites without forward secrecy, or with methods that were broken. This TLS has none of
/// them.
const UNSOUND: [&str; 16] = [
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

/// Go's older names of two suites.
const OLDER: [(&str, &str); 2] = [
    ("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256"),
    ("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305", "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256"),
];

/// Those of the names that this TLS does not speak.
///
/// # Errors
/// In etcd's words: a name that Go does not know.
pub fn check_cipher_suites(names: &[String]) -> Result<Vec<&str>, String> {
    let mut unsound = Vec::new();
    for name in names {
        match suite(name) {
            Some(_) => {}
            None if UNSOUND.contains(&name.as_str()) => unsound.push(name.as_str()),
            None => return Err(format!("unexpected TLS cipher suite {name:?}")),
        }
    }
    Ok(unsound)
}

fn suite(name: &str) -> Option<SupportedCipherSuite> {
    let name = OLDER.iter().find(|(older, _)| *older == name).map_or(name, |(_, name)| name);
    let named = |suite: &&SupportedCipherSuite| {
        // Suites of TLS 1.3 have a longer name there.
        suite.suite().as_str().is_some_and(|known| known.replace("TLS13_", "TLS_") == name)
    };
    aws_lc_rs::ALL_CIPHER_SUITES.iter().find(named).copied()
}

impl Settings {
    /// The methods that may be agreed on. The list of suites says nothing about TLS 1.3, as in Go.
    pub(crate) fn provider(&self) -> Arc<CryptoProvider> {
        let mut provider = aws_lc_rs::default_provider();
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
    fn suites_have_gos_names() {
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
