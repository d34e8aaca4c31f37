//! The certificates with which clients are connected. They do not renew themselves, so the member watches their dates.

use crate::Validity;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// A certificate's dates and its user, or `None` for a client without a certificate.
type Key = Option<(Validity, String)>;

/// Counts the open connections of each certificate.
#[derive(Clone, Debug, Default)]
pub struct Clients(Arc<Mutex<BTreeMap<Key, usize>>>);

/// Counts one connection until it is dropped.
#[derive(Debug)]
pub(crate) struct Counted {
    clients: Clients,
    key: Key,
}

impl Clients {
    pub fn connections(&self) -> usize {
        self.lock().values().sum()
    }

    /// Returns the dates and the user of the certificate that expires first.
    pub fn first_expiry(&self) -> Option<(Validity, String)> {
        self.lock().keys().flatten().next().cloned()
    }

    pub(super) fn count(&self, key: Key) -> Counted {
        *self.lock().entry(key.clone()).or_default() += 1;
        Counted { clients: self.clone(), key }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Key, usize>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let Counted { clients, key } = self;
        let mut counts = clients.lock();
        match counts.get_mut(key) {
            Some(count @ 2..) => *count -= 1,
            _ => {
                counts.remove(key);
            }
        }
    }
}
