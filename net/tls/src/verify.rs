//! The verifiers that rustls calls during a handshake. They check the certificate chain by Go's rules, and allowed
//! names and revocations by etcd's rules. They also check the handshake signature, the other side's proof of holding
//! the leaf's private key. They never use the network.
//!
//! Under a secret, members and tools check no host names. Each member could issue any name, so the check would only refuse
//! forwarded ports and NAT.

use crate::{
    ExpiringClients, Settings, Subject, Validity, certificates,
    error_text::{bad_certificate, unverified},
    files::StrictFile,
    secret::{self, Identity},
    x509::{
        self, Certificate, ChainError, Period, Purpose, Timestamp, hostname,
        revocation::RevocationList,
        signature::{Algorithm, Curve, Hash, KeyKind, RSA_BITS_MAX},
    },
};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, PeerMisbehaved,
    SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::danger::{ClientCertVerified, ClientCertVerifier},
};
use std::{collections::BTreeSet, fmt, sync::Arc, time::Duration};

/// The accepted handshake signatures, in order of preference.
const SCHEMES: [(SignatureScheme, Algorithm); 10] = [
    (SignatureScheme::RSA_PSS_SHA256, Algorithm::RsaPss(Hash::Sha256)),
    (SignatureScheme::ECDSA_NISTP256_SHA256, Algorithm::Ecdsa(Hash::Sha256)),
    (SignatureScheme::ED25519, Algorithm::Ed25519),
    (SignatureScheme::RSA_PSS_SHA384, Algorithm::RsaPss(Hash::Sha384)),
    (SignatureScheme::RSA_PSS_SHA512, Algorithm::RsaPss(Hash::Sha512)),
    (SignatureScheme::RSA_PKCS1_SHA256, Algorithm::RsaPkcs1(Hash::Sha256)),
    (SignatureScheme::RSA_PKCS1_SHA384, Algorithm::RsaPkcs1(Hash::Sha384)),
    (SignatureScheme::RSA_PKCS1_SHA512, Algorithm::RsaPkcs1(Hash::Sha512)),
    (SignatureScheme::ECDSA_NISTP384_SHA384, Algorithm::Ecdsa(Hash::Sha384)),
    (SignatureScheme::ECDSA_NISTP521_SHA512, Algorithm::Ecdsa(Hash::Sha512)),
];

/// The error for a client or a peer that is refused because a certificate of its chain is revoked, or because the revocation list
/// cannot be read.
#[derive(Debug)]
pub struct Refused {
    pub subject: Subject,
    reason: String,
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}

impl std::error::Error for Refused {}

impl Refused {
    /// Extracts the refusal from a handshake error. Returns `None` if the handshake failed for another reason.
    pub fn of(error: &Error) -> Option<&Refused> {
        let Error::Other(OtherError(error)) = error else { return None };
        error.downcast_ref()
    }
}

/// The side that sent a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sender {
    Client,
    Server,
}

impl Sender {
    fn parse(self, der: &[u8]) -> Result<Certificate, Error> {
        let (sender, what) = match self {
            Sender::Client => ("client", "client certificate"),
            Sender::Server => ("server", "certificate from server"),
        };

        let certificate = Certificate::parse(der)
            .map_err(|cause| bad_certificate(format!("tls: failed to parse {what}: {cause}")))?;
        match certificate.key.kind {
            KeyKind::Rsa { bits } if bits > RSA_BITS_MAX => Err(bad_certificate(format!(
                "tls: {sender} sent certificate containing RSA key larger than {RSA_BITS_MAX} bits"
            ))),
            _ => Ok(certificate),
        }
    }

    /// Returns the leaf, and the other certificates without duplicates.
    fn parse_chain(
        self,
        leaf: &[u8],
        others: &[CertificateDer],
    ) -> Result<(Certificate, Vec<Certificate>), Error> {
        let leaf = self.parse(leaf)?;
        leaf.key.kind.check_supported().map_err(|cause| bad_certificate(unverified(&cause)))?;

        let mut seen = BTreeSet::<&[u8]>::new();
        let others = others.iter().filter(|der| seen.insert(der)).map(|der| self.parse(der));
        Ok((leaf, others.collect::<Result<_, _>>()?))
    }

