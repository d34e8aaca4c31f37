//! Makes the CAs and the certificates of tests.
//!
//! OpenSSL's strict mode requires the key usage of a CA, the key identifiers, and different subjects.

use crate::{Result, error::About};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, ExtendedKeyUsagePurpose,
    IsCa, KeyPair, KeyUsagePurpose,
};
use std::{
    fs,
    path::{Path, PathBuf},
};

pub type Authority = CertifiedIssuer<'static, KeyPair>;

/// The PEM files of a CA, and of one certificate that members and clients share.
#[derive(Clone, Debug)]
pub struct Certificates {
    pub authority: PathBuf,
    pub certificate: PathBuf,
    pub key: PathBuf,
}

/// The listeners of a member that a flag applies to.
#[derive(Clone, Copy, Debug)]
pub enum Side {
    Client,
    Peer,
}

impl Certificates {
    /// Writes the files to `directory`. The certificate is valid for loopback and for `hosts`.
    ///
    /// With authentication on, `common_name` names the user. The JSON gateway refuses certificates that have one.
    pub fn generate(directory: &Path, hosts: &[String], common_name: Option<&str>) -> Result<Certificates> {
        let absolute = fs::create_dir_all(directory).and_then(|()| directory.canonicalize());
        let files = Certificates::in_directory(&absolute.about(directory.display())?);
        let texts = issue(hosts, common_name).about("cannot make certificates")?;
        for (path, text) in [&files.authority, &files.certificate, &files.key].into_iter().zip(texts) {
            fs::write(path, text).about(path.display())?;
        }
        Ok(files)
    }

    /// Names the files that [`Certificates::generate`] has written to `directory`.
    pub fn in_directory(directory: &Path) -> Certificates {
        let [authority, certificate, key] =
            ["ca.pem", "cert.pem", "key.pem"].map(|name| directory.join(name));
        Certificates { authority, certificate, key }
    }

    /// The flags that give a member the three files. They make it require a certificate of every TLS connection.
    pub fn flags(&self, side: Side) -> Vec<String> {
        let prefix = match side {
            Side::Client => "",
            Side::Peer => "peer-",
        };
        let files = [("cert", &self.certificate), ("key", &self.key), ("trusted-ca", &self.authority)];
        files.map(|(name, path)| format!("--{prefix}{name}-file={}", path.display())).into()
    }
}

/// Returns the CA's certificate, the shared certificate and its key.
fn issue(hosts: &[String], common_name: Option<&str>) -> std::result::Result<[String; 3], rcgen::Error> {
    let authority = authority("ca", KeyPair::generate()?)?;
    let loopback = ["127.0.0.1", "::1", "localhost"].map(str::to_owned);
    let key = KeyPair::generate()?;
    let certificate = request(&[&loopback, hosts].concat(), common_name)?.signed_by(&key, &authority)?;
    Ok([authority.pem(), certificate.pem(), key.serialize_pem()])
}

/// Makes a CA. Two with equal names and keys accept each other's certificates.
pub fn authority(name: &str, key: KeyPair) -> std::result::Result<Authority, rcgen::Error> {
    let mut params = CertificateParams::default();
    params.distinguished_name = subject("test authority", Some(name));
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    CertifiedIssuer::self_signed(params, key)
}

/// Describes a certificate for servers and clients. A test may alter it before it is signed.
pub fn request(
    hosts: &[impl ToString],
    common_name: Option<&str>,
) -> std::result::Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(Vec::from_iter(hosts.iter().map(ToString::to_string)))?;
    params.distinguished_name = subject("test cluster", common_name);
    params.is_ca = IsCa::ExplicitNoCa;
    params.use_authority_key_identifier_extension = true;
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    Ok(params)
}

fn subject(organization: &str, common_name: Option<&str>) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::OrganizationName, organization);
    if let Some(common_name) = common_name {
        name.push(DnType::CommonName, common_name);
    }
    name
}
