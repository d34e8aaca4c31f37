//! The CA that a secret yields for one port, and the certificates that it issues. Its key never leaves this module.

use super::text::{FINGERPRINT_BYTES, Secret};
use aws_lc_rs::{
    agreement::{ECDH_P256, PrivateKey},
    encoding::{AsDer, Pkcs8V1Der},
};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth},
    IsCa, KeyIdMethod, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, date_time_ymd,
};
use rustls::pki_types::ServerName;
use time::{Duration, OffsetDateTime};

/// A certificate begins this much before its issue, for hosts whose clocks are behind.
pub(super) const BACKDATING: Duration = Duration::DAY;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    Client,
    Peer,
}

impl Port {
    fn name(self) -> &'static str {
        match self {
            Port::Client => "client",
            Port::Peer => "peer",
        }
    }

    /// The common name of the port's CA, up to the fingerprint.
    fn authority_prefix(self) -> String {
        format!("Quorate {} CA ", self.name())
    }
}

/// Returns the port and the secret's fingerprint, if `common_name` has the form of a derived CA's.
pub fn fingerprint_in(common_name: &str) -> Option<(Port, &str)> {
    let is_fingerprint =
        |text: &&str| text.len() == 2 * FINGERPRINT_BYTES && text.bytes().all(|it| it.is_ascii_hexdigit());
    [Port::Client, Port::Peer].into_iter().find_map(|port| {
        Some((port, common_name.strip_prefix(&port.authority_prefix()).filter(is_fingerprint)?))
    })
}

/// # Errors
/// A certificate cannot list `host`.
pub fn check_host(host: &str) -> Result<(), String> {
    match ServerName::try_from(host.trim_prefix("*.")) {
        Ok(_) => Ok(()),
        Err(_) => {
            Err(format!("{host:?} is neither a DNS name nor an IP address; leave out any scheme and port"))
        }
    }
}

#[derive(Clone, Debug)]
pub enum Usage {
    /// A client cannot pose as a server. Its common name is `user`.
    Client { user: Option<String> },
    /// A member both accepts and opens connections. It has no common name, which could be taken for a user's. Loopback
    /// is added to `hosts`.
    Member { hosts: Vec<String> },
}

#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    pub usage: &'a Usage,
    pub unix_seconds: i64,
    pub days: u16,
}

/// A certificate with a fresh key.
pub struct Issued {
    /// In DER.
    pub certificate: Vec<u8>,
    /// In PKCS #8.
    pub key: Vec<u8>,
    pub last_day: time::Date,
}

pub struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub(super) fn derive(secret: &Secret, port: Port) -> Result<Authority, String> {
        // About one derived number in 2^32 is not a valid P-256 key, hence the attempts. The ECDH type is used because
        // only it accepts a private key without its public half.
        let candidate = |attempt: u8| {
            PrivateKey::from_private_key(&ECDH_P256, &secret.derive(&format!("{} ca {attempt}", port.name())))
                .ok()
        };
        let der: Option<Pkcs8V1Der> = (0..u8::MAX).find_map(candidate).and_then(|key| key.as_der().ok());
        let key = KeyPair::try_from(der.ok_or("cannot derive a key")?.as_ref()).map_err(refused)?;

        let mut params = CertificateParams::default();
        params.distinguished_name = name(Some(&(port.authority_prefix() + &secret.fingerprint())));
        params.not_before = date_time_ymd(2000, 1, 1);
        params.not_after = date_time_ymd(9999, 1, 1);
        // Without intermediates, a verified leaf's issuer names its secret.
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        params.key_identifier_method = KeyIdMethod::Sha256;
        CertifiedIssuer::self_signed(params, key).map(Authority).map_err(refused)
    }

    /// The CA's certificate in DER. Only its signature differs between hosts.
    pub fn certificate(&self) -> &[u8] {
        self.0.der()
    }

    /// # Errors
    /// A host is not ASCII, or the dates are out of range.
    pub fn issue(&self, request: Request<'_>) -> Result<Issued, String> {
        let mut hosts = Vec::new();
        let (user, usages) = match request.usage {
            Usage::Client { user } => (user.as_deref(), vec![ClientAuth]),
            Usage::Member { hosts: own } => {
                hosts.extend(own.iter().map(|host| host.trim_end_matches('.').to_owned()));
                hosts.extend(["localhost", "127.0.0.1", "::1"].map(str::to_owned));
                (None, vec![ServerAuth, ClientAuth])
            }
        };
        hosts.sort();
        hosts.dedup();

        let now = OffsetDateTime::from_unix_timestamp(request.unix_seconds).map_err(refused)?;
        let mut params = CertificateParams::new(hosts).map_err(refused)?;
        params.distinguished_name = name(user);
        params.not_before = now.saturating_sub(BACKDATING);
        params.not_after = now.saturating_add(Duration::days(request.days.into()));
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = usages;
        params.use_authority_key_identifier_extension = true;

        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(refused)?;
        let certificate = params.signed_by(&key, &self.0).map_err(refused)?.der().to_vec();
        Ok(Issued { certificate, key: key.serialize_der(), last_day: params.not_after.date() })
    }
}

fn name(common_name: Option<&str>) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::OrganizationName, "Quorate");
    if let Some(common_name) = common_name {
        name.push(DnType::CommonName, common_name);
    }
    name
}

fn refused(error: impl std::fmt::Display) -> String {
    format!("cannot issue a certificate: {error}")
}
