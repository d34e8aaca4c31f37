//! The chains that a host watches, kept current with few requests.

use std::collections::BTreeMap;

use super::watched::WatchedChain;
use crate::{
    catalog::{CHAINS_RECENT, Chain},
    error::Error,
    format::name::ChainName,
    writer::context::Context,
};

/// The part of the store that is watched. It only grows.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Scope {
    /// Only the newest chain, which is enough to stand by.
    #[default]
    Newest,
    /// The recent chains, for the first time. Only the next round shows whether a cluster with a slow clock writes.
    Widened,
    Recent,
}

#[derive(Default)]
pub struct Listing {
    pub scope: Scope,
    pub chains: BTreeMap<ChainName, WatchedChain>,
    /// Counts the rounds, which list the older abandoned chains in turn.
    turn: usize,
}

impl Listing {
    /// Oldest first, and without the empty folders.
    pub fn iter(&self) -> impl Iterator<Item = &Chain> {
        self.chains.values().map(|watched| &watched.chain).filter(|chain| !chain.is_empty())
    }

    /// The chain that ends last.
    pub fn furthest(&self) -> Option<ChainName> {
        self.iter().max_by_key(|chain| chain.end()).map(|chain| chain.name)
    }

    pub fn refresh(&mut self, cx: &Context, own: Option<ChainName>) -> Result<(), Error> {
        let all = cx.archive.chains()?;
        let oldest = match self.scope {
            Scope::Newest => self.chains.keys().next().or(all.last()).copied(),
            Scope::Widened | Scope::Recent => None,
        };
        self.chains.retain(|name, _| all.binary_search(name).is_ok());

        let furthest = self.furthest();
        let now = cx.host.uptime();
        let mut finished = 0;
        let mut newest = None;
        let mut abandoned = Vec::new();
        for (newer_count, name) in all.into_iter().rev().enumerate() {
            let is_recent = finished < CHAINS_RECENT && (Some(name) >= oldest || newest.is_none());
            let is_watched = is_recent || Some(name) == own;
            if !is_watched {
                self.chains.remove(&name);
                continue;
            }

            let is_urgent = [own, furthest].contains(&Some(name));
            match self.chains.get_mut(&name) {
                Some(watched)
                    if newer_count >= CHAINS_RECENT && !is_urgent && watched.seems_abandoned(now) =>
                {
                    abandoned.push(name)
                }
                Some(watched) => watched.refresh(cx, is_urgent)?,
                None => _ = self.chains.insert(name, WatchedChain::load(cx, name)?),
            }

            let chain = &self.chains[&name].chain;
            if !chain.is_empty() {
                newest.get_or_insert(name);
            }
            if !chain.is_unfinished() {
                finished += 1;
            }
        }
        cx.check_key(newest)?;

        // There may be any number of abandoned chains, so each round lists only one of them.
        self.turn += 1;
        let due = self.turn.checked_rem(abandoned.len()).and_then(|at| self.chains.get_mut(&abandoned[at]));
        if let Some(watched) = due {
            watched.reload(cx)?;
        }
        Ok(())
    }
}
