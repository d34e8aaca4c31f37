//! Lists the store, and advises a host to stand by, to continue a line, or to begin a chain.
//!
//! A line is *active* while its tip keeps changing, by this host's own clock. A host stands by only for an active line
//! whose last entry is in its member's log. If two hosts write, the one with the higher member ID stands down. A host does not
//! begin beside an active line of another cluster, and if two clusters write, the one with the newer chain stands down.

mod rival;
mod watched;

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use ctl::TOOL_LOGGER as LOGGER;
use follow::{Lost, Probe, Tail};
use jiff::{SignedDuration, Timestamp};
use notation::hex;

pub use watched::STALE;

use super::{chores::Finding, context::Context, descent, reports::Activity};
use crate::{
    catalog::{CHAINS_RECENT, Chain, HOLE, Line},
    error::Error,
    format::name::{ChainName, Digest, Note, Object},
    moment::show,
};
use rival::Rival;
use watched::Watched;

/// A host whose log lacks the end of a line leaves it to the others for this long. A new base would leave a gap.
const TAKEOVER: SignedDuration = SignedDuration::from_secs(50);
/// It also waits for this many surveys. After an outage of the store or of all hosts, the others have had no time yet.
const TAKEOVER_SURVEYS: u32 = 3;
/// A line that was found to be of this history is checked again after this time. A check reads a whole log segment.
const TRUST: Duration = Duration::from_secs(600);

#[derive(Clone, Copy)]
pub enum Role {
    Standby {
        may_resume: bool,
    },
    /// `chain` is its newest whole one, if it has one.
    Writer {
        chain: ChainName,
        is_whole: bool,
    },
}

pub enum Advice {
    /// Change nothing.
    Wait,
    StandBy,
    Resume(Box<Resumption>),
    /// The state of the writer's chain, and whether an operator has asked for a new base.
    Report {
        chain: ChainName,
        finding: Finding,
        is_base_wanted: bool,
    },
    /// Leave the store to the cluster that writes this chain.
    Yield(ChainName),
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
    /// Counts the surveys, which list the older abandoned chains in turn.
    turn: usize,
    /// The writers of each chain that are known to follow this history, and until when.
    trusted: HashMap<(ChainName, u64), Duration>,
    /// False while only the newest chain is watched, which is enough to stand by.
    is_thorough: bool,
    /// False until a thorough survey has ended. Only the next one shows whether a cluster with a slow clock writes.
    has_looked: bool,
    /// True if the last survey has found a line of [`Kin::Unknown`].
    was_unsure: bool,
    rival: Option<Rival>,
    /// The writer for which this host stands by.
    deferring_to: Option<u64>,
    /// The chain that has got this host's notes, and the newest one at that time.
    noted: Option<(ChainName, ChainName)>,
    /// The tip that this host cannot continue, and the surveys that have found so.
    left: Option<(Digest, u32)>,
}

enum Kin {
    Own,
    Foreign,
    /// The member's log lacks the line's last entry.
    Unknown,
}

/// The active lines that this host does not write.
#[derive(Default)]
struct Active {
    /// The tip of each other member of this cluster, and whether its chain can be restored.
    peers: Vec<(Object, bool)>,
    /// The latest time that these can restore. A time in the future counts only if its object has just appeared.
    shipped: Option<Timestamp>,
    has_foreign: bool,
    /// The oldest foreign chain that has just got a new object.
    growing: Option<ChainName>,
    is_unsure: bool,
}

impl Lookout {
    /// A chain of another cluster that has run beside this one.
    pub fn rival(&self) -> Option<ChainName> {
        self.rival.as_ref().filter(|rival| rival.is_lasting()).map(|rival| rival.chain)
    }

