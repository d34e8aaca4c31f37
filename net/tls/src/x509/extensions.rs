//! Parses the extensions of a certificate.
//!
//! A known extension must be well formed even if it is not critical, and even if verification does not use it.

use super::{
    constraints::NameConstraints,
    der::{INTEGER, OCTET_STRING, Reader, constructed, primitive},
    name::AlternativeNames,
    policies::Policies,
};
use std::collections::BTreeSet;

const SUBJECT_KEY_ID: &[i32] = &[2, 5, 29, 14];
const KEY_USAGE: &[i32] = &[2, 5, 29, 15];
const ALTERNATIVE_NAMES: &[i32] = &[2, 5, 29, 17];
const BASIC_CONSTRAINTS: &[i32] = &[2, 5, 29, 19];
const NAME_CONSTRAINTS: &[i32] = &[2, 5, 29, 30];
const DISTRIBUTION_POINTS: &[i32] = &[2, 5, 29, 31];
const POLICIES: &[i32] = &[2, 5, 29, 32];
const POLICY_MAPPINGS: &[i32] = &[2, 5, 29, 33];
const AUTHORITY_KEY_ID: &[i32] = &[2, 5, 29, 35];
const POLICY_CONSTRAINTS: &[i32] = &[2, 5, 29, 36];
const EXTENDED_KEY_USAGE: &[i32] = &[2, 5, 29, 37];
const INHIBIT_ANY_POLICY: &[i32] = &[2, 5, 29, 54];
const AUTHORITY_INFO_ACCESS: &[i32] = &[1, 3, 6, 1, 5, 5, 7, 1, 1];

/// The bit `keyCertSign` in the first byte of a key usage.
const CERT_SIGN: u8 = 0x04;

pub(super) struct Extension<'a> {
    id: Vec<i32>,
    critical: bool,
    value: Reader<'a>,
}

impl<'a> Extension<'a> {
    pub(super) fn read(list: &mut Reader<'a>) -> Result<Extension<'a>, &'static str> {
        let mut fields = list.sequence().ok_or("x509: malformed extension")?;
        Ok(Extension {
            id: fields.oid().ok_or("x509: malformed extension OID field")?,
            critical: fields.flag().ok_or("x509: malformed extension critical field")?,
            value: fields.read(OCTET_STRING).ok_or("x509: malformed extension value field")?,
        })
    }
}

#[derive(Debug, Default)]
pub(crate) struct Extensions {
    pub names: AlternativeNames,
    pub(super) is_ca: bool,
    /// The most intermediates that may stand between this certificate and a leaf.
    pub(super) path_length: Option<usize>,
    /// True if key usages are listed and `keyCertSign` is not among them.
    pub(super) forbids_signing: bool,
    pub(super) extended_usages: Vec<Vec<i32>>,
    pub(super) subject_key_id: Vec<u8>,
    pub authority_key_id: Vec<u8>,
    pub(super) constraints: Option<NameConstraints>,
    pub(super) policies: Policies,
    pub(super) has_unhandled_critical: bool,
}

impl Extensions {
    pub(super) fn parse(mut list: Reader) -> Result<Extensions, String> {
        let mut extensions = Extensions::default();
        let mut seen = BTreeSet::new();
        while !list.is_empty() {
            let extension = Extension::read(&mut list)?;
            if let Some(id) = seen.replace(extension.id.clone()) {
                let id = id.iter().map(i32::to_string).collect::<Vec<_>>().join(".");
                return Err(format!("x509: certificate contains duplicate extension with OID \"{id}\""));
            }

            let understood = extensions.add(&extension)?;
            extensions.has_unhandled_critical |= extension.critical && !understood;
        }
        Ok(extensions)
    }

