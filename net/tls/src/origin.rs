//! Checks a client certificate's alternative names against the remote address, as etcd does for peer connections.

use crate::{
    Subject,
    x509::{Certificate, hostname},
};
use rustls::pki_types::CertificateDer;
use std::net::IpAddr;

/// The result of matching a certificate against a remote address without using DNS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    Match,
    /// The certificate is malformed or lists only other addresses. The string is Go's error message.
    Mismatch(Subject, String),
    /// No address matches, but the certificate lists DNS names; check those with [`Subject::resolves_to`].
    NeedsLookup(Subject),
}

impl Origin {
    pub fn of(certificate: &CertificateDer, address: IpAddr) -> Origin {
        let certificate = match Certificate::parse(certificate) {
            Ok(certificate) => certificate,
            Err(error) => return Origin::Mismatch(Subject::default(), error),
        };

        let subject = Subject::new(&certificate);
        match hostname::verify(&certificate, &address.to_canonical().to_string()) {
            Ok(()) => Origin::Match,
            Err(_) if !subject.hosts.is_empty() => Origin::NeedsLookup(subject),
            Err(error) if !subject.addresses.is_empty() => Origin::Mismatch(subject, error),
            // A certificate that lists neither DNS names nor IP addresses is accepted from any address, unless the
            // handshake has refused it for `Settings::requires_host`.
            Err(_) => Origin::Match,
        }
    }
}