    pub fn survey(&mut self, cx: &Context, role: Role) -> Result<Advice, Error> {
        if cx.settings.is_write_only {
            return Ok(Advice::Found);
        }
        let own = if let Role::Writer { chain, .. } = role { Some(chain) } else { None };
        self.refresh(cx, own)?;
        // The probe follows the listing, so its commit index covers every line of this history.
        let Ok(probe) = cx.member.probe() else { return Ok(Advice::Wait) };
        let active = self.active_lines(cx, &probe, own)?;
        let prevails = |(tip, is_sound): &&(Object, bool)| match role {
            Role::Standby { .. } => true,
            Role::Writer { is_whole, .. } => {
                (!*is_sound, tip.stretch().writer) < (!is_whole, probe.member_id)
            }
        };
        let peer = active.peers.iter().rfind(prevails).map(|(tip, _)| *tip);
        // This host may be the only one that can tell which chain the peer's follows.
        let is_linked =
            |tip: Object| self.chains[&tip.chain].chain.notes().any(|note| matches!(note, Note::Follows(_)));
        if !self.is_thorough && !peer.is_some_and(is_linked) {
            self.is_thorough = true;
            return self.survey(cx, role);
        }
        self.has_looked = self.is_thorough;
        self.rival = Rival::observe(self.rival.take(), active.growing, cx);
        let was_unsure = std::mem::replace(&mut self.was_unsure, active.is_unsure);
        if let Some(chain) = peer.map(|tip| tip.chain).or(own) {
            self.add_notes(cx, chain, &probe);
        }
        let (writer, now) = (peer.map(|tip| tip.stretch().writer), cx.host.uptime());
        let is_news = std::mem::replace(&mut self.deferring_to, writer) != writer;
        if let Some(tip) = peer {
            if is_news {
                log::info!(target: LOGGER, writer:% = hex(tip.stretch().writer), chain:% = tip.chain; "standing by");
            }
            cx.reports.on_shipped(active.shipped, now);
            return Ok(Advice::StandBy);
        }
        match (role, &self.rival) {
            (Role::Writer { chain, .. }, Some(rival)) if rival.is_writing(now) && rival.chain < chain => {
                Ok(Advice::Yield(rival.chain))
            }
            (Role::Writer { chain, is_whole: true }, _) => Ok(self.report(chain)),
            (Role::Writer { .. }, _) => Ok(Advice::Wait),
            (_, Some(rival)) if rival.keeps_store(now) => Ok(Advice::Yield(rival.chain)),
            // After a restore, the old cluster's last object is recent too, but it stays the last. A member that has just
            // received a snapshot cannot find a line's last entry, but will find the next.
            _ if active.has_foreign || active.is_unsure && !was_unsure => Ok(Advice::Wait),
            (Role::Standby { may_resume }, _) => self.succeed(cx, may_resume),
        }
    }

    fn refresh(&mut self, cx: &Context, own: Option<ChainName>) -> Result<(), Error> {
        let all = cx.archive.chains()?;
        cx.check_key(&all)?;
        let oldest = self.chains.keys().next().or(all.last()).copied().filter(|_| !self.is_thorough);
        self.chains.retain(|name, _| all.binary_search(name).is_ok());
        let (furthest, now) = (self.furthest(), cx.host.uptime());
        let (mut finished, mut abandoned) = (0, Vec::new());
        for (newer, name) in all.into_iter().rev().enumerate() {
            let is_watched = finished < CHAINS_RECENT && Some(name) >= oldest || Some(name) == own;
            if !is_watched {
                self.chains.remove(&name);
                continue;
            }
            let is_urgent = [own, furthest].contains(&Some(name));
            match self.chains.get_mut(&name) {
                Some(watched) if newer >= CHAINS_RECENT && !is_urgent && watched.seems_abandoned(now) => {
                    abandoned.push(name)
                }
                Some(watched) => watched.refresh(cx, is_urgent)?,
                None => _ = self.chains.insert(name, Watched::load(cx, name)?),
            }
            if !self.chains[&name].chain.is_unfinished() {
                finished += 1;
            }
        }
        self.turn += 1;
        let due = self.turn.checked_rem(abandoned.len()).and_then(|at| self.chains.get_mut(&abandoned[at]));
        due.map_or(Ok(()), |watched| watched.reload(cx).map(drop))
    }

    fn furthest(&self) -> Option<ChainName> {
        self.chains
            .values()
            .map(|watched| &watched.chain)
            .max_by_key(|chain| chain.end())
            .map(|chain| chain.name)
    }

    fn active_lines(&mut self, cx: &Context, probe: &Probe, own: Option<ChainName>) -> Result<Active, Error> {
        let (now, unseen, mut active) =
            (cx.host.uptime(), self.furthest().filter(|_| !self.has_looked), Active::default());
        self.trusted.retain(|_, until| now < *until);
        let tips = self.chains.values().flat_map(|watched| watched.tips.values().copied());
        let tips: Vec<_> = tips.filter(|tip| now < tip.stale || unseen == Some(tip.object.chain)).collect();
        for tip in tips {
            let (name, is_own_member) = (tip.object.chain, tip.object.stretch().writer == probe.member_id);
            if is_own_member && own == Some(name) {
                continue;
            }
            match self.kin(cx, tip.object, probe)? {
                Kin::Foreign => {
                    active.has_foreign = true;
                    active.growing = active.growing.or(tip.is_new.then_some(name));
                }
                _ if is_own_member || now >= tip.stale => {}
                Kin::Unknown => active.is_unsure = true,
                Kin::Own => {
                    let chain = &self.chains[&name].chain;
                    let (until, is_sound) =
                        (tip.object.stretch().until, chain.base().is_ok() && chain.unsound().is_none());
                    active.peers.push((tip.object, is_sound));
                    if is_sound && (tip.is_new || until.duration_since(probe.time) <= HOLE) {
                        active.shipped = active.shipped.max(Some(until));
                    }
                }
            }
        }
        let sound =
            self.chains.values().map(|watched| &watched.chain).filter(|chain| chain.unsound().is_none());
        sound
            .filter(|chain| chain.name.cluster_id == probe.cluster_id)
            .filter_map(Chain::verified)
            .for_each(|time| cx.reports.on_verified(time));
        Ok(active)
    }

