//! A chain whose end is listed again and again, to learn which of its branches are being written.

use std::{collections::BTreeMap, time::Duration};

use jiff::{SignedDuration, Timestamp};

use crate::{
    catalog::Chain,
    error::Error,
    format::name::{ChainName, Digest, Object},
    writer::context::Context,
};

/// A branch without a new object for this long is stale. With two rounds, another host takes over within 45 s.
pub const WRITER_TIMEOUT: Duration = Duration::from_secs(20);
/// After this many listings without a change, a chain is *cold*: it is listed only in every [`COLD_PERIOD`]th round.
/// Stores charge for listings.
const COLD_AFTER_ROUNDS: u32 = 12;
const COLD_PERIOD: u32 = 30;

pub struct WatchedChain {
    pub chain: Chain,
    pub tips: BTreeMap<Digest, Tip>,
    /// The time in the tips that have appeared last. It falls if a writer's clock is set back.
    time: Timestamp,
    /// Rounds since the last change.
    quiet: u32,
}

/// The last log object of a branch.
#[derive(Clone, Copy)]
pub struct Tip {
    pub object: Object,
    /// The uptime at which its writer no longer counts as active.
    pub stale_at: Duration,
    /// True if it has appeared between the last two listings.
    pub is_new: bool,
}

impl WatchedChain {
    pub fn load(cx: &Context, name: ChainName) -> Result<WatchedChain, Error> {
        let chain = Chain::load(&cx.archive, name)?;
        // Only this first listing relies on the writer's clock. Later tips are timed from when they appear.
        let tip = |object: Object| {
            let age = cx.host.now().duration_since(object.range().until).max(SignedDuration::ZERO);
            (
                object.digest,
                Tip {
                    object,
                    stale_at: cx.host.uptime() + WRITER_TIMEOUT.saturating_sub(age.unsigned_abs()),
                    is_new: false,
                },
            )
        };
        let tips: BTreeMap<Digest, Tip> = chain.tips().into_iter().map(tip).collect();

        let furthest =
            tips.values().map(|tip| tip.object.range()).max_by_key(|end| (end.last.index, end.until));
        Ok(WatchedChain {
            chain,
            tips,
            time: furthest.map_or(Timestamp::UNIX_EPOCH, |end| end.until),
            quiet: 0,
        })
    }

    /// Lists the end, unless the chain is cold, and the base if the chain is being written.
    pub fn refresh(&mut self, cx: &Context, is_urgent: bool) -> Result<(), Error> {
        if !is_urgent && self.quiet >= COLD_AFTER_ROUNDS && !self.quiet.is_multiple_of(COLD_PERIOD) {
            self.quiet += 1;
            return Ok(());
        }

        self.chain.list_end(&cx.archive, self.time)?;
        if self.update_tips(cx.host.uptime()) || is_urgent || self.chain.base().is_err() {
            self.chain.list_base(&cx.archive)?;
        }
        Ok(())
    }

    /// True if the chain is unfinished, and all its branches are stale. Its writer may still come back.
    pub fn seems_abandoned(&self, now: Duration) -> bool {
        self.chain.is_unfinished() && self.tips.values().all(|tip| now >= tip.stale_at)
    }

    /// Lists all objects anew. Returns true if that shows a new tip.
    pub fn reload(&mut self, cx: &Context) -> Result<bool, Error> {
        self.chain = Chain::load(&cx.archive, self.chain.name)?;
        Ok(self.update_tips(cx.host.uptime()))
    }

    /// Returns true if a new tip has appeared.
    fn update_tips(&mut self, now: Duration) -> bool {
        let known = std::mem::take(&mut self.tips);
        for object in self.chain.tips() {
            let stale_at = known.get(&object.digest).map(|tip| tip.stale_at);
            self.tips.insert(
                object.digest,
                Tip {
                    object,
                    stale_at: stale_at.unwrap_or(now + WRITER_TIMEOUT),
                    is_new: stale_at.is_none(),
                },
            );
        }

        let time = self.tips.values().filter(|tip| tip.is_new).map(|tip| tip.object.range().until).min();
        match time {
            Some(time) => {
                self.time = time;
                self.quiet = 0;
            }
            None => self.quiet += 1,
        }
        time.is_some()
    }
}
