//! Maps authentication tokens to users. Tokens are not persisted.
//!
//! Every member that has applied a login knows the resulting simple token. Each member expires the token on its own, once no
//! call to that member has used the token for one TTL. A signed token (JWT) contains its user, auth revision and expiry
//! time. Such tokens are signed and verified outside this crate.

use super::signed::{Claims, SignedTokens, Verify};
use call::Budget;
use rustc_hash::FxHashMap;
use state::{
    Version,
    auth::{Caller, Event},
    version::V3_4,
};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap, binary_heap::PeekMut},
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};
use units::{Index, Time};

/// Maximum number of simple tokens that one tick examines for expiry, about a millisecond of work.
const EXAMINED_PER_TICK: usize = 2048;
/// Each login checks this many simple tokens for expiry, so that logins cannot add tokens faster than they are removed.
const EXAMINED_PER_LOGIN: usize = 2;

/// The kind of token that `--auth-token` selects.
#[derive(Clone, Debug)]
pub enum Kind {
    /// No tokens are issued, so every login fails.
    None,
    Simple {
        ttl_ms: u64,
    },
    Signed(Arc<dyn Verify>),
}

/// The state of one simple token, which the calls that carry the token share.
#[derive(Debug)]
pub struct Login {
    /// The token's user, as a weak reference into [`Tokens::users`]. Removing the user from that map thus invalidates all
    /// its tokens without visiting them.
    user: Weak<LoggedIn>,
    /// When the token expires. Each use of the token postpones this.
    until: AtomicU64,
}

/// A user that has logged in. Only [`Tokens::users`] may keep a strong reference, because dropping this value is what
/// invalidates the user's tokens.
#[derive(Debug)]
struct LoggedIn {
    name: Arc<str>,
}

impl Login {
    fn until(&self) -> Time {
        Time(self.until.load(Relaxed))
    }
}

/// An auth token that this member has looked up successfully. It may have expired since; [`Tokens::holder`] checks that
/// without looking the token up again.
#[derive(Clone, Debug)]
pub enum Session {
    Simple(Arc<Login>),
    /// The claims of a JWT. A long-lived stream keeps them even if the cache evicts the token.
    Signed(Arc<Claims>),
}

#[derive(Debug)]
pub struct Tokens {
    kind: Kind,
    /// The Unix time, in milliseconds, at which the member's monotonic clock was 0.
    unix_origin_ms: u64,
    /// The simple tokens. An unkeyed hash is safe here: members draw the tokens at random, so clients cannot cause
    /// collisions.
    logins: FxHashMap<Arc<str>, Arc<Login>>,
    /// A min-heap with one item per simple token, used to find expired tokens. An item's time may be earlier than the
    /// token's real expiry, because using a token does not update the heap.
    expiries: BinaryHeap<Reverse<(Time, Arc<str>)>>,
    /// The users that have logged in. A user is removed when its tokens are invalidated, for example by a password change.
    users: BTreeMap<Arc<str>, Arc<LoggedIn>>,
    /// The cache of verified JWTs; `None` with any other kind of token.
    pub(crate) signed: Option<SignedTokens>,
}

impl Tokens {
    pub fn new(kind: Kind, unix_origin_ms: u64, budget: &Budget) -> Tokens {
        let signed = match &kind {
            Kind::Signed(verifier) => Some(SignedTokens::new(verifier.clone(), budget)),
            Kind::None | Kind::Simple { .. } => None,
        };
        Tokens {
            kind,
            unix_origin_ms,
            logins: FxHashMap::default(),
            expiries: BinaryHeap::new(),
            users: BTreeMap::new(),
            signed,
        }
    }

    pub fn set_unix_origin(&mut self, unix_origin_ms: u64) {
        self.unix_origin_ms = unix_origin_ms;
    }

    pub fn kind(&self) -> &Kind {
        &self.kind
    }

    /// Updates the simple tokens after an applied entry.
    pub fn observe(&mut self, event: Event, now: Time) {
        match (event, &self.kind) {
            (Event::LoggedIn { user, token }, Kind::Simple { ttl_ms }) => {
                let token = Arc::<str>::from(token);
                let until = now + *ttl_ms;
                let user = self
                    .users
                    .entry(user.into())
                    .or_insert_with_key(|name| Arc::new(LoggedIn { name: name.clone() }));
                let login = Login { user: Arc::downgrade(user), until: until.0.into() };

                self.logins.insert(token.clone(), Arc::new(login));
                self.expiries.push(Reverse((until, token)));
                self.remove_expired(EXAMINED_PER_LOGIN, now);
            }
            (Event::LoggedIn { .. }, _) => {}
            (Event::LoggedOut { user }, _) => drop(self.users.remove(user.as_str())),
            (Event::AllLoggedOut, _) => self.users.clear(),
        }
    }

