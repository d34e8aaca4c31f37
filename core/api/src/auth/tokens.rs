//! Maps authentication tokens to users. Tokens are not persisted.
//!
//! Every member that has applied a login knows the resulting simple token. Each member expires the token on its own, once no
//! call to that member has used the token for one TTL. A signed token (JWT) contains its user, auth revision and expiry
//! time. Such tokens are signed and verified outside this crate.
//!
//! A login is applied on every member, so it cannot be refused for lack of memory. Where the rule in [`shares`] would refuse
//! a token, that user's least recently used ones end instead.

use super::signed::{Claims, SignedTokens, Verify};
use call::Budget;
use rustc_hash::FxHashMap;
use shares::{Hold, Share};
use state::{
    Version,
    auth::{Caller, Event},
    version::V3_4,
};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap, binary_heap::PeekMut},
    mem,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};
use units::{Index, Time};

/// Maximum number of simple tokens that one tick examines for expiry, about a millisecond of work.
const EXAMINED_PER_TICK: usize = 2048;
/// A login ends at most this many tokens of its user. It is more than one, so that a heavy user gives way to others.
const ENDED_PER_LOGIN_MAX: usize = 2;
/// The memory of a simple token, with the slack of its tables.
const TOKEN_BYTES: usize = 256;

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
    /// The token's user, as a weak reference to [`User::logged_in`]. Replacing that thus invalidates all
    /// its tokens without visiting them.
    user: Weak<LoggedIn>,
    /// When the token expires. Each use of the token postpones this.
    until: AtomicU64,
}

/// A user that has logged in. Only [`User`] may keep a strong reference, because dropping this value is what
/// invalidates the user's tokens.
#[derive(Debug)]
struct LoggedIn {
    name: Arc<str>,
}

/// The simple tokens of one user, valid or not.
#[derive(Debug)]
struct User {
    logged_in: Arc<LoggedIn>,
    /// A min-heap with one item per token. An item's time may be earlier than the token's real expiry, because using a
    /// token does not update the heap.
    expiries: BinaryHeap<Reverse<(Time, Arc<str>)>>,
    hold: Hold,
}

impl User {
    fn log_out(&mut self) {
        self.logged_in = Arc::new(LoggedIn { name: self.logged_in.name.clone() });
    }

    /// Examines the first token of the heap. Removes it if it is really the least recently used one, and expires before
    /// `before`. Returns whether it was removed, or `None` if no token expires before that time.
    fn examine(&mut self, logins: &mut Logins, before: Time) -> Option<bool> {
        let mut first = self.expiries.peek_mut().filter(|first| first.0.0 < before)?;
        let Reverse((at, token)) = &*first;
        if let Some(until) = logins.get(token).map(|login| login.until()).filter(|until| until > at) {
            first.0.0 = until;
            return Some(false);
        }

        logins.remove(token);
        PeekMut::pop(first);
        self.hold.set(self.expiries.len());
        Some(true)
    }
}

/// The simple tokens. An unkeyed hash is safe here: members draw the tokens at random, so clients cannot cause collisions.
type Logins = FxHashMap<Arc<str>, Arc<Login>>;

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

impl Session {
    /// The token's user, even if the token has expired.
    pub fn user(&self) -> Option<Arc<str>> {
        match self {
            Session::Simple(login) => Some(login.user.upgrade()?.name.clone()),
            Session::Signed(claims) => Some(claims.caller.name.as_str().into()),
        }
    }
}

