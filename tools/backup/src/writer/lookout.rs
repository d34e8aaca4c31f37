//! Lists the store, and advises a host to stand by, to continue a line, or to begin a chain.
//!
//! A line is *active* while its tip keeps changing, by this host's own clock. A host stands by only for an active line
//! whose last entry is in its member's log, so that a second cluster in the same store never goes without a backup.
//! If two hosts write, the one with the higher member ID stands down.

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use ctl::TOOL_LOGGER as LOGGER;
use follow::{Lost, Probe, Tail};
use jiff::{SignedDuration, Timestamp};
use notation::hex;

use super::context::Context;
use crate::{
    catalog::{Chain, HOLE, Line},
    error::Error,
    format::name::{ChainName, Digest, Kind, Object},
    moment::show,
};

/// A line without a new object for this long is stale. With two surveys, another host takes over within 45 s.
pub const STALE: Duration = Duration::from_secs(20);
/// A host whose log lacks the end of a line leaves it to the others for this long. A new base would leave a gap.
const TAKEOVER: SignedDuration = SignedDuration::from_secs(50);
/// Only this many of the newest chains are watched. The members of a cluster that start at once begin one each.
const CHAINS_WATCHED: usize = 8;
/// After this many listings without a change, a chain is listed only in every [`COLD_PERIOD`]th survey, unless it
/// reaches furthest. Stores charge for listings.
const COLD: u32 = 12;
const COLD_PERIOD: u32 = 30;
/// A listing begins this long before the chain's end, to find the objects of a writer whose clock is behind.
const LOOK_BACK: SignedDuration = SignedDuration::from_mins(2);
/// A line that was found to be of this history is checked again after this time. A check reads a whole log segment.
const TRUST: Duration = Duration::from_secs(600);

#[derive(Clone, Copy)]
pub enum Role {
    Standby { may_resume: bool },
    Writer { is_whole: bool },
}

pub enum Advice {
    /// Change nothing.
    Wait,
    StandBy,
    Resume(Box<Resumption>),
    Found,
}

pub struct Resumption {
    pub line: Line,
    pub tail: Tail,
    pub member_id: u64,
}

#[derive(Default)]
pub struct Lookout {
    chains: BTreeMap<ChainName, Watched>,
    /// The writers of each chain that are known to follow this history, and until when.
    trusted: HashMap<(ChainName, u64), Duration>,
    /// The active tip of another history that the last survey has found.
    stranger: Option<Object>,
    /// The writer for which this host stands by.
    deferring_to: Option<u64>,
}

/// An active line of another member of this history.
struct Peer {
    tip: Object,
    is_whole: bool,
}

struct Watched {
    chain: Chain,
    /// Each tip, and the time at which it becomes stale.
    tips: BTreeMap<Digest, (Object, Duration)>,
    /// Surveys since the last change.
    quiet: u32,
}

impl Lookout {
    /// The latest time in any name.
    pub fn horizon(&self) -> Option<Timestamp> {
        self.chains.values().map(|watched| watched.chain.until().max(watched.chain.name.started)).max()
    }

    pub fn survey(&mut self, cx: &Context, role: Role) -> Result<Advice, Error> {
        if cx.settings.is_write_only {
            return Ok(Advice::Found);
        }
        self.refresh(cx)?;
        // The probe follows the listing, so its commit index covers every line of this history.
        let Ok(probe) = cx.member.probe() else { return Ok(Advice::Wait) };
        let (peers, stranger) = self.active_lines(cx, &probe)?;
        let stranger_before = std::mem::replace(&mut self.stranger, stranger);
        let prevails = |Peer { tip, is_whole }: &&Peer| match role {
            Role::Standby { .. } => true,
            Role::Writer { is_whole: own } => (!*is_whole, tip.stretch().writer) < (!own, probe.member_id),
        };
        if let Some(Peer { tip, .. }) = peers.iter().find(prevails) {
            let writer = tip.stretch().writer;
            if self.deferring_to.replace(writer) != Some(writer) {
                log::info!(target: LOGGER, writer:% = hex(writer), chain:% = tip.chain; "standing by");
            }
            return Ok(Advice::StandBy);
        }
        self.deferring_to = None;
        match (stranger, stranger_before) {
            // A member that has just received a snapshot cannot find a line's last entry, but will find the next.
            (Some(tip), None)
                if tip.chain.cluster_id == probe.cluster_id && tip.stretch().last.index <= probe.commit =>
            {
                return Ok(Advice::Wait);
            }
            // After a restore, the old cluster's last object is recent too, but it stays the last.
            (Some(tip), Some(before)) if tip.stretch().until > before.stretch().until => log::warn!(
                target: LOGGER, chain:% = tip.chain, writer:% = hex(tip.stretch().writer);
                "another cluster writes to this store; give each cluster its own URL"
            ),
            _ => {}
        }
        match role {
            Role::Standby { may_resume } => self.succeed(cx, may_resume),
            Role::Writer { .. } => Ok(Advice::Wait),
        }
    }

