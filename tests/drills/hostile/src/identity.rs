//! The TLS settings of clients. Members and all authenticated clients share one certificate.

use kit::Certificates;
use std::{path::Path, sync::Arc};
use tls::{Connector, KeyPairFiles, Settings, Versions};

/// The TLS versions that members support: 1.2 and 1.3.
pub const VERSIONS: [Versions; 2] =
    [Versions { tls12_only: true, tls13_only: false }, Versions { tls12_only: false, tls13_only: true }];
/// The TLS 1.2 cipher suite, chosen because its records are simple to construct.
const SUITE: &str = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256";
/// The common name of the shared certificate. With authentication on, it names the user.
pub const COMMON_NAME: &str = "member";

#[derive(Clone, Debug)]
pub struct Identity {
    settings: Settings,
}

impl Identity {
    /// Uses the certificates that are already in `directory`.
    pub fn load(directory: &Path) -> Identity {
        let Certificates { authority, certificate, key } = Certificates::in_directory(directory);
        let settings = Settings {
            certificate: Some(KeyPairFiles { certificate, key }),
            ca_file: Some(authority),
            cipher_suites: vec![SUITE.to_owned()],
            ..Settings::default()
        };
        Identity { settings }
    }

    /// Returns a connector that presents the shared certificate.
    pub fn connector(&self, versions: Versions) -> Result<Arc<Connector>, String> {
        new_connector(Settings { versions, ..self.settings.clone() })
    }
}

/// Returns a connector without a client certificate.
pub fn anonymous(versions: Versions) -> Result<Arc<Connector>, String> {
    new_connector(Settings { versions, insecure_skip_verify: true, ..Settings::default() })
}

fn new_connector(settings: Settings) -> Result<Arc<Connector>, String> {
    Connector::new(settings, &["h2"]).map(Arc::new)
}
