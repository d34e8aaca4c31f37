//! The names in a certificate: the distinguished names of subject and issuer, and the subject's alternative names.

use super::der::{Reader, SET, primitive};
use notation::{UrlParts, quote};
use std::net::IpAddr;

// The DER tag of an email address in a `GeneralName`. Go understands only this kind of name and the three below.
pub(super) const EMAIL: u8 = primitive(1);
pub(super) const DNS: u8 = primitive(2);
pub(super) const URI: u8 = primitive(6);
pub(super) const IP: u8 = primitive(7);

const UTF8_STRING: u8 = 12;
const NUMERIC_STRING: u8 = 18;
const PRINTABLE_STRING: u8 = 19;
const T61_STRING: u8 = 20;
const IA5_STRING: u8 = 22;
const BMP_STRING: u8 = 30;

const COMMON_NAME: &[i32] = &[2, 5, 4, 3];
const ORGANIZATION: &[i32] = &[2, 5, 4, 10];

#[derive(Debug, Default)]
pub(crate) struct DistinguishedName {
    pub der: Vec<u8>,
    /// The common name, or the last one if there are several; empty if there is none.
    pub common_name: String,
    /// The organization, or the first one if there are several.
    pub organization: Option<String>,
}

impl DistinguishedName {
    pub(super) fn read(input: &mut Reader) -> Result<DistinguishedName, String> {
        let (der, sets) = input.encoded_sequence().ok_or("x509: malformed issuer")?;
        let attributes = sets.list(|sets| {
            sets.read(SET)?.list(|set| {
                let mut attribute = set.sequence()?;
                Some((attribute.oid()?, attribute.any()?))
            })
        });

        let mut name = DistinguishedName { der: der.to_vec(), ..DistinguishedName::default() };
        for (id, (tag, bytes)) in attributes.ok_or("x509: invalid RDNSequence")?.into_iter().flatten() {
            let text = decode(tag, bytes)
                .map_err(|cause| format!("x509: invalid RDNSequence: invalid attribute value: {cause}"))?;
            if id == COMMON_NAME {
                name.common_name = text;
            } else if id == ORGANIZATION {
                name.organization.get_or_insert(text);
            }
        }
        Ok(name)
    }
}

fn decode(tag: u8, bytes: &[u8]) -> Result<String, String> {
    let only = |allowed: fn(&u8) -> bool| if bytes.iter().all(allowed) { ascii(bytes) } else { None };
    let (kind, text) = match tag {
        // Go reads T.61 as Latin-1, which is what issuers put there.
        T61_STRING => return Ok(bytes.iter().copied().map(char::from).collect()),
        UTF8_STRING => ("UTF-8 string", String::from_utf8(bytes.to_vec()).ok()),
        NUMERIC_STRING => ("NumericString", only(|byte| byte.is_ascii_digit() || *byte == b' ')),
        PRINTABLE_STRING => {
            ("PrintableString", only(|byte| byte.is_ascii_alphanumeric() || b" &'()*+,-./:=?".contains(byte)))
        }
        IA5_STRING => ("IA5String", ascii(bytes)),
        BMP_STRING => ("BMPString", ucs2(bytes)),
        _ => return Err(format!("unsupported string type: {tag}")),
    };
    text.ok_or_else(|| format!("invalid {kind}"))
}

/// Decodes a `BMPString`, which is big-endian UCS-2. Drops a terminating NUL; refuses surrogates and noncharacters.
fn ucs2(bytes: &[u8]) -> Option<String> {
    let character = |pair: &[u8]| match u16::from_be_bytes(pair.try_into().ok()?) {
        0xfdd0..=0xfdef | 0xfffe.. => None,
        unit => char::from_u32(unit.into()),
    };
    bytes.trim_suffix(&[0, 0]).chunks(2).map(character).collect()
}

pub(super) fn ascii(bytes: &[u8]) -> Option<String> {
    bytes.is_ascii().then(|| String::from_utf8_lossy(bytes).into_owned())
}

#[derive(Debug, Default)]
pub(crate) struct AlternativeNames {
    /// The encoded value of the extension; empty if the certificate lacks the extension.
    pub der: Vec<u8>,
    pub hosts: Vec<String>,
    /// The IP addresses as they are encoded: an IPv4-mapped IPv6 address is not converted to IPv4.
    pub addresses: Vec<IpAddr>,
    pub emails: Vec<String>,
    pub uris: Vec<UrlParts>,
}

impl AlternativeNames {
    pub(super) fn parse(mut value: Reader) -> Result<AlternativeNames, String> {
        let mut names = AlternativeNames { der: value.0.to_vec(), ..AlternativeNames::default() };
        let list = value.sequence().ok_or("x509: invalid subject alternative names")?;

        for (tag, bytes) in list.list(Reader::any).ok_or("x509: invalid subject alternative name")? {
            let text = |kind| ascii(bytes).ok_or_else(|| format!("x509: SAN {kind} is malformed"));
            let wrong_length = || format!("x509: cannot parse IP address of length {}", bytes.len());
            match tag {
                EMAIL => names.emails.push(text("rfc822Name")?),
                DNS => names.hosts.push(text("dNSName")?),
                URI => names.uris.push(uri(&text("uniformResourceIdentifier")?)?),
                IP => names.addresses.push(address(bytes).ok_or_else(wrong_length)?),
                _ => {}
            }
        }
        Ok(names)
    }

    pub(super) fn count(&self) -> usize {
        self.hosts.len() + self.addresses.len() + self.emails.len() + self.uris.len()
    }
}

fn uri(text: &str) -> Result<UrlParts, String> {
    let cause = match UrlParts::parse(text) {
        Ok(uri) if is_domain(&uri.host) => return Ok(uri),
        Ok(_) => "invalid domain".to_owned(),
        Err(cause) => cause.to_string(),
    };
    Err(format!("x509: cannot parse URI {}: {cause}", quote(text)))
}

pub(super) fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// True if `text` is empty or consists of labels separated by dots. A label is one or more visible ASCII characters.
pub(super) fn is_domain(text: &str) -> bool {
    let is_label = |label: &str| !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_graphic());
    text.is_empty() || text.split('.').all(is_label)
}
