//! Generates the certificates for `--tls`: a new CA, and one certificate shared by server and load generator.

use kit::{Certificates, Side};
use std::{io, path::Path, sync::Arc};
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
        let files = Certificates::generate(directory, &[], None)?;
        let flags = files.flags(Side::Client);
        let settings = Settings {
            certificate: Some(KeyPairFiles { certificate: files.certificate, key: files.key }),
            ca_file: Some(files.authority),
            ..Settings::default()
        };
        Ok(TlsSetup {
            flags,
            connector: Arc::new(Connector::new(settings, &["h2"]).map_err(io::Error::other)?),
        })
    }
}
