//! Caches the verification of signed tokens (JWT), so that a token's signature is checked once.
//!
//! The cache records only a token's claims, not whether they are still valid. Every call compares the claims with the wall
//! clock and the auth revision. If the signature algorithm is slow, a background job verifies the token while the calls that
//! carry it wait. Valid and forged tokens are evicted separately, oldest first, so forged tokens cannot evict valid ones.

use call::{Budget, Charge};
use state::auth::Caller;
use std::{
    collections::{HashMap, VecDeque},
    fmt::{self, Debug},
    ops::Range,
    sync::Arc,
};

/// Limit on the bytes of cached valid tokens, about 15,000 tokens. The limit is lowered to a sixteenth of the memory budget
/// if that is less. Cached forged tokens, and the tokens that are being verified, each have a separate limit of the same
/// size.
const BYTES_MAX: usize = 8 << 20;
/// Estimated bytes of memory per token, excluding its text and its user's name.
const ENTRY_BYTES: usize = 200;
/// Maximum number of tokens that wait for a verification job. With the slowest signature algorithm, the last of them
/// waits for half a second.
const JOBS_MAX: usize = 1000;
/// Maximum number of JWTs with a slow signature algorithm that the main loop verifies itself between two ticks, a few
/// milliseconds of work. It does so only for requests that cannot wait for a background job, such as plain HTTP requests.
const INLINE_PER_TICK_MAX: usize = 8;

/// The content of a token whose signature is valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claims {
    pub caller: Caller,
    /// The Unix times, in seconds, at which the token is valid.
    pub valid_s: Range<u64>,
}

/// Verifies signed tokens.
pub trait Verify: Debug + Send + Sync {
    /// Returns the token's claims if its signature is valid.
    fn verify(&self, token: &str) -> Option<Claims>;

    /// True if verifying a signature takes too long to do on the main loop, so that a background job should do it.
    fn is_slow(&self) -> bool;
}

/// The eviction order of either the valid or the forged tokens: oldest first, each with its size in bytes.
struct Ages {
    tokens: VecDeque<(Arc<str>, usize)>,
    charge: Charge,
}

pub struct SignedTokens {
    verifier: Arc<dyn Verify>,
    /// The claims of each verified token; `None` for a forged one. Clients choose the keys of this map and of `jobs`,
    /// so both use randomly keyed hashers. Iterating over either map would break determinism.
    results: HashMap<Arc<str>, Option<Arc<Claims>>>,
    /// Maps each token whose signature is being verified to the ID of the background job that verifies it.
    jobs: HashMap<Arc<str>, u64>,
    jobs_charge: Charge,
    valid: Ages,
    forged: Ages,
    bytes_max: usize,
    inline_count: usize,
}

/// Prints only the number of cached tokens, so that no token reaches a log.
impl Debug for SignedTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SignedTokens").field("cached", &self.results.len()).finish_non_exhaustive()
    }
}

impl SignedTokens {
    pub fn new(verifier: Arc<dyn Verify>, budget: &Budget) -> SignedTokens {
        let ages = || Ages { tokens: VecDeque::new(), charge: budget.charge(0) };
        SignedTokens {
            verifier,
            results: HashMap::new(),
            jobs: HashMap::new(),
            jobs_charge: budget.charge(0),
            valid: ages(),
            forged: ages(),
            bytes_max: BYTES_MAX.min(budget.limit() / 16),
            inline_count: 0,
        }
    }

    /// Returns the claims of a token that is cached as valid.
    pub fn cached(&self, token: &str) -> Option<Arc<Claims>> {
        self.results.get(token)?.clone()
    }

    pub fn needs_job(&self, token: &str) -> bool {
        self.verifier.is_slow() && !self.results.contains_key(token)
    }

    /// Returns the ID of the background job that is verifying this token's signature, if there is one.
    pub fn job(&self, token: &str) -> Option<u64> {
        self.jobs.get(token).copied()
    }

    /// Records that the job `ticket` verifies `token`, and returns a copy of the token for the job. Returns `None` if
    /// too many jobs are in flight.
    pub fn begin_job(&mut self, token: &str, ticket: u64) -> Option<Arc<str>> {
        if self.jobs.len() == JOBS_MAX || self.jobs_charge.bytes() > self.bytes_max {
            return None;
        }

        let token = Arc::<str>::from(token);
        self.jobs_charge.set(self.jobs_charge.bytes() + token.len());
        self.jobs.insert(token.clone(), ticket);
        Some(token)
    }

