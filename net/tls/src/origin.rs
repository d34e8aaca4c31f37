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
    Right,
    /// The certificate is malformed or lists only other addresses. The string is Go's error message.
    Wrong(Subject, String),
    /// No address matches, but the certificate lists DNS names; check those with [`Subject::resolves_to`].
    Unknown(Subject),
}

impl Origin {
    pub fn of(certificate: &CertificateDer, address: IpAddr) -> Origin {
        let certificate = match Certificate::parse(certificate) {
            Ok(certificate) => certificate,
            Err(error) => return Origin::Wrong(Subject::default(), error),
        };
        let subject = Subject::new(&certificate);
        match hostname::verify(&certificate, &address.to_canonical().to_string()) {
            Ok(()) => Origin::Right,
            Err(_) if !subject.hosts.is_empty() => Origin::Unknown(subject),
            Err(error) if !subject.addresses.is_empty() => Origin::Wrong(subject, error),
            // A certificate without hosts and addresses may come from anywhere.
            Err(_) => Origin::Right,
        }
    }
}