    fn verify_handshake(
        self,
        is_allowed: fn(KeyKind, Algorithm) -> bool,
        message: &[u8],
        leaf: &[u8],
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = self.parse(leaf)?.key;
        let (_, algorithm) = SCHEMES
            .into_iter()
            .find(|(scheme, algorithm)| *scheme == signed.scheme && is_allowed(key.kind, *algorithm))
            .ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
        key.verify(algorithm, message, signed.signature()).map_err(|_| CertificateError::BadSignature)?;
        Ok(HandshakeSignatureValid::assertion())
    }
}

/// True if TLS 1.3 allows this handshake signature. It forbids PKCS #1 signatures, and allows only one hash for each
/// curve (RFC 8446, section 4.2.3).
fn is_allowed_in_tls13(key: KeyKind, algorithm: Algorithm) -> bool {
    matches!(
        (key, algorithm),
        (_, Algorithm::RsaPss(_) | Algorithm::Ed25519)
            | (KeyKind::Ecdsa(Curve::P256), Algorithm::Ecdsa(Hash::Sha256))
            | (KeyKind::Ecdsa(Curve::P384), Algorithm::Ecdsa(Hash::Sha384))
            | (KeyKind::Ecdsa(Curve::P521), Algorithm::Ecdsa(Hash::Sha512))
    )
}

/// The trusted roots and the allowed names. A leaf must have one of `common_names` or be valid for one of `hosts`. If
/// both lists are empty, every name is allowed.
#[derive(Debug)]
pub(crate) struct Trust {
    /// Set if the roots come from a secret.
    identity: Option<Arc<Identity>>,
    roots: Vec<Certificate>,
    requires_host: bool,
    common_names: Vec<String>,
    hosts: Vec<String>,
}

impl Trust {
    pub(crate) fn load(settings: &Settings) -> Result<Trust, String> {
        let identity = settings.identity.clone().filter(|_| settings.ca_file.is_none());
        let mut roots = match &identity {
            Some(identity) => identity.roots()?,
            None => certificates::authorities(settings.ca_file.as_deref())?,
        };
        if settings.keeps_system_roots && settings.ca_file.is_some() {
            roots.extend(certificates::authorities(None)?);
        }

        Ok(Trust {
            identity,
            roots,
            requires_host: settings.requires_host,
            common_names: settings.allowed_names.clone(),
            hosts: settings.allowed_hosts.clone(),
        })
    }

    fn check(
        &self,
        leaf: &Certificate,
        others: &[Certificate],
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<(), Error> {
        x509::verify(leaf, others, &self.roots, purpose, Period::at(now.into())).map_err(|error| {
            match (&self.identity, purpose) {
                (Some(identity), _) if matches!(error, ChainError::UnknownAuthority) => {
                    bad_certificate(format!("tls: {}", identity.explain_unknown(leaf)))
                }
                (_, Purpose::Client) => with_alert_for_client(&error, now),
                (_, Purpose::Server { .. } | Purpose::AnyServer) => bad_certificate(unverified(&error)),
            }
        })?;
        self.check_name(leaf).map_err(bad_certificate)
    }

    /// Verifies a chain outside a handshake. A server may have any name unless `host` is given.
    pub(crate) fn check_chain(
        &self,
        chain: &[CertificateDer],
        sender: Sender,
        host: Option<&str>,
        period: Period,
    ) -> Result<(), String> {
        let (leaf, others) = chain.split_first().ok_or("no certificate")?;
        let (leaf, others) = sender.parse_chain(leaf, others).map_err(|error| crate::error_text(&error))?;
        x509::verify(&leaf, &others, &self.roots, self.purpose(sender, host), period)
            .map_err(|error| error.to_string())?;
        self.check_name(&leaf)
    }

    pub(crate) fn has_roots_of(&self, other: &Trust) -> bool {
        self.roots == other.roots
    }

    fn purpose<'a>(&self, sender: Sender, host: Option<&'a str>) -> Purpose<'a> {
        match (sender, host) {
            (Sender::Client, _) => Purpose::Client,
            // Only the cluster's members have server certificates from its secret, and each could issue any name.
            (Sender::Server, Some(host)) if self.identity.is_none() => Purpose::Server { host },
            (Sender::Server, _) => Purpose::AnyServer,
        }
    }

    fn check_name(&self, leaf: &Certificate) -> Result<(), String> {
        if self.requires_host && !Subject::new(leaf).has_host() {
            return Err(format!(
                "the certificate of {} has no DNS name or IP address, so it is taken for an application's; if it is a \
                 member's, add its address, or list all members in --peer-cert-allowed-cn",
                notation::quote(&leaf.subject.common_name)
            ));
        }

        let allows_any_name = self.common_names.is_empty() && self.hosts.is_empty();
        let allowed = allows_any_name
            || self.common_names.contains(&leaf.subject.common_name)
            || self.hosts.iter().any(|host| hostname::verify(leaf, host).is_ok());
        if allowed { Ok(()) } else { Err("client certificate authentication failed".into()) }
    }
}

