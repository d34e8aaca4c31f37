//! The TLS settings for clients and for peers.

use super::{
    Invalid,
    flags::Flags,
    port::{CLIENT, PEER, Verification},
    secret::Secret,
};
use std::path::PathBuf;
use tls::{ExpiringClients, KeyPairFiles, Settings, Versions};

#[derive(Clone, Debug)]
pub struct Security {
    pub clients: TlsConfig,
    /// True if metrics listeners check a client's address against its certificate.
    pub verify_metrics_client_san: bool,
    /// The settings for connections between peers.
    pub members: TlsConfig,
    /// The validity of self-signed certificates, in years.
    pub validity: u64,
    pub secret: Option<Secret>,
}

/// The TLS settings for either clients or peers.
#[derive(Clone, Debug)]
pub struct TlsConfig {
    pub settings: Settings,
    /// Generate a self-signed certificate if none is given.
    pub automatic: bool,
    pub verification: Verification,
}

impl Security {
    /// True if the secret decides who may connect to the peer port. It does not during a conversion.
    pub fn guards_peers(&self) -> bool {
        matches!(self.members.verification, Verification::Secret { .. })
    }

    pub(super) fn new(flags: &Flags) -> Security {
        let clients = Settings {
            certificate: pair(flags, "cert-file", "key-file"),
            client_certificate: client_pair(
                flags,
                ["cert-file", "key-file"],
                ["client-cert-file", "client-key-file"],
            ),
            ca_file: path(flags, "trusted-ca-file"),
            client_cert_auth: flags.bool("client-cert-auth"),
            crl_file: path(flags, "client-crl-file"),
            allowed_names: flags.texts("client-cert-allowed-cn").to_vec(),
            allowed_hosts: flags.texts("client-cert-allowed-hostname").to_vec(),
            expiring_clients: Some(ExpiringClients::default()),
            ..common(flags)
        };

        let members = Settings {
            certificate: pair(flags, "peer-cert-file", "peer-key-file"),
            client_certificate: client_pair(
                flags,
                ["peer-cert-file", "peer-key-file"],
                ["peer-client-cert-file", "peer-client-key-file"],
            ),
            ca_file: path(flags, "peer-trusted-ca-file"),
            client_cert_auth: flags.bool("peer-client-cert-auth"),
            crl_file: path(flags, "peer-crl-file"),
            allowed_names: flags.texts("peer-cert-allowed-cn").to_vec(),
            allowed_hosts: flags.texts("peer-cert-allowed-hostname").to_vec(),
            check_origin: !flags.bool("peer-skip-client-san-verification"),
            ..common(flags)
        };

        Security {
            clients: TlsConfig {
                settings: clients,
                automatic: flags.bool("auto-tls"),
                verification: CLIENT.verification(flags),
            },
            verify_metrics_client_san: !flags.bool("client-skip-client-san-verification"),
            members: TlsConfig {
                settings: members,
                automatic: flags.bool("peer-auto-tls"),
                verification: PEER.verification(flags),
            },
            validity: flags.uint("self-signed-cert-validity"),
            secret: Secret::new(flags),
        }
    }
}

fn common(flags: &Flags) -> Settings {
    Settings {
        versions: Versions {
            tls12_only: flags.text("tls-max-version") == "TLS1.2",
            tls13_only: flags.text("tls-min-version") == "TLS1.3",
        },
        cipher_suites: flags.texts("cipher-suites").to_vec(),
        ..Settings::default()
    }
}

pub(super) fn path(flags: &Flags, flag: &str) -> Option<PathBuf> {
    Some(flags.text(flag)).filter(|text| !text.is_empty()).map(PathBuf::from)
}

/// Returns the key pair for outgoing connections, named by the `client` flags. As in etcd, the pair is ignored unless
/// one of the `server` flags is also set.
fn client_pair(flags: &Flags, server: [&str; 2], client: [&str; 2]) -> Option<KeyPairFiles> {
    pair(flags, server[0], server[1]).and_then(|_| pair(flags, client[0], client[1]))
}

/// Returns the files named by two flags, or `None` if neither is set. If only one is set, the other path is empty, so
/// that loading the pair reports the missing file.
fn pair(flags: &Flags, certificate: &str, key: &str) -> Option<KeyPairFiles> {
    let certificate = path(flags, certificate);
    let key = path(flags, key);
    let given = certificate.is_some() || key.is_some();
    given.then(|| KeyPairFiles { certificate: certificate.unwrap_or_default(), key: key.unwrap_or_default() })
}

/// Checks the TLS version flags, and their combination with `--cipher-suites`, as etcd does before it starts.
pub(super) fn check(flags: &Flags) -> Result<(), Invalid> {
    let refuse = |text: String| Err(Invalid::Flag(text));
    let min = flags.text("tls-min-version");
    let max = flags.text("tls-max-version");
    for version in [min, max] {
        if !["", "TLS1.2", "TLS1.3"].contains(&version) {
            return refuse(format!("unexpected TLS version {version:?} (must be one of: TLS1.2, TLS1.3)"));
        }
    }

    if min == "TLS1.3" && max == "TLS1.2" {
        return refuse("min version (TLS1.3) is greater than max version (TLS1.2)".into());
    }
    if min == "TLS1.3" && !flags.texts("cipher-suites").is_empty() {
        return refuse("cipher suites cannot be configured when only TLS1.3 is enabled".into());
    }
    Ok(())
}
