//! Maps authentication tokens to users. Tokens are not persisted.
//!
//! Every member that has applied a login knows the resulting simple token. Each member expires the token on its own,
//! once no call to that member has used the token for one TTL. A signed token (JWT) contains its user, auth revision
//! and expiry time. The driver signs and verifies such tokens.

use rustc_hash::FxHashMap;
use state::auth::{Caller, Event};
use std::{fmt::Debug, sync::Arc};

/// Milliseconds between two sweeps for expired tokens.
const EXPIRY_INTERVAL_MS: u64 = 1000;

/// Verifies signed tokens.
pub trait Verify: Debug + Send + Sync {
    /// Returns the token's user if the signature is valid and the token has not expired at `unix_s`.
    fn verify(&self, token: &str, unix_s: u64) -> Option<Caller>;
}

/// The kind of token that `--auth-token` selects.
#[derive(Clone, Debug)]
pub enum Kind {
    /// Every login fails.
    None,
    Simple {
        ttl_ms: u64,
    },
    Signed(Arc<dyn Verify>),
}

#[derive(Debug)]
struct Login {
    user: String,
    /// When the token expires. Each use of the token postpones this.
    until_ms: u64,
}

#[derive(Debug)]
pub struct Tokens {
    kind: Kind,
    /// The Unix time at which the member's clock was 0.
    unix_origin_ms: u64,
    logins: FxHashMap<String, Login>,
    next_expiry_ms: u64,
}

impl Tokens {
    pub fn new(kind: Kind, unix_origin_ms: u64) -> Tokens {
        Tokens { kind, unix_origin_ms, logins: FxHashMap::default(), next_expiry_ms: 0 }
    }

    pub fn set_unix_origin(&mut self, unix_origin_ms: u64) {
        self.unix_origin_ms = unix_origin_ms;
    }

    pub fn kind(&self) -> &Kind {
        &self.kind
    }

    /// Updates the simple tokens after an applied entry.
    pub fn observe(&mut self, event: Event, now_ms: u64) {
        match (event, &self.kind) {
            (Event::LoggedIn { user, token }, Kind::Simple { ttl_ms }) => {
                self.logins.insert(token, Login { user, until_ms: now_ms + ttl_ms });
            }
            (Event::LoggedIn { .. }, _) => {}
            (Event::LoggedOut { user }, _) => self.logins.retain(|_, login| login.user != user),
            (Event::Disabled, _) => self.logins.clear(),
        }
    }

    /// Returns the log index that must be applied before the token can be validated. Only simple tokens have one.
    pub fn required_index(&self, token: &str) -> Option<u64> {
        matches!(self.kind, Kind::Simple { .. }).then(|| login_index(token)).flatten()
    }

    /// Returns the user of a valid token. `revision` is the current auth revision.
    pub fn owner(&mut self, token: &str, revision: u64, now_ms: u64) -> Option<Caller> {
        match &self.kind {
            Kind::None => None,
            Kind::Simple { ttl_ms } => {
                let login = self.logins.get_mut(token).filter(|login| now_ms <= login.until_ms)?;
                login.until_ms = now_ms + ttl_ms;
                Some(Caller { name: login.user.clone(), revision })
            }
            Kind::Signed(keys) => keys.verify(token, (self.unix_origin_ms + now_ms) / 1000),
        }
    }

    pub fn tick(&mut self, now_ms: u64) {
        if now_ms >= self.next_expiry_ms && !self.logins.is_empty() {
            self.next_expiry_ms = now_ms + EXPIRY_INTERVAL_MS;
            self.logins.retain(|_, login| now_ms <= login.until_ms);
        }
    }
}

/// Returns the log index of the login that issued a simple token. The number after the dot is the index of the
/// preceding entry, so `abc.12` gives 13.
fn login_index(token: &str) -> Option<u64> {
    let (_, index) = token.split_once('.')?;
    let digits = index.bytes().all(|b| b.is_ascii_digit());
    digits.then(|| index.parse::<u64>().ok()?.checked_add(1)).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log_in(tokens: &mut Tokens, user: &str, token: &str, now_ms: u64) {
        tokens.observe(Event::LoggedIn { user: user.into(), token: token.into() }, now_ms);
    }

    fn name(tokens: &mut Tokens, token: &str, now_ms: u64) -> Option<String> {
        tokens.owner(token, 5, now_ms).map(|caller| caller.name)
    }

    #[test]
    fn a_token_lives_while_it_is_used() {
        let mut tokens = Tokens::new(Kind::Simple { ttl_ms: 100 }, 0);
        log_in(&mut tokens, "alice", "abc.7", 0);
        assert_eq!(tokens.owner("abc.7", 5, 90), Some(Caller { name: "alice".into(), revision: 5 }));
        assert_eq!(name(&mut tokens, "abc.7", 190), Some("alice".into()), "its time began anew");
        assert_eq!(name(&mut tokens, "abc.7", 291), None);
        tokens.tick(291);
        assert!(tokens.logins.is_empty());
    }

    #[test]
    fn a_logout_invalidates_all_tokens_of_the_user() {
        let mut tokens = Tokens::new(Kind::Simple { ttl_ms: 100 }, 0);
        for (user, token) in [("alice", "a.1"), ("bob", "b.2"), ("alice", "c.3")] {
            log_in(&mut tokens, user, token, 0);
        }
        tokens.observe(Event::LoggedOut { user: "alice".into() }, 0);
        let known = |tokens: &mut Tokens| ["a.1", "b.2", "c.3"].map(|token| name(tokens, token, 0).is_some());
        assert_eq!(known(&mut tokens), [false, true, false]);
        tokens.observe(Event::Disabled, 0);
        assert_eq!(known(&mut tokens), [false; 3]);
    }

    #[test]
    fn the_login_of_a_token() {
        let tokens = Tokens::new(Kind::Simple { ttl_ms: 1 }, 0);
        for (token, from) in [
            ("abc.12", Some(13)),
            ("abc", None),
            ("a.b.1", None),
            ("a.1.2", None),
            ("a.+1", None),
            ("a.", None),
        ] {
            assert_eq!(tokens.required_index(token), from, "{token}");
        }
        assert_eq!(Tokens::new(Kind::None, 0).required_index("abc.12"), None);
    }
}
