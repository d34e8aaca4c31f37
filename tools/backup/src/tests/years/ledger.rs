//! The truth about a store. It comes from the simulated clusters and the operator's deeds, and never from the writers' notes.

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use crate::{
    catalog::Chain,
    format::name::{ChainName, Kind, Object},
    replay::Replayed,
    tests::{
        cluster::{MEMBERS, Truth},
        world::{SWITCH_LOGS_MAX, World},
    },
};
use units::Index;

/// The metric may be this many seconds too low, which is the time that a writer has to notice a loss.
const NOTICE: f64 = 60.0;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Violation {
    Deleted,
    WrongRestore,
    FalselyGreen,
    Stuck,
}

/// A site, and the number of one of its histories.
type Life = (usize, usize);

struct Restore {
    source: Life,
    /// The log objects that each life had stored by then.
    logs: BTreeMap<Life, usize>,
}

#[derive(Default)]
pub struct Ledger {
    pub chains: BTreeMap<ChainName, Chain>,
    pub chains_deleted: usize,
    parsed: HashMap<String, Object>,
    logs: BTreeMap<Life, usize>,
    /// The highest entry of each life that can be restored.
    reach: BTreeMap<Life, Index>,
    restores: BTreeMap<Life, Restore>,
    /// The time at which each site has last added to a restorable chain.
    shipped: [Option<Duration>; 2],
}

fn life_of(sites: &[World; 2], chain: ChainName) -> Life {
    (0..2).find_map(|at| Some((at, *sites[at].shared().origins.get(&chain.random)?))).unwrap()
}

impl Ledger {
    pub fn on_wipe(&mut self) {
        self.reach.clear();
        self.chains.clear();
    }

    pub fn on_restore(&mut self, sites: &[World; 2], source: ChainName, at: usize) {
        let life = (at, sites[at].shared().cluster.histories.len() - 1);
        self.restores.insert(life, Restore { source: life_of(sites, source), logs: self.logs.clone() });
    }

    fn ancestor(&self, life: Life) -> Life {
        self.restores.get(&life).map_or(life, |restore| self.ancestor(restore.source))
    }

    /// True if an operator has restored `remaining`, and `other` has ended soon after.
    fn supersedes(&self, remaining: Life, other: Life) -> bool {
        let has_ended =
            |restore: &Restore| self.logs[&other] - restore.logs.get(&other).unwrap_or(&0) <= SWITCH_LOGS_MAX;
        remaining != other && self.restores.get(&remaining).is_some_and(has_ended)
    }

    /// Returns the chains that have got an object.
    fn list(&mut self, sites: &[World; 2]) -> Vec<ChainName> {
        let before = std::mem::take(&mut self.chains);
        let mut grown = Vec::new();
        for (folder, name) in sites[0].store.content().objects.keys() {
            let object = self.parsed.get(name).copied().unwrap_or_else(|| {
                let object = Object::parse(ChainName::parse(folder).unwrap(), name, 0).unwrap();
                *self.logs.entry(life_of(sites, object.chain)).or_default() +=
                    usize::from(matches!(object.kind, Kind::Log(_)));
                self.parsed.insert(name.clone(), object);
                grown.push(object.chain);
                object
            });
            self.chains.entry(object.chain).or_insert(Chain::empty(object.chain)).add(vec![object]);
        }
        self.chains_deleted += before.keys().filter(|name| !self.chains.contains_key(name)).count();
        grown
    }

    pub fn audit(&mut self, sites: &[World; 2]) -> Result<(), (Violation, String)> {
        let grown = self.list(sites);
        let now = sites[0].shared().uptime;
        let before = std::mem::take(&mut self.reach);
        for branch in self.chains.values().flat_map(Chain::branches).filter(|branch| branch.flaw.is_none()) {
            let life = life_of(sites, branch.chain());
            let reach = self.reach.entry(life).or_default();
            *reach = branch.last().last.index.max(*reach);
            if grown.contains(&branch.chain()) {
                self.shipped[life.0] = Some(now);
            }
        }
        for (life, index) in before {
            let continues = |remaining: &Life| {
                self.ancestor(*remaining) == self.ancestor(life) && self.supersedes(*remaining, life)
            };
            if self.reach.get(&life) < Some(&index) && !self.reach.keys().any(continues) {
                return Err((Violation::Deleted, format!("entry {index} of {life:?}")));
            }
        }
        for (site, shipped) in sites.iter().zip(self.shipped) {
            let truth = shipped.map_or(f64::INFINITY, |time| (now - time).as_secs_f64());
            for n in (0..MEMBERS).filter(|n| site.writers[*n].is_some()) {
                let age = site.metric(n, "last_shipped_age_seconds");
                if age + NOTICE < truth {
                    return Err((
                        Violation::FalselyGreen,
                        format!("member {n} says {age} s instead of {truth} s"),
                    ));
                }
            }
        }
        Ok(())
    }

    /// A restore gives a state that the cluster had. Without a choice, that is the newest of the only cluster that can be meant.
    pub fn judge(
        &self,
        sites: &[World; 2],
        restored: &mut Replayed,
        was_chosen: bool,
    ) -> Result<(), (Violation, String)> {
        let life = life_of(sites, restored.chain);
        let index = restored.replica.index();
        let truth =
            sites[life.0].shared().cluster.histories[life.1].get(..index.0 as usize).map(Truth::after);
        let is_passed_over = |(other, reach): (&Life, &Index)| {
            if *other == life { *reach > index } else { !self.supersedes(life, *other) }
        };
        if truth != Some(Truth::of(&mut restored.replica))
            || !was_chosen && self.reach.iter().any(is_passed_over)
        {
            return Err((
                Violation::WrongRestore,
                format!("entry {index} of {life:?} in {}, among {:?}", restored.chain, self.reach),
            ));
        }
        Ok(())
    }
}
