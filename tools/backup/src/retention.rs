//! Decides which chains to delete. A chain needs no other, so deleting one breaks none.

use jiff::{SignedDuration, Timestamp};

use crate::{
    archive::Archive,
    catalog::Chain,
    error::Error,
    format::name::{ChainName, Kind, Object},
};

/// A chain that was written within this time may be another writer's, and stays whatever the settings are.
const IN_USE: SignedDuration = SignedDuration::from_mins(2);

/// A chain stays if either rule keeps it.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// Keeps the chains that hold any moment of this time before now.
    pub age: SignedDuration,
    /// Keeps this many of the newest restorable chains; at least 1.
    pub count: usize,
}

#[derive(Clone, Copy, Debug)]
pub struct Summary {
    pub name: ChainName,
    pub until: Timestamp,
    pub is_restorable: bool,
    pub is_verified: bool,
}

impl Summary {
    pub fn of(chain: &Chain) -> Summary {
        let is_restorable = chain.best_line().is_some();
        Summary {
            name: chain.name,
            until: chain.until(),
            is_restorable,
            is_verified: chain.verified().is_some(),
        }
    }
}

impl Retention {
    /// Returns the chains to delete, oldest first.
    pub fn expired(&self, mut chains: Vec<Summary>, now: Timestamp) -> Vec<ChainName> {
        chains.sort_by_key(|chain| (chain.until, chain.name));
        let restorable = || chains.iter().rev().filter(|chain| chain.is_restorable);
        let newest_verified = restorable().find(|chain| chain.is_verified);
        let kept: Vec<ChainName> =
            restorable().take(self.count).chain(newest_verified).map(|chain| chain.name).collect();
        let is_old = |chain: &&Summary| now.duration_since(chain.until) > self.age.max(IN_USE);
        chains.iter().filter(is_old).map(|chain| chain.name).filter(|name| !kept.contains(name)).collect()
    }
}

/// Deletes the base first, so that an interrupted deletion leaves nothing that looks like a shorter chain.
pub fn delete(archive: &Archive, chain: ChainName) -> Result<(), Error> {
    let (base, rest): (Vec<Object>, Vec<Object>) =
        archive.objects(chain, "")?.into_iter().partition(|object| matches!(object.kind, Kind::Base { .. }));
    for objects in [base, rest] {
        archive.store.delete(&chain.to_string(), &objects.iter().map(Object::name).collect::<Vec<_>>())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a chain, a day newer than the one before: `r` restorable, `v` verified, `x` verified but damaged.
    /// The last one ends now.
    fn expired(chains: &str, days: i64, count: usize) -> Vec<u32> {
        let day = |number: u32| Timestamp::from_second(i64::from(number) * 86_400).unwrap();
        let summary = |(random, letter): (u32, char)| Summary {
            name: ChainName { started: day(random), cluster_id: 1, key: None, random },
            until: day(random),
            is_restorable: letter != 'x',
            is_verified: letter != 'r',
        };
        let retention = Retention { age: SignedDuration::from_hours(24 * days), count };
        let doomed =
            retention.expired((0..).zip(chains.chars()).map(summary).collect(), day(chains.len() as u32 - 1));
        doomed.iter().map(|name| name.random).collect()
    }

    #[test]
    fn either_rule_keeps_a_chain() {
        assert_eq!(expired("rrrrr", 2, 1), [0, 1]);
        assert_eq!(expired("rrrrr", 0, 4), [0]);
        assert_eq!(expired("rrrrr", 1, 3), [0, 1]);
    }

    #[test]
    fn the_newest_verified_chain_stays_and_a_damaged_one_does_not_count() {
        assert_eq!(expired("vvrrr", 0, 1), [0, 2, 3]);
        assert_eq!(expired("vrxxx", 0, 1), [2, 3]);
    }
}
