//! Tells whether an open connection is still trusted after the secrets have changed. Nothing here reads a file.

use super::{
    authority::{Port, fingerprint_in},
    clients::Counted,
    identity::Identity,
};
use crate::{Validity, x509::Certificate};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// The time that the calls in flight have after their secret was removed.
const GRACE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    Current,
    /// The secrets have changed. The other side may stop trusting this connection's certificate, so a dialer should
    /// replace the connection.
    Outdated,
    /// The other side's secret was removed. The connection should end gracefully.
    Withdrawn,
    /// The connection must be closed now.
    Ended,
}

/// Records the secret under which a connection was admitted.
#[derive(Debug)]
pub struct Pass {
    identity: Arc<Identity>,
    generation: u64,
    /// The fingerprint of the other side's secret, or `None` if it has shown no certificate.
    fingerprint: Option<String>,
    _counted: Option<Counted>,
    withdrawn_at: Option<Instant>,
}

impl Pass {
    /// Call this before the handshake takes its configuration, so that a change in between counts.
    pub(crate) fn new(identity: Arc<Identity>) -> Pass {
        let generation = identity.keyring.secrets().generation;
        Pass { identity, generation, fingerprint: None, _counted: None, withdrawn_at: None }
    }

    /// Notes the certificate that the handshake has verified.
    pub fn certify(&mut self, leaf: &[u8]) {
        let Ok(leaf) = Certificate::parse(leaf) else { return };
        let fingerprint = fingerprint_in(&leaf.issuer.common_name).map_or("", |(_, fingerprint)| fingerprint);
        if self.identity.port == Port::Client
            && let Some(entry) = self.identity.keyring.secrets().find(fingerprint)
        {
            self._counted = Some(entry.clients.count(Some((Validity::of(&leaf), leaf.subject.common_name))));
        }
        self.fingerprint = Some(fingerprint.to_owned());
    }

    /// Notes that the handshake has ended without a certificate of the client.
    pub fn leave_uncertified(&mut self) {
        self._counted = Some(self.identity.keyring.uncertified.count(None));
    }

    /// True if the client has no certificate, and now needs one. This is cheap enough for every read.
    #[inline]
    pub fn is_shut_out(&self) -> bool {
        self.fingerprint.is_none() && !self.identity.admits_anonymous()
    }

    pub fn standing(&mut self, now: Instant) -> Standing {
        let secrets = self.identity.keyring.secrets();
        let is_withdrawn = self.fingerprint.as_ref().is_some_and(|it| secrets.find(it).is_none());
        // The grace period begins when the removal is first seen, and is forgotten if the secret returns.
        self.withdrawn_at = is_withdrawn.then(|| self.withdrawn_at.unwrap_or(now));

        match self.withdrawn_at {
            Some(at) if now < at + GRACE => Standing::Withdrawn,
            Some(_) => Standing::Ended,
            None if self.is_shut_out() => Standing::Ended,
            None if secrets.generation != self.generation => Standing::Outdated,
            None => Standing::Current,
        }
    }
}