    /// Parses an extension into `self`, and returns whether the extension is understood.
    fn add(&mut self, extension: &Extension) -> Result<bool, String> {
        let id = &extension.id[..];
        let value = extension.value;
        let (name, parsed) = match id {
            ALTERNATIVE_NAMES => {
                self.names = AlternativeNames::parse(value)?;
                return Ok(self.names.count() > 0);
            }
            NAME_CONSTRAINTS => {
                return Ok(self.constraints.insert(NameConstraints::parse(value)?).is_understood());
            }
            KEY_USAGE => ("key usage", self.read_key_usage(value)),
            BASIC_CONSTRAINTS => ("basic constraints", self.read_basic_constraints(value)),
            EXTENDED_KEY_USAGE => ("extended key usages", self.read_extended_usages(value)),
            SUBJECT_KEY_ID => ("subject key identifier", self.read_subject_key_id(value)),
            AUTHORITY_KEY_ID => ("authority key identifier", self.read_authority_key_id(value)),
            POLICIES => ("certificate policies", self.policies.read_asserted(value)),
            POLICY_MAPPINGS => ("policy mappings extension", self.policies.read_mappings(value)),
            POLICY_CONSTRAINTS => ("policy constraints extension", self.policies.read_constraints(value)),
            INHIBIT_ANY_POLICY => ("inhibit any policy extension", self.policies.read_inhibit_any(value)),
            DISTRIBUTION_POINTS => ("CRL distribution points", check_distribution_points(value)),
            AUTHORITY_INFO_ACCESS => ("authority info access", check_info_access(value)),
            _ => return Ok(false),
        };

        // RFC 5280 requires these three extensions to be non-critical.
        if extension.critical && matches!(id, SUBJECT_KEY_ID | AUTHORITY_KEY_ID | AUTHORITY_INFO_ACCESS) {
            return Err(format!("x509: {name} incorrectly marked critical"));
        }
        parsed.map(|()| true).ok_or_else(|| format!("x509: invalid {name}"))
    }

    fn read_key_usage(&mut self, mut value: Reader) -> Option<()> {
        let (bytes, _) = value.bits()?;
        let first = bytes.first().copied().unwrap_or(0);
        let second = bytes.get(1).copied().unwrap_or(0);

        // Only nine usage bits are defined: the first byte and the top bit of the second. If none of them is set,
        // signing is allowed.
        let lists_usages = first != 0 || second >= 0x80;
        self.forbids_signing = lists_usages && first & CERT_SIGN == 0;
        Some(())
    }

    fn read_basic_constraints(&mut self, mut value: Reader) -> Option<()> {
        let mut fields = value.sequence()?;
        self.is_ca = fields.flag()?;
        if fields.next_is(INTEGER) {
            self.path_length = Some(fields.i64(INTEGER)?.try_into().ok()?);
        }
        Some(())
    }

    fn read_extended_usages(&mut self, mut value: Reader) -> Option<()> {
        self.extended_usages = value.sequence()?.list(Reader::oid)?;
        Some(())
    }

    fn read_subject_key_id(&mut self, mut value: Reader) -> Option<()> {
        self.subject_key_id = value.read(OCTET_STRING)?.0.to_vec();
        Some(())
    }

    fn read_authority_key_id(&mut self, mut value: Reader) -> Option<()> {
        self.authority_key_id = value.sequence()?.optional(primitive(0))?.0.to_vec();
        Some(())
    }
}

/// Checks the syntax of the CRL distribution points. Each must have a full name or no name; a name relative to the
/// issuer is refused.
fn check_distribution_points(mut value: Reader) -> Option<()> {
    for mut point in value.sequence()?.list(Reader::sequence)? {
        if point.next_is(constructed(0)) {
            point.read(constructed(0))?.read(constructed(0))?.list(Reader::any)?;
        }
    }
    Some(())
}

fn check_info_access(mut value: Reader) -> Option<()> {
    for mut description in value.sequence()?.list(Reader::sequence)? {
        description.oid()?;
        description.optional(super::name::URI)?;
    }
    Some(())
}