    /// Returns the log index up to which this member must apply before it may refuse `token` as unknown. Until then, the
    /// login that issued this simple token may just not be applied here yet.
    pub fn required_index(&self, token: &str, cluster: Option<Version>) -> Option<Index> {
        if !matches!(self.kind, Kind::Simple { .. }) {
            return None;
        }

        // A simple token ends in a log index. etcd 3.4 uses the index of the login's own entry. Later releases may use the
        // index of the entry before it, so add 1 unless the cluster version is 3.4.
        let (_, number) = split(token)?;
        number.checked_add(u64::from(cluster != Some(V3_4))).map(Index)
    }

    /// Looks up a simple token (`secret.index`), and also tries the log indexes one below and one above. The member that
    /// issued the token may have numbered it differently: etcd up to 3.5.2 uses the index of the login's entry, and later
    /// releases the index before it.
    fn login(&self, token: &str) -> Option<&Arc<Login>> {
        self.logins.get(token).or_else(|| {
            let (secret, number) = split(token)?;
            let mut neighbors = [number.checked_sub(1), number.checked_add(1)].into_iter().flatten();
            neighbors.find_map(|number| self.logins.get(format!("{secret}.{number}").as_str()))
        })
    }

    /// Looks up a token. This verifies no signature, and does not count as a use of the token.
    pub fn session(&self, token: &str) -> Option<Session> {
        match &self.signed {
            Some(signed) => signed.cached(token).map(Session::Signed),
            None => self.login(token).cloned().map(Session::Simple),
        }
    }

    /// Returns the user of a token that this member knows, even if it has expired.
    pub fn user_name(&self, token: &str) -> Option<Arc<str>> {
        match &self.signed {
            Some(signed) => signed.cached(token).map(|claims| claims.caller.name.as_str().into()),
            None => Some(self.login(token)?.user.upgrade()?.name.clone()),
        }
    }

    /// Returns the user of a valid token. `revision` is the current auth revision.
    pub fn owner(&mut self, token: &str, revision: u64, now: Time) -> Option<Caller> {
        let session = match &mut self.signed {
            Some(signed) => Session::Signed(signed.verify_now(token)?),
            None => self.session(token)?,
        };
        self.holder(&session, revision, now)
    }

    /// Returns the user of a session that is valid at this time. `revision` is the current auth revision.
    pub fn holder(&self, session: &Session, revision: u64, now: Time) -> Option<Caller> {
        match (session, &self.kind) {
            (Session::Simple(login), Kind::Simple { ttl_ms }) if now <= login.until() => {
                let name = String::from(&*login.user.upgrade()?.name);
                login.until.store(now.0 + ttl_ms, Relaxed);
                Some(Caller { name, revision })
            }
            (Session::Simple(_), _) => None,
            (Session::Signed(claims), _) => {
                let unix_s = (self.unix_origin_ms + now.0) / 1000;
                claims.valid_s.contains(&unix_s).then(|| claims.caller.clone())
            }
        }
    }

    pub fn tick(&mut self, now: Time) {
        self.remove_expired(EXAMINED_PER_TICK, now);
        if let Some(signed) = &mut self.signed {
            signed.tick();
        }
    }

    fn remove_expired(&mut self, examined_max: usize, now: Time) {
        for _ in 0..examined_max {
            let Some(mut first) = self.expiries.peek_mut() else { return };
            let Reverse((at, token)) = &*first;
            if *at >= now {
                return;
            }

            match self.logins.get(token).filter(|login| now <= login.until()) {
                // A use of the token has postponed its expiry, without updating the heap.
                Some(login) => {
                    let Reverse((at, _)) = &mut *first;
                    *at = login.until();
                }
                None => {
                    self.logins.remove(token);
                    PeekMut::pop(first);
                }
            }
        }
    }
}