    fn kin(&mut self, cx: &Context, tip: Object, probe: &Probe) -> Result<Kin, Error> {
        let (last, key) = (tip.stretch().last, (tip.chain, tip.stretch().writer));
        if tip.chain.cluster_id != probe.cluster_id || last.index > probe.commit {
            self.trusted.remove(&key);
            return Ok(Kin::Foreign);
        }
        if self.trusted.contains_key(&key) {
            return Ok(Kin::Own);
        }
        match Tail::after(&cx.log, last) {
            Ok(_) => {
                self.trusted.insert(key, cx.host.uptime() + TRUST);
                Ok(Kin::Own)
            }
            Err(follow::Error::Lost(Lost::Diverged(_))) => Ok(Kin::Foreign),
            Err(follow::Error::Lost(_)) => Ok(Kin::Unknown),
            Err(error) => Err(error.into()),
        }
    }

    /// Adds what this host knows of the descent of its cluster's present chain, again whenever another chain has appeared.
    fn add_notes(&mut self, cx: &Context, own: ChainName, probe: &Probe) {
        let chains: Vec<&Chain> = self
            .chains
            .values()
            .map(|watched| &watched.chain)
            .filter(|chain| !chain.is_unfinished())
            .collect();
        let state = chains.last().map(|newest| (own, newest.name));
        if state != self.noted
            && let Some(chain) = chains.iter().find(|chain| chain.name == own)
            && let Some(notes) = descent::missing_notes(cx, &chains, chain, probe)
            && notes.iter().all(|note| cx.check(Activity::Note, cx.archive.note(own, *note)).is_some())
        {
            self.noted = state;
        }
    }

    fn report(&self, name: ChainName) -> Advice {
        let chain = self.chains.get(&name).map(|watched| &watched.chain).filter(|chain| chain.base().is_ok());
        let finding = chain.map_or(Finding::Incomplete, |chain| {
            if chain.unsound().is_some() { Finding::Damaged } else { Finding::Sound }
        });
        let is_base_wanted =
            chain.is_some_and(|chain| chain.notes().any(|note| matches!(note, Note::BaseWanted(_))));
        Advice::Report { chain: name, finding, is_base_wanted }
    }

    /// Continues the line that reaches furthest, if the member's log holds its end.
    fn succeed(&mut self, cx: &Context, may_resume: bool) -> Result<Advice, Error> {
        let end = cx.log.end()?;
        let probe = cx.member.probe()?;
        end.check(&probe)?;
        let own =
            self.chains.values_mut().filter(|watched| watched.chain.name.cluster_id == probe.cluster_id);
        let lines = own.filter_map(|watched| Some((watched.chain.best_line()?, watched)));
        let Some((known, watched)) = lines.max_by_key(|(line, _)| line.reach()) else {
            return Ok(Advice::Found);
        };
        // Objects may have been deleted since they were listed, or written with earlier times.
        if watched.reload(cx)? {
            return Ok(Advice::Wait);
        }
        let chain = &watched.chain;
        let Some(line) = chain
            .best_line()
            .filter(|line| !line.is_unsound && chain.lines().iter().all(|line| line.flaw.is_none()))
        else {
            cx.reports.on_gap(known.tip(), "the chain is damaged");
            return Ok(Advice::Found);
        };
        let (tip, last) = (line.tip(), line.last());
        if last.until.duration_since(probe.time) > HOLE {
            log::warn!(
                target: LOGGER, chain:% = tip.chain, time:% = show(last.until), writer:% = hex(last.writer);
                "skewed clock: the backup ends in this machine's future"
            );
        }
        let surveys = self.left.filter(|(left, _)| *left == tip.digest).map_or(0, |(_, surveys)| surveys);
        let is_early = surveys < TAKEOVER_SURVEYS || probe.time.duration_since(last.until).abs() < TAKEOVER;
        let anchor = line.anchors().next();
        let reason = match anchor.map(|anchor| (anchor, anchor.stretch().last)) {
            _ if tip.chain.key != cx.archive.keys.id() => "the keys have changed".to_owned(),
            Some((_, start)) if start.index > probe.commit => Lost::Diverged(start.index).to_string(),
            Some((anchor, start)) if may_resume => match Tail::after(&cx.log, start) {
                Ok((tail, _)) => {
                    let resumption =
                        Resumption { line: chain.line(anchor), tail, member_id: probe.member_id };
                    return Ok(Advice::Resume(Box::new(resumption)));
                }
                Err(follow::Error::Lost(Lost::Skipped(_) | Lost::Purged(_))) if is_early => {
                    self.left = Some((tip.digest, surveys + 1));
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
