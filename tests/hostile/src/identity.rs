//! Generates a new CA, and one certificate that the members and all authenticated clients share.

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
};
use std::{fs, io, path::Path, sync::Arc};
use tls::{Connector, KeyPairFiles, Settings, Versions};

/// The TLS versions that members support: 1.2 and 1.3.
pub const VERSIONS: [Versions; 2] =
    [Versions { tls12_only: true, tls13_only: false }, Versions { tls12_only: false, tls13_only: true }];
/// The TLS 1.2 cipher suite, chosen because its records are simple to construct.
const SUITE: &str = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256";
/// The common name of the shared certificate. With authentication on, it names the user.
pub const COMMON_NAME: &str = "member";
/// File names of the CA certificate, the shared certificate and its key.
const FILES: [&str; 3] = ["authority.pem", "member.pem", "member.key"];

#[derive(Clone, Debug)]
pub struct Identity {
    settings: Settings,
}

impl Identity {
    /// Generates the certificates and writes them to `directory`.
    pub fn generate(directory: &Path) -> io::Result<Identity> {
        fs::create_dir_all(directory)?;
        let directory = directory.canonicalize()?;
        let generate = || {
            let mut params = CertificateParams::default();
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            let ca = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
            let mut params = CertificateParams::new(["127.0.0.1".to_owned()])?;
            params.distinguished_name.push(DnType::CommonName, COMMON_NAME);
            params.extended_key_usages =
                vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
            let key = KeyPair::generate()?;
            let certificate = params.signed_by(&key, &ca)?;
            Ok::<_, rcgen::Error>([ca.pem(), certificate.pem(), key.serialize_pem()])
        };
        for (name, text) in FILES.iter().zip(generate().map_err(io::Error::other)?) {
            fs::write(directory.join(name), text)?;
        }
        Ok(Identity::load(&directory))
    }

    /// Uses the certificates that are already in `directory`.
    pub fn load(directory: &Path) -> Identity {
        let [authorities, certificate, key] = FILES.map(|name| directory.join(name));
        let settings = Settings {
            certificate: Some(KeyPairFiles { certificate, key }),
            ca_file: Some(authorities),
            cipher_suites: vec![SUITE.to_owned()],
            ..Settings::default()
        };
        Identity { settings }
    }

    /// Server flags that require certificates from clients and peers.
    pub fn flags(&self) -> Vec<String> {
        let Settings { certificate: Some(pair), ca_file: Some(authorities), .. } = &self.settings else {
            unreachable!("both are made")
        };
        let files = [("cert", &pair.certificate), ("key", &pair.key), ("trusted-ca", authorities)];
        let file = |side: &str| files.map(|(name, file)| format!("--{side}{name}-file={}", file.display()));
        let require_certificates = ["--client-cert-auth", "--peer-client-cert-auth"].map(str::to_owned);
        [&file("")[..], &file("peer-"), &require_certificates].concat()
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