/// Splits a simple token such as `abc.12` into its random secret and its log index.
fn split(token: &str) -> Option<(&str, u64)> {
    let (secret, number) =
        token.split_once('.').filter(|(_, number)| number.bytes().all(|b| b.is_ascii_digit()))?;
    Some((secret, number.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tokens(kind: Kind) -> Tokens {
        Tokens::new(kind, 0, &Budget::new(1 << 20))
    }

    fn log_in(tokens: &mut Tokens, user: &str, token: &str, now: Time) {
        tokens.observe(Event::LoggedIn { user: user.into(), token: token.into() }, now);
    }

    fn name(tokens: &mut Tokens, token: &str, now: Time) -> Option<String> {
        tokens.owner(token, 5, now).map(|caller| caller.name)
    }

    #[test]
    fn a_token_lives_while_it_is_used() {
        let mut tokens = tokens(Kind::Simple { ttl_ms: 100 });
        log_in(&mut tokens, "alice", "abc.7", Time::ZERO);
        assert_eq!(tokens.owner("abc.7", 5, Time(90)), Some(Caller { name: "alice".into(), revision: 5 }));
        assert_eq!(name(&mut tokens, "abc.7", Time(190)), Some("alice".into()), "its time began anew");
        assert_eq!(name(&mut tokens, "abc.7", Time(291)), None);
        tokens.tick(Time(291));
        assert!(tokens.logins.is_empty());
    }

    #[test]
    fn a_session_lives_and_ends_with_its_token() {
        let mut tokens = tokens(Kind::Simple { ttl_ms: 100 });
        log_in(&mut tokens, "alice", "a.1", Time::ZERO);
        log_in(&mut tokens, "bob", "b.2", Time::ZERO);
        let [alice, bob] = ["a.1", "b.2"].map(|token| tokens.session(token).expect("logged in"));
        tokens.observe(Event::LoggedOut { user: "bob".into() }, Time::ZERO);
        assert_eq!(tokens.holder(&bob, 5, Time::ZERO), None);
        assert_eq!(tokens.holder(&alice, 6, Time(90)), Some(Caller { name: "alice".into(), revision: 6 }));
        tokens.tick(Time(190));
        assert!(name(&mut tokens, "a.1", Time(190)).is_some(), "using the session extends the token");
        assert!(tokens.holder(&alice, 6, Time(290)).is_some(), "using the token extends the session");
        assert_eq!(tokens.holder(&alice, 6, Time(391)), None);
    }

    #[test]
    fn a_name_that_is_kept_keeps_no_token_alive() {
        for end in [Event::LoggedOut { user: "alice".into() }, Event::AllLoggedOut] {
            let mut tokens = tokens(Kind::Simple { ttl_ms: 100 });
            log_in(&mut tokens, "alice", "a.1", Time::ZERO);
            let kept = tokens.user_name("a.1");
            tokens.observe(end, Time::ZERO);
            assert_eq!((name(&mut tokens, "a.1", Time::ZERO), kept.as_deref()), (None, Some("alice")));
        }
    }

    #[test]
    fn tokens_expire_in_slices_and_a_used_one_stays() {
        let mut tokens = tokens(Kind::Simple { ttl_ms: 100 });
        (0..2 * EXAMINED_PER_TICK).for_each(|n| log_in(&mut tokens, "alice", &format!("a.{n}"), Time::ZERO));
        assert!(name(&mut tokens, "a.0", Time(50)).is_some());
        for (now, left) in [(100, 2 * EXAMINED_PER_TICK), (101, EXAMINED_PER_TICK + 1), (150, 1), (151, 0)] {
            tokens.tick(Time(now));
            assert_eq!((tokens.logins.len(), tokens.expiries.len()), (left, left), "{now}");
        }
    }

    #[test]
    fn a_logout_invalidates_all_tokens_of_the_user() {
        let mut tokens = tokens(Kind::Simple { ttl_ms: 100 });
        for (user, token) in [("alice", "a.1"), ("bob", "b.2"), ("alice", "c.3")] {
            log_in(&mut tokens, user, token, Time::ZERO);
        }
        tokens.observe(Event::LoggedOut { user: "alice".into() }, Time::ZERO);
        let known = |tokens: &mut Tokens| {
            ["a.1", "b.2", "c.3"].map(|token| name(tokens, token, Time::ZERO).is_some())
        };
        assert_eq!(known(&mut tokens), [false, true, false]);
        log_in(&mut tokens, "alice", "d.4", Time::ZERO);
        assert_eq!(known(&mut tokens), [false, true, false], "a new login revives no token");
        tokens.observe(Event::AllLoggedOut, Time::ZERO);
        assert_eq!(known(&mut tokens), [false; 3]);
    }

    #[test]
    fn the_login_of_a_token() {
        let tokens = self::tokens(Kind::Simple { ttl_ms: 1 });
        for (token, from) in [
            ("abc.12", Some(13)),
            ("abc", None),
            ("a.b.1", None),
            ("a.1.2", None),
            ("a.+1", None),
            ("a.", None),
        ] {
            assert_eq!(tokens.required_index(token, None), from.map(Index), "{token}");
        }
        assert_eq!(tokens.required_index("abc.12", Some(V3_4)), Some(Index(12)));
        assert_eq!(self::tokens(Kind::None).required_index("abc.12", None), None);
    }

    #[test]
    fn a_token_is_known_by_the_number_of_any_release() {
        let mut tokens = tokens(Kind::Simple { ttl_ms: 100 });
        log_in(&mut tokens, "alice", "abc.7", Time::ZERO);
        let known = ["abc.5", "abc.6", "abc.8", "abc.9", "abd.7", "abc"]
            .map(|token| name(&mut tokens, token, Time::ZERO).is_some());
        assert_eq!(known, [false, true, true, false, false, false]);
    }
}