#[derive(Debug)]
pub struct Tokens {
    kind: Kind,
    /// The Unix time, in milliseconds, at which the member's monotonic clock was 0.
    unix_origin_ms: u64,
    logins: Logins,
    /// The users that have simple tokens.
    users: BTreeMap<String, User>,
    /// The user with whom the next search for expired tokens begins.
    next_user: String,
    /// True once the first simple token has caused its warning. Go etcd warns at each start, even if nobody logs in.
    has_warned: bool,
    /// In tokens.
    share: Share<String>,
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
            users: BTreeMap::new(),
            next_user: String::new(),
            has_warned: false,
            share: Share::new(budget.shares().tokens / TOKEN_BYTES),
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
                self.add(user, token.into(), now + *ttl_ms)
            }
            (Event::LoggedIn { .. }, _) => {}
            (Event::LoggedOut { user }, _) => self.users.get_mut(&user).into_iter().for_each(User::log_out),
            (Event::AllLoggedOut, _) => self.users.values_mut().for_each(User::log_out),
        }
    }

    fn add(&mut self, user: String, token: Arc<str>, until: Time) {
        if !mem::replace(&mut self.has_warned, true) {
            log::warn!(
                action = "for signed tokens, select JWTs with --auth-token; clients with certificates use no token",
                see = "docs/users.md#tokens";
                "simple token is not cryptographically signed"
            );
        }

        let user = self.users.entry(user).or_insert_with_key(|name| User {
            logged_in: Arc::new(LoggedIn { name: name.as_str().into() }),
            expiries: BinaryHeap::new(),
            hold: self.share.open(name.as_str()),
        });

        // Each user may have one token in any case. Only root can add users.
        for _ in 0..ENDED_PER_LOGIN_MAX {
            if user.expiries.is_empty() || self.share.admits(&user.hold, 1, self.share.used()) {
                break;
            }
            while user.examine(&mut self.logins, Time::MAX) == Some(false) {}
        }

        let login = Login { user: Arc::downgrade(&user.logged_in), until: until.0.into() };
        self.logins.insert(token.clone(), Arc::new(login));
        user.expiries.push(Reverse((until, token)));
        user.hold.set(user.expiries.len());
    }

    /// The number of tokens that have ended for lack of memory.
    pub fn ended_count(&self) -> u64 {
        self.share.refusals()
    }

    /// Yields the users that have simple tokens, each with its number of them.
    pub fn holders(&self) -> impl Iterator<Item = (&Arc<str>, usize)> {
        self.users.values().map(|user| (&user.logged_in.name, user.expiries.len()))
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
        self.session(token)?.user()
    }

    /// Like [`Tokens::session`], but verifies a signed token that is not cached.
    pub fn find(&mut self, token: &str) -> Option<Session> {
        match &mut self.signed {
            Some(signed) => signed.verify_now(token).map(Session::Signed),
            None => self.session(token),
        }
    }

    /// Returns the user of a valid token. `revision` is the current auth revision.
    pub fn owner(&mut self, token: &str, revision: u64, now: Time) -> Option<Caller> {
        let session = self.find(token)?;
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
        self.remove_expired(now);
        if let Some(signed) = &mut self.signed {
            signed.tick();
        }
    }

    fn remove_expired(&mut self, now: Time) {
        let mut left = EXAMINED_PER_TICK;
        let mut emptied = Vec::new();
        for (name, user) in self.users.range_mut(mem::take(&mut self.next_user)..) {
            if left == 0 {
                self.next_user.clone_from(name);
                break;
            }

            left -= 1;
            while user.examine(&mut self.logins, now).is_some() && left > 0 {
                left -= 1;
            }
            match user.expiries.len() {
                0 => emptied.push(name.clone()),
                // Otherwise each user in turn could keep the memory of a flood.
                len if len < user.expiries.capacity() / 4 => user.expiries.shrink_to(2 * len),
                _ => {}
            }
        }

        for name in emptied {
            self.users.remove(&name);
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
            assert_eq!((tokens.logins.len(), tokens.share.used()), (left, left), "{now}");
        }
        assert!(tokens.users.is_empty());
    }

    #[test]
    fn a_flood_of_logins_ends_only_the_least_recently_used_tokens_of_its_user() {
        let mut tokens = tokens(Kind::Simple { ttl_ms: 300_000 });
        log_in(&mut tokens, "bob", "idle.1", Time::ZERO);
        log_in(&mut tokens, "alice", "used.1", Time::ZERO);
        for n in 1..=20_000 {
            log_in(&mut tokens, "alice", &format!("a{n}.1"), Time(n));
            assert!(n % 1000 != 0 || name(&mut tokens, "used.1", Time(n)).is_some(), "{n}");
        }

        let held = Vec::from_iter(tokens.holders().map(|(user, count)| (&**user, count)));
        assert_eq!(held, [("alice", 6143), ("bob", 1)], "3/4 of the share");
        assert_eq!((tokens.logins.len(), tokens.ended_count()), (6144, 20_002 - 6144));
        let known =
            ["idle.1", "a13858.1", "a13859.1"].map(|token| name(&mut tokens, token, Time(20_000)).is_some());
        assert_eq!(known, [true, false, true]);

        // The heavier user gives way to a second one.
        for n in 0..10_000 {
            log_in(&mut tokens, "bob", &format!("b{n}.1"), Time(20_000));
            log_in(&mut tokens, "alice", &format!("c{n}.1"), Time(20_000));
        }
        assert!(tokens.holders().all(|(_, count)| (3300..3320).contains(&count)));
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
