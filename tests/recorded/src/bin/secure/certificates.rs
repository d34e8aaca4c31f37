//! Generates CAs, valid and invalid certificates, and a revocation list. Every run uses new keys.

use kit::certificates::{Authority, request};
use rcgen::{
    CertificateParams, CertificateRevocationListParams, ExtendedKeyUsagePurpose, KeyIdMethod, KeyPair,
    RevokedCertParams, SerialNumber, date_time_ymd,
};
use std::{
    fs,
    path::{Path, PathBuf},
};

/// The serial number on the revocation list.
const REVOKED: u64 = 66;

/// A directory of generated certificates.
pub struct Files {
    pub dir: PathBuf,
}

impl Files {
    pub fn make(dir: &Path) -> Result<Files, String> {
        fs::create_dir_all(dir).map_err(|error| error.to_string())?;
        let files = Files { dir: dir.to_owned() };
        files.fill().map_err(|error| format!("cannot make certificates: {error}"))?;
        Ok(files)
    }

    pub fn path(&self, name: &str) -> String {
        self.dir.join(name).display().to_string()
    }

    fn fill(&self) -> Result<(), Box<dyn std::error::Error>> {
        let ours = authority("ours")?;
        let other = authority("other")?;
        self.write("ca.pem", &ours.pem())?;
        self.write("other-ca.pem", &other.pem())?;
        let here = ["127.0.0.1", "localhost"];
        self.issue(&ours, "server", "server", &here, |_| {})?;
        self.issue(&ours, "elsewhere", "server", &["10.9.8.7", "elsewhere.invalid"], |_| {})?;
        self.issue(&ours, "expired", "server", &here, |params| params.not_after = date_time_ymd(2021, 1, 1))?;
        self.issue(&ours, "alice", "alice", &[], |_| {})?;
        self.issue(&ours, "bob", "bob", &["b.invalid"], |_| {})?;
        self.issue(&ours, "here", "here", &["127.0.0.1"], |_| {})?;
        self.issue(&ours, "local", "local", &["localhost"], |_| {})?;
        self.issue(&ours, "revoked", "alice", &[], |params| {
            params.serial_number = Some(SerialNumber::from(REVOKED));
        })?;
        self.issue(&ours, "only-server", "alice", &[], |params| {
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        })?;
        self.issue(&other, "stranger", "alice", &[], |_| {})?;
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2024, 1, 1),
            next_update: date_time_ymd(2124, 1, 1),
            crl_number: SerialNumber::from(1u64),
            issuing_distribution_point: None,
            revoked_certs: vec![RevokedCertParams {
                serial_number: SerialNumber::from(REVOKED),
                revocation_time: date_time_ymd(2024, 1, 1),
                reason_code: None,
                invalidity_date: None,
            }],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        fs::write(self.dir.join("revoked.crl"), list.signed_by(&ours)?.der())?;
        Ok(())
    }

    /// Writes `name.pem` and `name.key`. Unless `change` alters it, the certificate is valid for servers and clients.
    pub fn issue(
        &self,
        authority: &Authority,
        name: &str,
        common_name: &str,
        hosts: &[&str],
        change: impl FnOnce(&mut CertificateParams),
    ) -> Result<(), Box<dyn std::error::Error>> {
        let mut params = request(hosts, Some(common_name))?;
        change(&mut params);
        let key = KeyPair::generate()?;
        let certificate = params.signed_by(&key, authority)?;
        // The two writes are deliberately not atomic: as with real tools, certificate and key briefly do not match.
        self.write(&format!("{name}.pem"), &certificate.pem())?;
        self.write(&format!("{name}.key"), &key.serialize_pem())
    }

    pub fn write(&self, name: &str, text: &str) -> Result<(), Box<dyn std::error::Error>> {
        Ok(fs::write(self.dir.join(name), text)?)
    }
}

pub fn authority(name: &str) -> Result<Authority, rcgen::Error> {
    kit::certificates::authority(name, KeyPair::generate()?)
}
