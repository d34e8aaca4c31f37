//! The certificate chains of open connections, and their review after a reload.
//!
//! A review runs on a thread that may block, and leaves each verdict in a flag. It holds no lock that a handshake needs
//! while it checks signatures. Connections with the same chain share one verdict.

use crate::{
    verify::{Sender, Trust},
    x509::{Certificate, Period, Timestamp, revocation::RevocationList},
};
use rustls::pki_types::CertificateDer;
use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

/// A set of CAs applies to open connections once it has stayed the same for this long. A file that is being written may end
/// after any of its certificates, and then looks complete.
const SETTLING: Duration = Duration::from_secs(1);

type Chain = Arc<[CertificateDer<'static>]>;

#[derive(Debug, Default)]
pub(crate) struct Admissions {
    /// A chain has several entries if a handshake has accepted it while its last verdict was negative.
    chains: Mutex<HashMap<Chain, Vec<Weak<Admitted>>>>,
    /// The lock puts the reviews in order.
    seen: Mutex<Seen>,
    /// How often this side's own certificate has changed its CA.
    issuer_changes: AtomicU64,
}

/// The state of the files at the last review.
#[derive(Debug, Default)]
struct Seen {
    /// The CAs, and the time of the first review that found them.
    trust: Option<(Arc<Trust>, Instant)>,
    /// Rises with each change of the CAs.
    edition: u64,
    own_issuer: Option<Issuer>,
}

/// The encoded name of a CA, and the ID of its key.
type Issuer = (Vec<u8>, Vec<u8>);

/// A chain that a handshake has accepted.
#[derive(Debug)]
pub(crate) struct Admitted {
    chain: Chain,
    serials: Vec<Vec<u8>>,
    since: Timestamp,
    /// The edition of the CAs that `is_distrusted` is about. It is 0 at first, because the CAs may have changed during the
    /// handshake.
    edition: AtomicU64,
    is_distrusted: AtomicBool,
    is_revoked: AtomicBool,
}

/// The current content of the files.
pub(crate) struct Rules {
    pub trust: Arc<Trust>,
    /// `None` if there is no list, or it cannot be read. An unreadable list ends no connection.
    pub revoked: Option<Arc<RevocationList>>,
    pub own_leaf: Option<CertificateDer<'static>>,
}

impl Admitted {
    pub(crate) fn is_withdrawn(&self) -> bool {
        self.is_distrusted.load(Relaxed) || self.is_revoked.load(Relaxed)
    }
}

impl Admissions {
    pub(crate) fn issuer_changes(&self) -> u64 {
        self.issuer_changes.load(Relaxed)
    }

    pub(crate) fn admit(&self, chain: &[CertificateDer<'static>], since: Timestamp) -> Arc<Admitted> {
        let mut chains = lock(&self.chains);
        let known = chains.get(chain).and_then(|entries| entries.last()?.upgrade());
        if let Some(admitted) = known.filter(|admitted| !admitted.is_withdrawn()) {
            return admitted;
        }

        let admitted = Arc::new(Admitted {
            chain: chain.into(),
            serials: chain.iter().flat_map(|der| Certificate::parse(der)).map(|it| it.serial).collect(),
            since,
            edition: AtomicU64::new(0),
            is_distrusted: AtomicBool::new(false),
            is_revoked: AtomicBool::new(false),
        });
        let entries = chains.entry(admitted.chain.clone()).or_default();
        entries.retain(|entry| entry.strong_count() > 0);
        entries.push(Arc::downgrade(&admitted));
        admitted
    }

    /// Judges the chains of all open connections, which `sender` has sent, by the rules that `load` returns.
    pub(crate) fn review(&self, sender: Sender, now: Instant, load: impl FnOnce() -> Option<Rules>) {
        let mut seen = lock(&self.seen);
        // Take the chains first, so that none is judged by older rules than its handshake was.
        let open = self.open();
        let Some(Rules { trust, revoked, own_leaf }) = load() else { return };

        let own = own_leaf.and_then(|leaf| Certificate::parse(&leaf).ok());
        let issuer = own.map(|leaf| (leaf.issuer.der, leaf.extensions.authority_key_id));
        if seen.own_issuer.is_some() && seen.own_issuer != issuer {
            self.issuer_changes.fetch_add(1, Relaxed);
        }
        seen.own_issuer = issuer;

        let was_withdrawn: Vec<bool> = open.iter().map(|admitted| admitted.is_withdrawn()).collect();
        if let Some(list) = revoked {
            for admitted in &open {
                let is_listed = admitted.serials.iter().any(|serial| list.serials.contains(serial));
                admitted.is_revoked.store(is_listed, Relaxed);
            }
        }
        if let Some(edition) = seen.settled_edition(&trust, now) {
            for admitted in open.iter().filter(|admitted| admitted.edition.swap(edition, Relaxed) != edition)
            {
                // A certificate that expires after the handshake ends no connection, and neither does a renewed CA.
                let period = Period { from: admitted.since, until: Timestamp(i64::MAX) };
                let verdict = trust.check_chain(&admitted.chain, sender, None, period);
                admitted.is_distrusted.store(verdict.is_err(), Relaxed);
            }
        }

        let certificates =
            open.iter().zip(was_withdrawn).filter(|(it, was)| it.is_withdrawn() && !was).count();
        if certificates > 0 {
            log::warn!(
                certificates,
                action = "if you did not mean to revoke them, put the previous CA file, revocation list or secret \
                          back",
                see = "docs/tls.md#revoke-a-certificate";
                "closing the connections of certificates that are no longer trusted"
            );
        }
    }

    /// Returns the chains that a connection still has, and forgets the others.
    fn open(&self) -> Vec<Arc<Admitted>> {
        let mut open = Vec::new();
        lock(&self.chains).retain(|_, entries| {
            let before = open.len();
            open.extend(entries.iter().filter_map(Weak::upgrade));
            open.len() > before
        });
        open
    }
}

impl Seen {
    /// Notes the current CAs. Returns their edition if they have settled.
    fn settled_edition(&mut self, trust: &Arc<Trust>, now: Instant) -> Option<u64> {
        match &self.trust {
            Some((known, since)) if known.has_roots_of(trust) => {
                (now >= *since + SETTLING).then_some(self.edition)
            }
            _ => {
                self.trust = Some((trust.clone(), now));
                self.edition += 1;
                None
            }
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
