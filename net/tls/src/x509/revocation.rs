//! Reads the serial numbers of a certificate revocation list.
//!
//! As in etcd, the list's issuer, dates and signature are not verified: the operator vouches for the file.

use super::{
    certificate::Certificate,
    der::{INTEGER, Reader, SEQUENCE, constructed},
    extensions::Extension,
    name::DistinguishedName,
    signature::Algorithm,
    timestamp::Timestamp,
};
use std::collections::BTreeSet;

const MALFORMED: &str = "x509: malformed crl";

/// Serial numbers, big-endian, without sign and leading zeros.
pub(crate) type Serials = BTreeSet<Vec<u8>>;

#[derive(Debug, Default)]
pub(crate) struct RevocationList {
    pub serials: Serials,
    /// The date by which the issuer has promised a newer list.
    pub next_update: Option<Timestamp>,
}

impl RevocationList {
    /// Fails if any of the certificates is revoked. As in etcd, only serial numbers are compared, not issuers.
    pub(crate) fn check<'a>(&self, sent: impl IntoIterator<Item = &'a Certificate>) -> Result<(), String> {
        match sent.into_iter().find(|sent| self.serials.contains(&sent.serial)) {
            Some(sent) => Err(format!("transport: certificate serial {} revoked", hex::encode(&sent.serial))),
            None => Ok(()),
        }
    }

    /// Like [`RevocationList::check`], for certificates in DER.
    pub(crate) fn check_chain(&self, chain: &[impl AsRef<[u8]>]) -> Result<(), String> {
        self.check(&chain.iter().flat_map(|der| Certificate::parse(der.as_ref())).collect::<Vec<_>>())
    }
}

pub(crate) fn parse(der: &[u8]) -> Result<RevocationList, String> {
    let mut outer = Reader(der).sequence().ok_or(MALFORMED)?;
    let mut fields = outer.sequence().ok_or("x509: malformed tbs crl")?;
    match fields.i64(INTEGER) {
        // The value 1 encodes version 2.
        Some(1) => {}
        Some(other) => return Err(format!("x509: unsupported crl version: {other}")),
        None => return Err("x509: unsupported crl version".into()),
    }

    // The signature, the issuer and the date of issue only have to be well formed.
    Algorithm::read_both(&mut fields, &mut outer)?;
    outer.bits().ok_or("x509: malformed signature")?;
    DistinguishedName::read(&mut fields)?;
    Timestamp::read(&mut fields)?;
    let next_update = if Timestamp::is_next(&fields) { Some(Timestamp::read(&mut fields)?) } else { None };

    let mut serials = Serials::new();
    let entries = fields.optional(SEQUENCE).and_then(|list| list.list(Reader::sequence));
    for mut entry in entries.ok_or(MALFORMED)? {
        serials.insert(entry.integer(INTEGER).ok_or("x509: malformed serial number")?.magnitude());
        Timestamp::read(&mut entry)?;
        skip_extensions(entry)?;
    }

    skip_extensions(fields.optional(constructed(0)).ok_or(MALFORMED)?)?;
    Ok(RevocationList { serials, next_update })
}

fn skip_extensions(mut input: Reader) -> Result<(), &'static str> {
    let mut list = input.optional(SEQUENCE).ok_or("x509: malformed extensions")?;
    while !list.is_empty() {
        Extension::read(&mut list)?;
    }
    Ok(())
}
