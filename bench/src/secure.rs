//! Generates the certificates for `--tls`: a new CA, and one certificate shared by server and load generator.

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, ExtendedKeyUsagePurpose, IsCa, KeyPair};
use std::{fs, io, path::Path, sync::Arc};
use tls::{Connector, KeyPairFiles, Settings};

/// The server's TLS flags and the matching client connector.
#[derive(Clone, Debug)]
pub struct TlsSetup {
    pub flags: Vec<String>,
    pub connector: Arc<Connector>,
}

impl TlsSetup {
    /// Generates the certificates and writes them to `directory`.
    pub fn make(directory: &Path) -> io::Result<TlsSetup> {
        fs::create_dir_all(directory)?;
        let directory = directory.canonicalize()?;
        let path = |name: &str| directory.join(name);
        let make = || {
            let mut params = CertificateParams::default();
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            let authority = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;
            let mut params = CertificateParams::new(["127.0.0.1".to_owned()])?;
            params.extended_key_usages =
                vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
            let key = KeyPair::generate()?;
            Ok::<_, rcgen::Error>((
                authority.pem(),
                params.signed_by(&key, &authority)?.pem(),
                key.serialize_pem(),
            ))
        };
        let (authority, certificate, key) = make().map_err(io::Error::other)?;
        fs::write(path("bench-ca.pem"), authority)?;
        fs::write(path("bench.pem"), certificate)?;
        fs::write(path("bench.key"), key)?;
        let settings = Settings {
            certificate: Some(KeyPairFiles { certificate: path("bench.pem"), key: path("bench.key") }),
            ca_file: Some(path("bench-ca.pem")),
            ..Settings::default()
        };
        let flag = |name: &str, file: &str| format!("--{name}={}", path(file).display());
        Ok(TlsSetup {
            flags: vec![
                flag("cert-file", "bench.pem"),
                flag("key-file", "bench.key"),
                flag("trusted-ca-file", "bench-ca.pem"),
            ],
            connector: Arc::new(Connector::new(settings, &["h2"]).map_err(io::Error::other)?),
        })
    }
}
