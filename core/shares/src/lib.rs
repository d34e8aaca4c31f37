//! The one rule for everything that clients can make a member hold, such as connections, watchers and leases.
//!
//! Each kind of thing has a *share* of a fixed size, and each thing has a *holder*. [`admits`] is the rule. A [`Share`]
//! keeps the holders' accounts for it, and a [`Hold`] counts in an account until it is dropped, on any thread.

use foldhash::HashMap;
use std::{
    borrow::Borrow,
    hash::Hash,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

/// Only light holders get the last 1/`RESERVE_DIVISOR` of a share.
const RESERVE_DIVISOR: usize = 8;
/// A holder may have this many times what is free outside the reserve. So a holder that is alone gets 3/4 of a share.
const HEAVY_FACTOR: usize = 6;
/// A holder is light if it has at most 1/`LIGHT_DIVISOR` of what is free.
const LIGHT_DIVISOR: usize = 16;

/// A share keeps this many unused accounts, and one more for each that is in use, before it drops them.
const UNUSED_ACCOUNTS: usize = 64;

/// True if a holder may have `own` of a share of `size`, of which all holders then have `used`.
///
/// All holders have the same ceiling, which falls to 0 as the share fills. So the share is never exceeded, and no holder is
/// refused while a heavier one is not. A holder that takes all it can still leaves most of the reserve to the others.
#[inline]
pub fn admits(size: usize, used: usize, own: usize) -> bool {
    let free = size.saturating_sub(used);
    own <= free / LIGHT_DIVISOR
        || own <= free.saturating_sub(size / RESERVE_DIVISOR).saturating_mul(HEAVY_FACTOR)
}

#[derive(Debug)]
struct Account {
    own: AtomicUsize,
    /// The sum of all accounts of the share.
    used: Arc<AtomicUsize>,
}

/// An amount that counts for its holder until this value is dropped.
#[derive(Debug)]
pub struct Hold {
    account: Arc<Account>,
    amount: usize,
}

impl Hold {
    /// Changes the amount, without asking the rule.
    #[inline]
    pub fn set(&mut self, amount: usize) {
        let change = amount.wrapping_sub(self.amount);
        self.account.own.fetch_add(change, Relaxed);
        self.account.used.fetch_add(change, Relaxed);
        self.amount = amount;
    }

    pub fn amount(&self) -> usize {
        self.amount
    }

    /// The sum of all amounts of this value's holder.
    #[inline]
    pub fn own(&self) -> usize {
        self.account.own.load(Relaxed)
    }
}

impl Drop for Hold {
    #[inline]
    fn drop(&mut self) {
        self.set(0);
    }
}

/// The accounts of the holders of one kind of thing. `K` identifies a holder.
#[derive(Debug)]
pub struct Share<K> {
    size: usize,
    used: Arc<AtomicUsize>,
    accounts: HashMap<K, Arc<Account>>,
    accounts_max: usize,
    refusals: u64,
}

impl<K: Hash + Eq> Share<K> {
    /// `size` has the unit of the amounts, such as bytes.
    pub fn new(size: usize) -> Share<K> {
        Share { size, used: Arc::default(), accounts: HashMap::default(), accounts_max: 0, refusals: 0 }
    }

    #[inline]
    pub fn size(&self) -> usize {
        self.size
    }

    /// The sum of all holds.
    #[inline]
    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// How often the rule has refused.
    pub fn refusals(&self) -> u64 {
        self.refusals
    }

    /// Returns a hold with the amount 0.
    #[inline]
    pub fn open<Q>(&mut self, holder: &Q) -> Hold
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
    {
        let account = match self.accounts.get(holder) {
            Some(account) => account.clone(),
            None => self.add(holder.to_owned()),
        };
        Hold { account, amount: 0 }
    }

    fn add(&mut self, holder: K) -> Arc<Account> {
        if self.accounts.len() >= self.accounts_max {
            self.accounts.retain(|_, account| Arc::strong_count(account) > 1);
            self.accounts_max = 2 * self.accounts.len() + UNUSED_ACCOUNTS;
            self.accounts.shrink_to(self.accounts_max);
        }

        let account = Arc::new(Account { own: AtomicUsize::new(0), used: self.used.clone() });
        self.accounts.insert(holder, account.clone());
        account
    }

    /// True if the holder of `hold` may have `amount` more. `used` is [`Share::used`], plus whatever has no known holder.
    #[inline]
    pub fn admits(&mut self, hold: &Hold, amount: usize, used: usize) -> bool {
        self.admits_sum(used + amount, hold.own() + amount)
    }

    /// Applies [`admits`] to this share, and counts a refusal.
    #[inline]
    pub fn admits_sum(&mut self, used: usize, own: usize) -> bool {
        let is_admitted = admits(self.size, used, own);
        self.refusals += u64::from(!is_admitted);
        is_admitted
    }

    /// Returns a hold with this amount, unless the rule refuses it.
    #[inline]
    pub fn take<Q>(&mut self, holder: &Q, amount: usize) -> Option<Hold>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
    {
        let mut hold = self.open(holder);
        self.admits(&hold, amount, self.used()).then(|| {
            hold.set(amount);
            hold
        })
    }

    /// Yields each holder that has anything, with its sum. The order is random, so no output may depend on it.
    pub fn holders(&self) -> impl Iterator<Item = (&K, usize)> {
        let sums = self.accounts.iter().map(|(holder, account)| (holder, account.own.load(Relaxed)));
        sums.filter(|(_, own)| *own > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flood(share: &mut Share<u32>, holder: u32) -> Vec<Hold> {
        std::iter::from_fn(|| share.take(&holder, 1)).collect()
    }

    #[test]
    fn each_further_flood_gets_less_and_leaves_room() {
        let mut share = Share::new(28_000);
        let floods = Vec::from_iter((0..20).map(|holder| flood(&mut share, holder)));
        assert_eq!(Vec::from_iter(floods[..4].iter().map(Vec::len)), [21_000, 3000, 428, 210]);
        assert_eq!((flood(&mut share, 20).len(), share.refusals()), (75, 21));

        drop(floods);
        assert_eq!((share.used(), share.holders().count()), (0, 0));
    }

    #[test]
    fn fresh_holders_neither_exceed_the_share_nor_pile_up() {
        let mut share = Share::new(1000);
        let holds = Vec::from_iter((0..100_000).filter_map(|holder| share.take(&holder, 1)));
        assert_eq!(holds.len(), 984);
        assert!(share.accounts.len() <= 2 * holds.len() + UNUSED_ACCOUNTS);
    }

    #[test]
    fn no_holder_is_refused_while_a_heavier_one_is_admitted() {
        let mut random = seeded::Rng::new(1);
        for _ in 0..10_000 {
            let size = random.between(1, 5000);
            let used = random.between(1, 2 * size);
            let heavy = random.between(1, used);
            let [size, used, heavy, light] =
                [size, used, heavy, random.between(1, heavy)].map(|number| number as usize);
            assert!(!admits(size, used, heavy) || used < size && admits(size, used, light));
        }
    }
}