/// A revocation list, if one is configured. While it cannot be read, every handshake is refused.
type Revoked = Option<Arc<StrictFile<RevocationList>>>;

fn check_revocation(revoked: &Revoked, leaf: &Certificate, others: &[Certificate]) -> Result<(), Error> {
    let Some(file) = revoked else { return Ok(()) };
    file.current(certificates::revoked)
        .and_then(|list| list.check(std::iter::once(leaf).chain(others)))
        .map_err(|reason| OtherError(Arc::new(Refused { subject: Subject::new(leaf), reason })).into())
}

/// Converts an error in a client's chain into a rustls error, which determines the alert sent to the client. As in Go,
/// an unknown authority and invalid dates have their own alerts. All other errors give "bad certificate".
fn with_alert_for_client(error: &ChainError, time: UnixTime) -> Error {
    let unix = |seconds: i64| UnixTime::since_unix_epoch(Duration::from_secs(seconds.unsigned_abs()));
    match *error {
        ChainError::UnknownAuthority => CertificateError::UnknownIssuer.into(),
        ChainError::Expired { not_after: Timestamp(seconds @ 0..), .. } => {
            CertificateError::ExpiredContext { time, not_after: unix(seconds) }.into()
        }
        ChainError::NotYetValid { not_before: Timestamp(seconds), .. } => {
            CertificateError::NotValidYetContext { time, not_before: unix(seconds) }.into()
        }
        _ => bad_certificate(unverified(error)),
    }
}

/// Verifies the clients and members that connect to us.
#[derive(Debug)]
pub(crate) struct ClientVerifier {
    trust: Arc<Trust>,
    /// The subjects of the CA file's certificates, which are sent to a client so that it can select its certificate.
    /// Empty for the system's roots. Also empty for a secret: Go's client would hide a certificate of another
    /// secret, and the log could not name that cause.
    hints: Vec<DistinguishedName>,
    revoked: Revoked,
    expiring: Option<ExpiringClients>,
}

impl ClientVerifier {
    pub(crate) fn new(settings: &Settings, trust: Arc<Trust>, revoked: Revoked) -> ClientVerifier {
        let announced = if settings.ca_file.is_some() { &trust.roots[..] } else { &[] };
        let hints = announced.iter().map(|root| root.subject.der.clone().into()).collect();
        ClientVerifier { trust, hints, revoked, expiring: settings.expiring_clients.clone() }
    }

    fn check(&self, leaf: &Certificate, others: &[Certificate], now: UnixTime) -> Result<(), Error> {
        self.trust.check(leaf, others, Purpose::Client, now)?;
        check_revocation(&self.revoked, leaf, others)
    }