    fn refresh(&mut self, cx: &Context) -> Result<(), Error> {
        let names = cx.archive.chains()?;
        let names = &names[names.len().saturating_sub(CHAINS_WATCHED)..];
        self.chains.retain(|name, _| names.contains(name));
        let (now, furthest) =
            (cx.host.uptime(), self.chains.values().map(|watched| watched.chain.until()).max());
        for name in names {
            match self.chains.get_mut(name) {
                Some(watched) if watched.is_due() || Some(watched.chain.until()) == furthest => {
                    let since = watched.chain.until().saturating_sub(LOOK_BACK).unwrap_or(name.started);
                    let after =
                        if watched.chain.base().is_ok() { Kind::before_logs(since) } else { String::new() };
                    watched.chain.add(cx.archive.objects(*name, &after)?);
                    watched.note_tips(now, |_| Duration::ZERO);
                }
                Some(watched) => watched.quiet += 1,
                None => {
                    let mut watched =
                        Watched { chain: Chain::load(&cx.archive, *name)?, tips: BTreeMap::new(), quiet: 0 };
                    let age = |tip: &Object| cx.host.now().duration_since(tip.stretch().until);
                    watched.note_tips(now, |tip| age(tip).max(SignedDuration::ZERO).unsigned_abs());
                    self.chains.insert(*name, watched);
                }
            }
        }
        Ok(())
    }

    /// Returns the peers, and the newest active tip of another history.
    fn active_lines(&mut self, cx: &Context, probe: &Probe) -> Result<(Vec<Peer>, Option<Object>), Error> {
        let (now, mut peers, mut stranger) = (cx.host.uptime(), Vec::new(), None);
        self.trusted.retain(|_, until| now < *until);
        for Watched { chain, tips, .. } in self.chains.values() {
            let (is_own_cluster, is_whole) =
                (chain.name.cluster_id == probe.cluster_id, chain.base().is_ok());
            if let Some(time) = chain.verified().filter(|_| is_own_cluster) {
                cx.reports.on_verified(time);
            }
            for (tip, _) in
                tips.values().filter(|(tip, stale)| now < *stale && tip.stretch().writer != probe.member_id)
            {
                let (stretch, key) = (tip.stretch(), (chain.name, tip.stretch().writer));
                let is_peer = is_own_cluster
                    && stretch.last.index <= probe.commit
                    && (self.trusted.contains_key(&key)
                        || match Tail::after(&cx.log, stretch.last) {
                            Ok(_) => self.trusted.insert(key, now + TRUST).is_none(),
                            Err(follow::Error::Lost(lost)) => matches!(lost, Lost::Behind(_)),
                            Err(error) => return Err(error.into()),
                        });
                if !is_peer {
                    stranger = stranger
                        .filter(|other: &Object| other.stretch().until > stretch.until)
                        .or(Some(*tip));
                    continue;
                }
                peers.push(Peer { tip: *tip, is_whole });
                if is_whole {
                    cx.reports.on_shipped(stretch.until);
                }
            }
        }
        Ok((peers, stranger))
    }

    /// Continues the line that reaches furthest, if the member's log holds its end.
    fn succeed(&self, cx: &Context, may_resume: bool) -> Result<Advice, Error> {
        let end = cx.log.end()?;
        let probe = cx.member.probe()?;
        end.check(&probe)?;
        let own = self.chains.values().filter(|watched| watched.chain.name.cluster_id == probe.cluster_id);
        let Some(known) = own.filter_map(|watched| watched.chain.best_line()).max_by_key(Line::reach) else {
            return Ok(Advice::Found);
        };
        // Objects may have been deleted since they were listed.
        let chain = Chain::load(&cx.archive, known.chain())?;
        let Some(line) = chain.best_line().filter(|_| chain.lines().iter().all(|line| line.flaw.is_none()))
        else {
            cx.reports.on_gap(known.tip(), "objects of the chain are missing");
            return Ok(Advice::Found);
        };
        let (tip, last) = (line.tip(), line.last());
        if last.until.duration_since(probe.time) > HOLE {
            log::warn!(
                target: LOGGER, chain:% = tip.chain, time:% = show(last.until), writer:% = hex(last.writer);
                "skewed clock: the backup ends in this machine's future"
            );
        }
        let is_recent = probe.time.duration_since(last.until).abs() < TAKEOVER;
        // Only an entry with a request ID tells two histories apart.
        let anchor = line.logs.iter().rfind(|log| log.stretch().last.request != 0).copied();
        let reason = match anchor.map(|anchor| (anchor, anchor.stretch().last)) {
            _ if tip.chain.key != cx.archive.keys.id() => "the keys have changed".to_owned(),
            Some((_, start)) if start.index > probe.commit => Lost::Diverged(start.index).to_string(),
            Some((anchor, start)) if may_resume => match Tail::after(&cx.log, start) {
                Ok((tail, _)) => {
                    let resumption =
                        Resumption { line: chain.line(anchor), tail, member_id: probe.member_id };
                    return Ok(Advice::Resume(Box::new(resumption)));
                }
                Err(follow::Error::Lost(Lost::Skipped(_) | Lost::Purged(_))) if is_recent => {
                    return Ok(Advice::Wait);
                }
                Err(follow::Error::Lost(lost)) => lost.to_string(),
                Err(error) => return Err(error.into()),
            },
            _ => "the member's log does not continue it".to_owned(),
        };
        cx.reports.on_gap(tip, &reason);
        Ok(Advice::Found)
    }
}

impl Watched {
    fn is_due(&self) -> bool {
        self.quiet < COLD || self.quiet.is_multiple_of(COLD_PERIOD)
    }

    /// Notes the new tips. `age` estimates how long ago one was written.
    fn note_tips(&mut self, now: Duration, age: impl Fn(&Object) -> Duration) {
        let known = std::mem::take(&mut self.tips);
        self.quiet += 1;
        for tip in self.chain.tips() {
            let stale = known.get(&tip.digest).map(|(_, stale)| *stale).unwrap_or_else(|| {
                self.quiet = 0;
                now + STALE.saturating_sub(age(&tip))
            });
            self.tips.insert(tip.digest, (tip, stale));
        }
    }
}
