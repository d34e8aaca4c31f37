//! Tells the owner of an open connection whether the other side is still trusted. Nothing here reads a file or checks a
//! signature, so the main loop may ask for each of its connections.

use crate::{
    Validity,
    admissions::{Admissions, Admitted},
    secret::{Counted, Identity},
    x509::{Certificate, Timestamp},
};
use rustls::pki_types::{CertificateDer, UnixTime};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// The time that the calls in flight have after their certificate has lost its trust.
const GRACE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    Current,
    /// This side has a certificate from another CA than at the handshake. The other side may stop trusting the old CA, so a
    /// dialer should replace the connection.
    Outdated,
    /// The other side's certificate was revoked, or its CA or secret was removed. The connection should end gracefully.
    Withdrawn,
    /// The connection must be closed now.
    Ended,
}

/// Records the certificates with which a connection was admitted.
#[derive(Debug)]
pub struct Pass {
    admissions: Arc<Admissions>,
    /// Set if a secret guards the connection.
    identity: Option<Arc<Identity>>,
    began: Timestamp,
    issuer_changes: u64,
    /// `None` if the other side has shown no certificate.
    admitted: Option<Arc<Admitted>>,
    _counted: Option<Counted>,
    withdrawn_at: Option<Instant>,
}

impl Pass {
    /// Call this before the handshake takes its configuration, so that a change in between counts.
    pub(crate) fn new(admissions: Arc<Admissions>, identity: Option<Arc<Identity>>) -> Pass {
        Pass {
            issuer_changes: admissions.issuer_changes(),
            admissions,
            identity,
            began: UnixTime::now().into(),
            admitted: None,
            _counted: None,
            withdrawn_at: None,
        }
    }

    /// Notes the other side's certificates at the end of a successful handshake.
    pub fn admit(&mut self, chain: Option<&[CertificateDer<'static>]>) {
        let Some(chain @ [leaf, ..]) = chain else {
            self._counted = self.identity.as_ref().map(|identity| identity.count_uncertified());
            return;
        };

        self.admitted = Some(self.admissions.admit(chain, self.began));
        if let Some(identity) = &self.identity
            && let Ok(leaf) = Certificate::parse(leaf)
        {
            let validity = Validity::of(&leaf);
            self._counted =
                identity.count_client(&leaf.issuer.common_name, validity, leaf.subject.common_name);
        }
    }

    /// True if the client has no certificate on a port that a secret guards. It may stay only while authentication is enabled.
    pub fn needs_authentication(&self) -> bool {
        self.admitted.is_none() && self.identity.is_some()
    }

    /// True if the client has no certificate, and now needs one. This is cheap enough for every read.
    #[inline]
    pub fn is_shut_out(&self) -> bool {
        self.admitted.is_none() && self.identity.as_ref().is_some_and(|identity| !identity.admits_anonymous())
    }

    pub fn standing(&mut self, now: Instant) -> Standing {
        let is_withdrawn = self.admitted.as_ref().is_some_and(|admitted| admitted.is_withdrawn());
        // The grace period begins when the loss is first seen, and is forgotten if the trust returns.
        self.withdrawn_at = is_withdrawn.then(|| self.withdrawn_at.unwrap_or(now));

        match self.withdrawn_at {
            Some(at) if now < at + GRACE => Standing::Withdrawn,
            Some(_) => Standing::Ended,
            None if self.is_shut_out() => Standing::Ended,
            None if self.admissions.issuer_changes() != self.issuer_changes => Standing::Outdated,
            None => Standing::Current,
        }
    }
}
