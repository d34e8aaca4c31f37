//! Translates rustls errors into the messages of Go's `crypto/tls`, which operators search for.

use crate::x509::ChainError;
use rustls::{AlertDescription, CertificateError, Error, InvalidMessage, OtherError, PeerIncompatible};
use std::{fmt::Display, io, net::Ipv4Addr};

pub fn error_text(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(error) => certificate(error),
        Error::AlertReceived(alert) => format!("remote error: tls: {}", alert_text(*alert)),
        Error::NoCertificatesPresented => "tls: client didn't provide a certificate".into(),
        Error::InvalidMessage(
            InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion,
        ) => "tls: first record does not look like a TLS handshake".into(),
        Error::PeerIncompatible(reason) => incompatible(reason),
        Error::NoApplicationProtocol => "tls: client requested unsupported application protocols".into(),
        Error::General(text) => text.clone(),
        Error::Other(OtherError(error)) => error.to_string(),
        other => format!("tls: {other}"),
    }
}

/// Replaces the text of an I/O error that wraps a TLS error by its [`error_text`].
pub fn with_go_error_text(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(inner) => io::Error::new(error.kind(), error_text(inner)),
        None => error,
    }
}

/// Builds an error that makes rustls send the alert "bad certificate". [`error_text`] formats the error as `text`.
///
/// rustls derives the alert from the `CertificateError` variant. Among the variants for this alert, only
/// `NotValidForNameContext` can hold a text, so it is used whatever the real cause is.
pub(crate) fn bad_certificate(text: String) -> Error {
    CertificateError::NotValidForNameContext { expected: Ipv4Addr::UNSPECIFIED.into(), presented: vec![text] }
        .into()
}

pub(crate) fn unverified(cause: &dyn Display) -> String {
    format!("tls: failed to verify certificate: {cause}")
}

fn certificate(error: &CertificateError) -> String {
    match *error {
        CertificateError::NotValidForNameContext { ref presented, .. } => presented.concat(),
        CertificateError::UnknownIssuer => unverified(&ChainError::UnknownAuthority),
        CertificateError::ExpiredContext { time, not_after } => {
            unverified(&ChainError::Expired { now: time.into(), not_after: not_after.into() })
        }
        CertificateError::NotValidYetContext { time, not_before } => {
            unverified(&ChainError::NotYetValid { now: time.into(), not_before: not_before.into() })
        }
        CertificateError::BadSignature => "tls: invalid signature by the certificate's key".into(),
        _ => unverified(error),
    }
}

fn incompatible(reason: &PeerIncompatible) -> String {
    match reason {
        PeerIncompatible::NoCipherSuitesInCommon => {
            "tls: no cipher suite supported by both client and server".into()
        }
        PeerIncompatible::Tls12NotOffered
        | PeerIncompatible::Tls12NotOfferedOrEnabled
        | PeerIncompatible::SupportedVersionsExtensionRequired => {
            "tls: client offered only unsupported versions".into()
        }
        PeerIncompatible::ServerDoesNotSupportTls12Or13
        | PeerIncompatible::ServerTlsVersionIsDisabledByOurConfig => {
            "tls: server selected unsupported protocol version".into()
        }
        other => format!("tls: {other:?}"),
    }
}

fn alert_text(alert: AlertDescription) -> String {
    let text = match alert {
        AlertDescription::UnexpectedMessage => "unexpected message",
        AlertDescription::BadRecordMac => "bad record MAC",
        AlertDescription::HandshakeFailure => "handshake failure",
        AlertDescription::BadCertificate => "bad certificate",
        AlertDescription::UnsupportedCertificate => "unsupported certificate",
        AlertDescription::CertificateRevoked => "revoked certificate",
        AlertDescription::CertificateExpired => "expired certificate",
        AlertDescription::CertificateUnknown => "unknown certificate",
        AlertDescription::IllegalParameter => "illegal parameter",
        AlertDescription::UnknownCA => "unknown certificate authority",
        AlertDescription::AccessDenied => "access denied",
        AlertDescription::DecodeError => "error decoding message",
        AlertDescription::DecryptError => "error decrypting message",
        AlertDescription::ProtocolVersion => "protocol version not supported",
        AlertDescription::InsufficientSecurity => "insufficient security level",
        AlertDescription::InternalError => "internal error",
        AlertDescription::UserCanceled => "user canceled",
        AlertDescription::UnrecognisedName => "unrecognized name",
        AlertDescription::CertificateRequired => "certificate required",
        AlertDescription::NoApplicationProtocol => "no application protocol",
        other => return format!("alert({})", u8::from(other)),
    };
    text.to_owned()
}
