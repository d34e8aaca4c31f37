//! Parses a certificate into the fields that verification needs.

use super::{
    der::{INTEGER, Reader, constructed, primitive},
    extensions::Extensions,
    name::DistinguishedName,
    signature::{Algorithm, PublicKey},
    timestamp::Timestamp,
};

#[derive(Debug)]
pub(crate) struct Certificate {
    /// The encoded `TBSCertificate`, which the signature covers.
    pub signed: Vec<u8>,
    pub algorithm: Algorithm,
    pub signature: Vec<u8>,
    /// 1, 2 or 3.
    pub version: i64,
    /// Big-endian, without leading zeros.
    pub serial: Vec<u8>,
    pub issuer: DistinguishedName,
    pub subject: DistinguishedName,
    pub not_before: Timestamp,
    pub not_after: Timestamp,
    pub key: PublicKey,
    pub extensions: Extensions,
}

impl PartialEq for Certificate {
    fn eq(&self, other: &Certificate) -> bool {
        self.signature == other.signature && self.signed == other.signed
    }
}

impl Certificate {
    pub(crate) fn parse(der: &[u8]) -> Result<Certificate, String> {
        let mut input = Reader(der);
        let mut outer = input.sequence().ok_or("x509: malformed certificate")?;
        let (signed, mut fields) = outer.encoded_sequence().ok_or("x509: malformed tbs certificate")?;

        let version = read_version(&mut fields)?;
        let serial = fields.integer(INTEGER).ok_or("x509: malformed serial number")?;
        if serial.is_negative() {
            return Err("x509: negative serial number".into());
        }

        let algorithm = Algorithm::read_both(&mut fields, &mut outer)?;
        let issuer = DistinguishedName::read(&mut fields)?;
        let mut validity = fields.sequence().ok_or("x509: malformed validity")?;
        // The initializers consume the input, so their order must be that of the encoding.
        let certificate = Certificate {
            signed: signed.to_vec(),
            version,
            serial: serial.magnitude(),
            algorithm,
            issuer,
            not_before: Timestamp::read(&mut validity)?,
            not_after: Timestamp::read(&mut validity)?,
            subject: DistinguishedName::read(&mut fields)?,
            key: PublicKey::read(&mut fields)?,
            extensions: read_extensions(fields, version)?,
            signature: outer.aligned_bits().ok_or("x509: malformed signature")?.to_vec(),
        };

        if input.is_empty() { Ok(certificate) } else { Err("x509: trailing data".into()) }
    }
}

fn read_version(fields: &mut Reader) -> Result<i64, &'static str> {
    const MALFORMED: &str = "x509: malformed version";

    if !fields.next_is(constructed(0)) {
        return Ok(1);
    }

    let mut field = fields.read(constructed(0)).ok_or(MALFORMED)?;
    let encoded = field.i64(INTEGER).ok_or(MALFORMED)?;
    if !field.is_empty() {
        return Err(MALFORMED);
    }

    match encoded {
        0..=2 => Ok(encoded + 1),
        3.. => Err("x509: invalid version"),
        _ => Err(MALFORMED),
    }
}

/// Reads the extensions at the end of a certificate's fields. They are ignored if the version is below 3.
fn read_extensions(mut fields: Reader, version: i64) -> Result<Extensions, String> {
    if version > 1 {
        fields.optional(primitive(1)).ok_or("x509: malformed issuerUniqueID")?;
        fields.optional(primitive(2)).ok_or("x509: malformed subjectUniqueID")?;
    }

    if version < 3 || !fields.next_is(constructed(3)) {
        return Ok(Extensions::default());
    }
    let list = fields.read(constructed(3)).and_then(|mut field| field.sequence());
    Extensions::parse(list.ok_or("x509: malformed extensions")?)
}