    /// Notes a certificate that is accepted, or would have been in its last second.
    fn note_dates(&self, leaf: &Certificate, others: &[Certificate], is_accepted: bool, now: UnixTime) {
        let Some(expiring) = &self.expiring else { return };
        let validity = Validity::of(leaf);
        let is_of_secret = self.trust.identity.is_some();
        // A tool that holds the secret connects as `root` too. That must not look like a renewal of root's certificate.
        if is_of_secret && secret::is_of_tool(validity) {
            return;
        }

        let end = UnixTime::since_unix_epoch(Duration::from_secs(validity.end.max(0).unsigned_abs()));
        let has_only_expired = || end < now && self.check(leaf, others, end).is_ok();
        if is_accepted || has_only_expired() {
            expiring.note(&leaf.subject.common_name, validity, is_of_secret, Timestamp::from(now).0);
        }
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        !self.trust.identity.as_deref().is_some_and(Identity::admits_anonymous)
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer,
        others: &[CertificateDer],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let (leaf, others) = Sender::Client.parse_chain(leaf, others)?;
        let checked = self.check(&leaf, &others, now);
        self.note_dates(&leaf, &others, checked.is_ok(), now);
        checked.map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Sender::Client.verify_handshake(|_, _| true, message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Sender::Client.verify_handshake(is_allowed_in_tls13, message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        SCHEMES.map(|(scheme, _)| scheme).into()
    }
}

/// Verifies the servers that we connect to. Unlike in etcd, the revocation list applies to them: members exchange all their
/// data over the connections of either direction.
#[derive(Debug)]
pub(crate) struct ServerVerifier {
    /// `None` if every well-formed certificate is accepted.
    pub trust: Option<Arc<Trust>>,
    pub revoked: Revoked,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer,
        others: &[CertificateDer],
        name: &ServerName,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let (leaf, others) = Sender::Server.parse_chain(leaf, others)?;
        if let Some(trust) = &self.trust {
            trust.check(&leaf, &others, trust.purpose(Sender::Server, Some(&name.to_str())), now)?;
            check_revocation(&self.revoked, &leaf, &others)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Sender::Server.verify_handshake(|_, _| true, message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Sender::Server.verify_handshake(is_allowed_in_tls13, message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        SCHEMES.map(|(scheme, _)| scheme).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, KeyPair, date_time_ymd};
    use rustls::AlertDescription;

    /// The start and end of the test certificate's validity in Unix seconds: 2020-01-01 and 2021-01-01.
    const VALID: [u64; 2] = [1_577_836_800, 1_609_459_200];

    /// A verifier, and the self-signed certificate that it trusts.
    fn trusted() -> (ClientVerifier, CertificateDer<'static>) {
        let mut params = CertificateParams::new(["a".to_owned()]).unwrap();
        params.not_before = date_time_ymd(2020, 1, 1);
        params.not_after = date_time_ymd(2021, 1, 1);
        let leaf = params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone();
        let trust = Trust {
            identity: None,
            roots: vec![Certificate::parse(&leaf).unwrap()],
            requires_host: false,
            common_names: vec![],
            hosts: vec![],
        };
        let expiring = Some(ExpiringClients::default());
        (ClientVerifier { trust: trust.into(), hints: vec![], revoked: None, expiring }, leaf)
    }

    fn refusal(verifier: &ClientVerifier, leaf: &[u8], seconds: u64) -> Option<Error> {
        verifier
            .verify_client_cert(&leaf.into(), &[], UnixTime::since_unix_epoch(Duration::from_secs(seconds)))
            .err()
    }

    fn alert(error: Error) -> AlertDescription {
        let Error::InvalidCertificate(cause) = error else { panic!("{error}") };
        cause.into()
    }

    #[test]
    fn validity_includes_both_ends() {
        let (verifier, leaf) = trusted();
        let alerts = [VALID[0] - 1, VALID[0], VALID[1], VALID[1] + 1]
            .map(|now| refusal(&verifier, &leaf, now).map(alert));
        let expired = Some(AlertDescription::CertificateExpired);
        assert_eq!(alerts, [expired, None, None, expired]);
    }

    #[test]
    fn only_a_trusted_certificate_is_noted_as_expired() {
        let (verifier, leaf) = trusted();
        let (_, forged) = trusted();
        for (leaf, noted) in [(forged, 0), (leaf, 1)] {
            assert!(refusal(&verifier, &leaf, VALID[1] + 1).is_some());
            assert_eq!(verifier.expiring.as_ref().unwrap().list(VALID[1] as i64 + 2).len(), noted);
        }
    }

    #[test]
    fn clients_receive_gos_alerts() {
        let (mut verifier, leaf) = trusted();
        Arc::get_mut(&mut verifier.trust).unwrap().common_names.push("b".into());
        assert_eq!(refusal(&verifier, &leaf, VALID[0]).map(alert), Some(AlertDescription::BadCertificate));
        Arc::get_mut(&mut verifier.trust).unwrap().roots.clear();
        assert_eq!(refusal(&verifier, &leaf, VALID[0]).map(alert), Some(AlertDescription::UnknownCA));
    }

    #[test]
    fn a_missing_revocation_list_refuses_every_client() {
        let (mut verifier, leaf) = trusted();
        verifier.revoked = Some(StrictFile::new("missing.crl".into()).into());
        let error = refusal(&verifier, &leaf, VALID[0]).unwrap();
        assert_eq!(crate::error_text(&error), "open missing.crl: no such file or directory");
        assert_eq!(Refused::of(&error).unwrap().subject.hosts, ["a"]);
    }

    #[test]
    fn every_flipped_bit_is_refused() {
        let (verifier, leaf) = trusted();
        for bit in 0..leaf.len() * 8 {
            let mut changed = leaf.to_vec();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert!(refusal(&verifier, &changed, VALID[0]).is_some(), "bit {bit}");
        }
    }
}
