//! The certificate that a process issues for itself, and the CAs that it trusts, on one port.
//!
//! The first handshake of each day gets a new certificate. So renewal needs no timer, and follows any step of the clock.
//! The certificate stays in memory, so it needs no disk space, and the tools can use this code too.

use super::{
    authority::{BACKDATING, Port, Request, Usage, fingerprint_in},
    clients::Counted,
    keyring::{Entry, Keyring},
};
use crate::{
    Summary,
    validity::{DAY_SECONDS, Validity},
    x509::{Certificate, Timestamp},
};
use rustls::{
    crypto::CryptoProvider,
    pki_types::{PrivateKeyDer, UnixTime},
    sign::CertifiedKey,
};
use std::{
    ops::RangeInclusive,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

/// Monitors commonly warn when a certificate has fewer than 30 days left.
const MEMBER_DAYS: u16 = 90;
/// A tool may keep one connection for years, and members would report its certificate as expiring.
const TOOL_DAYS: u16 = 36_500;

/// The Unix time at which a certificate was issued, if it was issued for this many days.
fn issued_at(validity: Validity, days: u16) -> Option<i64> {
    let at = validity.start + BACKDATING.whole_seconds();
    (at + i64::from(days) * DAY_SECONDS == validity.end).then_some(at)
}

pub(crate) fn is_of_tool(validity: Validity) -> bool {
    issued_at(validity, TOOL_DAYS).is_some()
}

/// Returns the bounds of a member's clock in Unix seconds, from a certificate that it has issued itself and has just
/// presented.
pub fn member_clock(chain: &Summary) -> Option<RangeInclusive<i64>> {
    fingerprint_in(&chain.issuer.common_name)?;
    let at = issued_at(Validity { start: *chain.validity.start(), end: *chain.validity.end() }, MEMBER_DAYS)?;

    // After its next midnight, the member would have presented a newer certificate.
    let midnight = at - at.rem_euclid(DAY_SECONDS);
    Some(at..=midnight + DAY_SECONDS)
}

#[derive(Debug)]
pub struct Identity {
    pub keyring: Arc<Keyring>,
    port: Port,
    usage: Usage,
    admits_anonymous: AtomicBool,
}

/// The inputs of an identity's certificate and CAs. When they change, the TLS configuration is built again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Edition {
    generation: u64,
    unix_day: u64,
}

impl Identity {
    pub fn new(keyring: Arc<Keyring>, port: Port, usage: Usage) -> Arc<Identity> {
        Arc::new(Identity { keyring, port, usage, admits_anonymous: AtomicBool::new(false) })
    }

    /// Lets clients connect without a certificate, or shuts those out again, also on their open connections.
    pub fn admit_anonymous(&self, admits: bool) {
        if self.admits_anonymous() != admits {
            self.admits_anonymous.store(admits, Relaxed);
        }
    }

    pub(crate) fn admits_anonymous(&self) -> bool {
        self.admits_anonymous.load(Relaxed)
    }

    /// Counts a connection of the client port under the secret whose CA has the common name `issuer`.
    pub(crate) fn count_client(&self, issuer: &str, validity: Validity, user: String) -> Option<Counted> {
        let (Port::Client, fingerprint) = fingerprint_in(issuer)? else { return None };
        Some(self.keyring.secrets().find(fingerprint)?.clients.count(Some((validity, user))))
    }

    pub(crate) fn count_uncertified(&self) -> Counted {
        self.keyring.uncertified.count(None)
    }

    /// Reads the secret file again, and returns the current edition.
    pub(crate) fn edition(&self) -> Edition {
        self.keyring.refresh();
        Edition {
            generation: self.keyring.secrets().generation,
            unix_day: UnixTime::now().as_secs() / DAY_SECONDS.unsigned_abs(),
        }
    }

    pub(crate) fn issue(&self, provider: &CryptoProvider) -> Result<CertifiedKey, String> {
        let Timestamp(unix_seconds) = UnixTime::now().into();
        let days = if matches!(self.usage, Usage::Member { .. }) { MEMBER_DAYS } else { TOOL_DAYS };
        let request = Request { usage: &self.usage, unix_seconds, days };
        let issued = self.keyring.secrets().signer().authority(self.port).issue(request)?;
        let key = provider.key_provider.load_private_key(PrivateKeyDer::Pkcs8(issued.key.into()));
        Ok(CertifiedKey::new(vec![issued.certificate.into()], key.map_err(|error| error.to_string())?))
    }

    pub(crate) fn roots(&self) -> Result<Vec<Certificate>, String> {
        let parse = |entry: &Entry| Certificate::parse(entry.authority(self.port).certificate());
        self.keyring.secrets().trusted().map(parse).collect()
    }

    /// Says why none of the roots has signed `leaf`, and what to do.
    pub(crate) fn explain_unknown(&self, leaf: &Certificate) -> String {
        match fingerprint_in(&leaf.issuer.common_name) {
            Some((port, _)) if port != self.port => {
                "the other side's certificate is for the other port; clients and peers have a port each".into()
            }
            Some((_, theirs)) => format!(
                "the other side has another secret ({theirs}) than {} ({}); use one secret file everywhere, and issue \
                 the clients' certificates from it",
                self.keyring.path().display(),
                self.keyring.secrets().fingerprints().join(", ")
            ),
            None if matches!(self.usage, Usage::Client { .. }) => {
                "the member's certificate is from no secret; if it has its own --cert-file, add its CA with --cacert".into()
            }
            None => "the other side's certificate is from no secret; give it the secret file, or a certificate from \
                     `quorate secret issue`"
                .into(),
        }
    }
}
