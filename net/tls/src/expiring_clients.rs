//! Remembers the users whose last handshake had a certificate that has expired, or soon will.
//!
//! A user who is locked out has no connection that could be counted. Only a certificate of a trusted CA is noted, so a
//! stranger can add no name.

use crate::validity::Validity;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// A user is remembered for this many seconds, which covers a daily job.
const MEMORY_SECONDS: i64 = 25 * 3600;
/// Limit on remembered users, since each is a series of metrics. The user whose certificate ends last is dropped.
const USERS_MAX: usize = 100;

#[derive(Clone, Debug, Default)]
pub struct ExpiringClients(Arc<Mutex<BTreeMap<String, Handshake>>>);

#[derive(Debug)]
struct Handshake {
    validity: Validity,
    unix_seconds: i64,
}

impl ExpiringClients {
    /// Notes a handshake. Certificates from a secret are renewed by hand, so they count as soon as few days are left.
    /// Another CA's short certificates are usually renewed by a program, so they count only once that is overdue.
    pub(crate) fn note(&self, user: &str, validity: Validity, is_of_secret: bool, unix_seconds: i64) {
        let mut users = self.lock();
        let left = validity.left(unix_seconds);
        if left.is_short() && (is_of_secret || left.is_overdue()) {
            users.insert(user.to_owned(), Handshake { validity, unix_seconds });
        } else {
            users.remove(user);
        }

        if users.len() > USERS_MAX {
            let last = users.iter().max_by_key(|(_, it)| it.validity).map(|(user, _)| user.clone());
            users.remove(&last.unwrap_or_default());
        }
    }

    /// Returns each user with its certificate's dates. A certificate that was not used after its expiry locks nobody out.
    pub fn list(&self, unix_seconds: i64) -> Vec<(String, Validity)> {
        let mut users = self.lock();
        users.retain(|_, it| {
            let has_lapsed = (it.unix_seconds..unix_seconds).contains(&it.validity.end);
            !has_lapsed && (unix_seconds - it.unix_seconds).abs() < MEMORY_SECONDS
        });
        users.iter().map(|(user, it)| (user.clone(), it.validity)).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Handshake>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BRIEF: Validity = Validity { start: 0, end: 1000 };

    #[test]
    fn a_user_is_named_until_it_renews_or_stays_away() {
        let clients = ExpiringClients::default();
        let names = |now| clients.list(now).into_iter().map(|(user, _)| user).collect::<Vec<_>>();
        clients.note("automatic", BRIEF, false, 1);
        clients.note("manual", BRIEF, true, 1);
        clients.note("overdue", BRIEF, false, 900);
        assert_eq!(names(1000), ["manual", "overdue"]);
        ["refused", "renewed"].into_iter().for_each(|user| clients.note(user, BRIEF, false, 1001));
        clients.note("renewed", Validity { start: 1000, end: 2000 }, false, 1002);
        assert_eq!(names(1003), ["refused"]);
        assert!(names(1001 + MEMORY_SECONDS).is_empty());
        (0..2 * USERS_MAX).for_each(|user| clients.note(&user.to_string(), BRIEF, true, 1));
        assert_eq!(names(1).len(), USERS_MAX);
    }
}
