//! The facts of a server's certificates that can be read without trusting them.

use super::{Certificate, hostname};
use std::ops::RangeInclusive;

#[derive(Clone, Debug)]
pub struct Summary {
    /// The Unix times between which all certificates of the chain are valid.
    pub validity: RangeInclusive<i64>,
    /// The issuer of the chain's last certificate.
    pub issuer: Issuer,
    /// Go's error if the leaf is not valid for the host.
    pub host_error: Option<String>,
}

#[derive(Clone, Debug, Default)]
pub struct Issuer {
    pub common_name: String,
    /// Empty if the certificate does not name its issuer's key.
    pub key_id: Vec<u8>,
}

impl Issuer {
    /// True if the two are certainly not one CA. A CA that was made anew usually keeps its name.
    pub fn differs_from(&self, other: &Issuer) -> bool {
        let both_name_keys = !self.key_id.is_empty() && !other.key_id.is_empty();
        self.common_name != other.common_name || (both_name_keys && self.key_id != other.key_id)
    }
}

impl Summary {
    /// `chain` is in DER, and begins with the leaf. Returns `None` if no certificate can be parsed.
    pub fn of(chain: &[impl AsRef<[u8]>], host: &str) -> Option<Summary> {
        let chain: Vec<Certificate> = chain.iter().flat_map(|der| Certificate::parse(der.as_ref())).collect();
        let leaf = chain.first()?;
        let last = chain.last()?;
        let start = chain.iter().map(|certificate| certificate.not_before.0).max()?;
        let end = chain.iter().map(|certificate| certificate.not_after.0).min()?;

        Some(Summary {
            validity: start..=end,
            issuer: Issuer {
                common_name: last.issuer.common_name.clone(),
                key_id: last.extensions.authority_key_id.clone(),
            },
            host_error: hostname::verify(leaf, host).err(),
        })
    }
}