    pub fn end_job(&mut self, token: Arc<str>, claims: Option<Claims>) {
        if self.jobs.remove(&token).is_some() {
            self.jobs_charge.set(self.jobs_charge.bytes() - token.len());
        }
        self.insert(token, claims);
    }

    /// Returns a token's claims from the cache, or verifies it on the calling thread. After [`INLINE_PER_TICK_MAX`]
    /// slow verifications in one tick, an uncached token counts as invalid. Its client then logs in again, and the new
    /// token is cached when this member signs it.
    pub fn verify_now(&mut self, token: &str) -> Option<Arc<Claims>> {
        if let Some(result) = self.results.get(token) {
            return result.clone();
        }

        if self.verifier.is_slow() {
            if self.inline_count == INLINE_PER_TICK_MAX {
                return None;
            }
            self.inline_count += 1;
        }

        self.insert(token.into(), self.verifier.verify(token));
        self.cached(token)
    }

    pub fn tick(&mut self) {
        self.inline_count = 0;
    }

    /// Caches the result of verifying `token`: its claims, or `None` if it is forged. Evicts the oldest entries to make
    /// room.
    pub fn insert(&mut self, token: Arc<str>, claims: Option<Claims>) {
        if self.results.contains_key(&token) {
            return;
        }

        let bytes = ENTRY_BYTES + token.len() + claims.as_ref().map_or(0, |claims| claims.caller.name.len());
        let ages = if claims.is_some() { &mut self.valid } else { &mut self.forged };
        let mut total = ages.charge.bytes() + bytes;
        while total > self.bytes_max
            && let Some((oldest, bytes)) = ages.tokens.pop_front()
        {
            self.results.remove(&oldest);
            total -= bytes;
        }

        ages.charge.set(total);
        ages.tokens.push_back((token.clone(), bytes));
        self.results.insert(token, claims.map(Arc::new));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Accepts the tokens that begin with `good`.
    #[derive(Debug)]
    struct Prefix {
        is_slow: bool,
    }

    impl Verify for Prefix {
        fn verify(&self, token: &str) -> Option<Claims> {
            token.starts_with("good").then(|| Claims { caller: Caller::default(), valid_s: 0..1 })
        }

        fn is_slow(&self) -> bool {
            self.is_slow
        }
    }

    #[test]
    fn the_cache_is_bounded_and_forged_tokens_evict_no_valid_one() {
        let budget = Budget::new(1 << 20);
        let mut tokens = SignedTokens::new(Arc::new(Prefix { is_slow: false }), &budget);
        assert!(tokens.verify_now("good").is_some());
        assert!((0..2000).all(|n| tokens.verify_now(&format!("forged {n}")).is_none()));
        assert!(tokens.cached("good").is_some());
        assert!((0..2000).all(|n| tokens.verify_now(&format!("good {n}")).is_some()));
        assert!(tokens.cached("good").is_none());
        assert!(tokens.cached("good 1999").is_some());
        assert!((120_000..=budget.limit() / 8).contains(&budget.used()), "{}", budget.used());
        assert!(tokens.results.len() * ENTRY_BYTES < budget.used());
    }

    #[test]
    fn slow_verifications_are_limited_on_the_main_loop_and_in_jobs() {
        let mut tokens = SignedTokens::new(Arc::new(Prefix { is_slow: true }), &Budget::new(1 << 30));
        let verified = (0..100).filter(|n| tokens.verify_now(&format!("good {n}")).is_some()).count();
        assert_eq!(verified, INLINE_PER_TICK_MAX);
        assert!(tokens.verify_now("good 0").is_some());
        assert!(tokens.needs_job("good 99"));
        tokens.tick();
        assert!(tokens.verify_now("good 99").is_some());

        assert_eq!((0..2000).filter_map(|n| tokens.begin_job(&n.to_string(), n)).count(), JOBS_MAX);
        tokens.end_job("7".into(), None);
        assert_eq!((tokens.job("7"), tokens.job("8"), tokens.needs_job("7")), (None, Some(8), false));
        assert!(tokens.begin_job("next", 2000).is_some());
    }
}
