//! The decision: whether and how a member starts.
//!
//! The rows are tried from top to bottom, as in the table of `ARCHITECTURE.md`. Inside this module, `Err` holds the decision of
//! a row that has ended the search, so `?` reads as "unless that row applies".
//!
//! `tests/models/founding.pml` checks the rows of `auto`.

mod empty;
mod repair;

use crate::{Decision, Flags, InitialState, Learned, Opening, Question, Refusal, Step};
use call::peer;
use data_dir::{Damage, DamageMarker, Data, Found, Marker, Part, Past, Stage};
use member::restart;
use upkeep::repair::of_member;

type Row<T> = Result<T, Decision>;

struct Case<'a> {
    flags: &'a Flags,
    found: &'a Found,
    learned: &'a Learned,
}

/// Decides the next move of a start. It reads and changes nothing.
pub fn decide(flags: &Flags, found: &Found, learned: &Learned) -> Decision {
    Case { flags, found, learned }.opening().map_or_else(|decision| decision, Decision::Open)
}

/// Returns the answer, or else asks the question.
fn answer<T>(answer: &Option<T>, question: impl FnOnce() -> Question) -> Row<&T> {
    answer.as_ref().ok_or_else(|| Decision::Ask(question()))
}

impl Case<'_> {
    fn opening(&self) -> Row<Opening> {
        let Case { flags, found, learned } = self;
        if let Some(unfinished) = found.unfinished {
            return Err(Decision::Take(Step::Finish(unfinished)));
        }
        if let Some(newer) = &found.newer {
            return Err(Refusal::NewerData(newer.clone()).into());
        }

        let is_forced = self.is_forced()?;
        self.check_bans(is_forced)?;
        self.check_takeover(is_forced)?;

        if let Some(damage) = &learned.damage {
            return self.repair(damage, is_forced);
        }
        if let Some(opening) = self.without_member_under_auto()? {
            return Ok(opening);
        }
        if let Some(opening) = self.unfinished_repair(is_forced)? {
            return Ok(opening);
        }
        if let Some(damage) = &found.unreadable {
            return self.repair(damage, is_forced);
        }

        let (log, database) = (flags.layout.wal_dir.clone(), flags.layout.snap_dir.clone());
        match found.data {
            Data::Present | Data::Unused if is_forced => Ok(Opening::Force),
            Data::Present | Data::Unused => Ok(Opening::Resume),
            // The record of an earlier `--force-new-cluster` is on the missing volume too.
            Data::LogOnly { is_whole: true } if !is_forced => Ok(Opening::Resume),
            Data::LogOnly { .. } => Err(Refusal::VolumeMissing { empty: database, other: log }.into()),
            Data::DatabaseOnly if flags.layout.is_split() => {
                Err(Refusal::VolumeMissing { empty: log, other: database }.into())
            }
            Data::DatabaseOnly => {
                let error = restart::Error::LogMissing { data: database.display().to_string() };
                self.repair(&Damage::new(Part::Log, &flags.layout, error), is_forced)
            }
            Data::Missing => match flags.state {
                InitialState::New => self.bootstrap(),
                InitialState::Existing => self.join(),
                InitialState::Auto => self.assemble(),
            },
        }
    }

    /// True if `--force-new-cluster` acts at this start.
    ///
    /// If the flag were left in a systemd unit, each restart would drop the members added since. So it acts only on data, and only
    /// if the last start did not have it. Managers of two hosts give the flag at each loss of the other host, so it also acts if
    /// the only other voter is gone. With more voters, a power cut would make each of them a cluster of its own.
    fn is_forced(&self) -> Row<bool> {
        if !self.flags.forces_new_cluster || self.found.data == Data::Missing {
            return Ok(false);
        }

        match (self.found.was_force_set, &self.found.partner) {
            (false, _) => Ok(true),
            (true, None) => Ok(false),
            (true, Some(partner)) => {
                answer(&self.learned.answers.partner, || Question::Partner(of_member(partner))).copied()
            }
        }
    }

    /// Keeps data from starting again once it is known not to be the member's. A supervisor restarts a member until the others
    /// happen to be down. A copy would then take the original's place, and a second cluster would serve its empty store.
    fn check_bans(&self, is_forced: bool) -> Row<()> {
        let layout = &self.flags.layout;
        let data_dir = layout.data_dir().to_owned();
        if self.found.is_cloned {
            return Err(Refusal::Cloned { data_dir, marker: layout.marker(Marker::Cloned) }.into());
        }

        match self.found.stray {
            // The member is treated as if the peer had answered before the bootstrap.
            Some(Past::Bootstrap) => {
                self.remember(|| "a peer has reported that this member had run before".to_owned())?;
                Err(Decision::Take(Step::UndoBootstrap))
            }
            Some(Past::Empty) if !(is_forced && self.found.data.has_log()) => {
                let spent_force = self.found.was_force_set.then(|| layout.marker(Marker::ForceUsed));
                Err(Refusal::Stray { data_dir, spent_force }.into())
            }
            // The operator wants restored data. Its marker only makes the member wait longer for its former peers.
            Some(Past::Empty | Past::Restored) | None => Ok(()),
        }
    }

    /// Refuses to take over from Go etcd beside Go members that apply transactions differently. Quorate could not agree with all.
    fn check_takeover(&self, is_forced: bool) -> Row<()> {
        let Some(ids) = self.found.ids.filter(|_| self.found.has_users_of_go && !is_forced) else {
            return Ok(());
        };

        let others = || self.members().filter(|member| member.id != ids.member_id).collect();
        let go = answer(&self.learned.answers.go_versions, || Question::GoVersions(others()))?;
        match messages::apply_checks::conflict(go.iter().map(|(name, version)| (&name[..], &version[..]))) {
            Some(advice) => Err(Refusal::Takeover(advice).into()),
            None => Ok(()),
        }
    }

    /// Under `auto`, a host without a WAL gets a new ID instead of a repair. Its database stays in place until a cluster has
    /// admitted it, because `--wal-dir` may just be wrong.
    fn without_member_under_auto(&self) -> Row<Option<Opening>> {
        let is_moving = |marker: &DamageMarker| matches!(marker.stage, Stage::MoveAside | Stage::CreateLog);
        if self.flags.state != InitialState::Auto || self.found.repair.as_ref().is_some_and(is_moving) {
            return Ok(None);
        }

        match self.found.data {
            Data::Unused => Err(Decision::Take(Step::SetAside)),
            Data::Missing | Data::DatabaseOnly => self.assemble().map(Some),
            Data::LogOnly { .. } | Data::Present => Ok(None),
        }
    }

    /// Stores evidence of an earlier cluster, unless there is some already.
    fn remember(&self, evidence: impl FnOnce() -> String) -> Row<()> {
        match self.found.earlier_cluster {
            Some(_) => Ok(()),
            None => Err(Decision::Take(Step::Remember(evidence()))),
        }
    }

    /// The members in the database.
    fn members(&self) -> impl Iterator<Item = peer::Member> {
        self.found.members.iter().map(of_member)
    }
}
