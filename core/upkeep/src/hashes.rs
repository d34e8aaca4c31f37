//! Compares the hash of this member's keys with its peers' at a regular interval.
//!
//! Every member runs its own rounds and judges only itself, so the check also works under a Go leader. A round first asks
//! the peers for their status, and then for their hashes at a revision that a majority has reached.
//!
//! A mismatch counts when the next round, which follows soon, shows it too. It is weak evidence of damage, because two
//! members can share a bug. [`Round::obstacle`] lists what else a repair needs. No alarm is raised, so writes go on.

use crate::{
    Context, Event, Outputs, Response,
    status::{self, Process},
    survey::{self, Survey},
};
use member::{Fault, Member, Part, reader::ReadJob};
use messages::process::Status;
use mvcc::{HashJob, HashKv};
use proto::etcdserverpb::AlarmType;
use seeded::Rng;
use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
};

/// Identifies the reader job that computes this member's hash.
pub const TAG: u64 = crate::TOKENS[0];

/// Election timeouts before an inconclusive round is repeated. A lagging peer usually catches up in that time.
const RETRY_TIMEOUTS: u64 = 2;
/// Maximum repetitions of a round, because each makes all members read their whole database.
const RETRIES_MAX: u32 = 3;
/// Rounds per interval while a mismatch lasts, so that the alert ends soon after a repair.
const ROUNDS_PER_INTERVAL_AFTER_MISMATCH: u64 = 12;

#[derive(Debug)]
struct Round {
    /// This member's status at the start of the round.
    own: Status,
    /// The peers whose status is awaited, by the token of the request.
    pending: BTreeMap<u64, u64>,
    /// The peers' statuses by member ID. Go etcd and earlier builds have none.
    statuses: BTreeMap<u64, Status>,
    survey: Option<Survey>,
    own_hash: Option<u32>,
}

impl Round {
    fn start(process: &Process, cx: &Context<'_>, out: &mut Outputs) -> Round {
        let own = status::describe(process, cx);
        let peers = cx.member.state().members().iter().filter(|peer| peer.id != own.member_id);
        let timeout_ms = cx.member.settings().election_ms;
        let pending = peers
            .map(|peer| {
                (
                    status::get(&peer.peer_urls, messages::process::PATH, String::new(), timeout_ms, cx, out),
                    peer.id,
                )
            })
            .collect();
        Round { own, pending, statuses: BTreeMap::new(), survey: None, own_hash: None }
    }

    /// Chooses a revision that this member and a majority have reached. A peer without a status has had a heartbeat
    /// interval to reach this member's.
    fn revision(&self, member: &Member) -> i64 {
        let state = member.state();
        let reached = |id| self.statuses.get(&id).unwrap_or(&self.own).revision;
        let mut revisions: Vec<i64> = state.members().voters().map(|voter| reached(voter.id)).collect();
        revisions.sort_unstable_by(|a, b| b.cmp(a));
        let common =
            revisions.get(survey::quorum(member) - 1).map(|revision| self.own.revision.min(*revision));
        let can_hash =
            |revision: &i64| *revision > state.mvcc().compact_revision() && *revision <= state.revision();
        common.filter(can_hash).unwrap_or(state.revision())
    }

    fn start_hashing(&mut self, cx: &mut Context<'_>, out: &mut Outputs) {
        let at = (self.revision(cx.member), cx.member.state().mvcc().compact_revision());
        let survey = Survey::start(|id| id != self.own.member_id, at, cx, out);
        match cx.member.state_mut().hash_kv(survey.asked_revision()) {
            Ok(HashJob::Work(work)) => cx.jobs.reads.push(ReadJob::HashKv { tag: TAG, work }),
            other => unreachable!("a revision after the last compaction is hashed from its rows: {other:?}"),
        }
        self.survey = Some(survey);
    }

    /// Drops the differing hashes that a running compaction can explain. If no key is left, a hash includes the rows
    /// that the compaction has yet to delete.
    fn drop_unsettled(&self, survey: &mut Survey, own_hash: u32) {
        let is_compacting =
            |id| self.own.is_compacting || self.statuses.get(&id).is_some_and(|peer| peer.is_compacting);
        let count = survey.hashes.len();
        survey.hashes.retain(|id, hash| *hash == own_hash || !is_compacting(*id));
        survey.has_gaps |= survey.hashes.len() < count;
    }

    /// Changes the hash of a peer that had applied the same entries as this member, but with another result. The hashes
    /// alone do not show that: they cover only keys, and only up to the lower revision.
    fn mix_in_statuses(&self, survey: &mut Survey) {
        let digest = |status: &Status| {
            BuildHasherDefault::<DefaultHasher>::new().hash_one((status.revision, status.counts)) as u32
        };
        for (id, hash) in &mut survey.hashes {
            if let Some(peer) = self.statuses.get(id).filter(|peer| peer.index == self.own.index) {
                *hash ^= digest(peer) ^ digest(&self.own);
            }
        }
    }

    /// Returns the reason why this member must not replace its database by a copy with the `majority` hash.
    fn obstacle(&self, survey: &Survey, majority: u32, member: &Member) -> Option<&'static str> {
        let members = member.state().members();
        let peers = || members.voters().filter(|voter| voter.id != self.own.member_id);
        let rank = |id| members.get(id).map(|member| (member.is_learner, id));
        let goes_before =
            |(id, hash): (&u64, &u32)| *hash != majority && rank(*id) < rank(self.own.member_id);
        if self.statuses.values().chain([&self.own]).any(|status| status.has_corruption_checks)
            || member.state().alarms().any(AlarmType::Corrupt)
        {
            Some("etcd's corruption checks decide")
        } else if peers().any(|voter| !survey.hashes.contains_key(&voter.id)) {
            Some("a voter has reported no hash")
        } else if peers()
            .any(|voter| self.statuses.get(&voter.id).is_none_or(|peer| peer.build != self.own.build))
        {
            Some("the voters run different builds")
        } else if survey.hashes.iter().any(goes_before) {
            Some("another member is repaired first")
        } else {
            None
        }
    }
}

#[derive(Debug)]
pub struct HashCheck {
    interval_ms: u64,
    /// `None` until the first tick.
    next_round_ms: Option<u64>,
    round: Option<Round>,
    retries: u32,
    /// The peers whose last comparable hash differed from this member's.
    suspects: BTreeSet<u64>,
    /// The suspects whose hash before that differed too.
    differing: BTreeSet<u64>,
    /// True if a majority agreed on another hash than this member's in the last round.
    was_outvoted: bool,
}

impl HashCheck {
    pub fn new(interval_ms: u64) -> HashCheck {
        HashCheck {
            interval_ms,
            next_round_ms: None,
            round: None,
            retries: 0,
            suspects: BTreeSet::new(),
            differing: BTreeSet::new(),
            was_outvoted: false,
        }
    }

    pub fn tick(&mut self, process: &Process, cx: &mut Context<'_>, out: &mut Outputs) -> Result<(), Fault> {
        // Members that start together must not hash together.
        let first_ms =
            || cx.now_ms + Rng::new(process.number).between(self.interval_ms / 2, self.interval_ms);
        let is_due = cx.now_ms >= *self.next_round_ms.get_or_insert_with(first_ms);
        // A cluster's only member compares nothing, but must end the alert about a peer that was removed.
        let has_work = cx.member.state().members().len() > 1 || !self.suspects.is_empty();
        match &mut self.round {
            None if is_due && has_work && cx.member.is_published() => {
                self.round = Some(Round::start(process, cx, out));
            }
            Some(round @ Round { survey: None, .. }) if round.pending.is_empty() => {
                round.start_hashing(cx, out)
            }
            Some(round @ Round { own_hash: Some(_), .. }) => {
                if let Some((survey, own_hash)) =
                    round.survey.take_if(|survey| survey.is_complete()).zip(round.own_hash)
                {
                    let round = self.round.take().expect("matched above");
                    return self.conclude(&round, survey, own_hash, cx, out);
                }
            }
            _ => {}
        }
        Ok(())
    }

    pub fn on_response(&mut self, token: u64, response: &Response) {
        let Some(round) = &mut self.round else { return };
        if let Some(survey) = &mut round.survey {
            survey.on_response(token, response);
        } else if let Some(peer) = round.pending.remove(&token) {
            let is_peer =
                |status: &Status| (status.cluster_id, status.member_id) == (round.own.cluster_id, peer);
            round.statuses.extend(status::parse(response).filter(is_peer).map(|status| (peer, status)));
        }
    }

    pub fn on_own_hash(&mut self, hash: HashKv) {
        if let Some(round) = &mut self.round {
            round.own_hash = Some(hash.hash);
        }
    }

    fn conclude(
        &mut self,
        round: &Round,
        mut survey: Survey,
        own_hash: u32,
        cx: &Context<'_>,
        out: &mut Outputs,
    ) -> Result<(), Fault> {
        round.drop_unsettled(&mut survey, own_hash);
        round.mix_in_statuses(&mut survey);
        self.record(&survey, own_hash, cx.member);
        out.events
            .push(Event::HashesCompared { compared: survey.hashes.len(), differing: self.differing.len() });
        let majority = survey.majority_hash(cx.member).filter(|hash| *hash != own_hash);
        let was_outvoted = std::mem::replace(&mut self.was_outvoted, majority.is_some());
        self.plan_next_round(survey.has_gaps || self.was_outvoted && !was_outvoted, cx);

        let differing: Vec<u64> =
            survey.hashes.keys().copied().filter(|id| self.differing.contains(id)).collect();
        if differing.is_empty() {
            return Ok(());
        }
        let obstacle = match majority {
            Some(hash) if was_outvoted => round.obstacle(&survey, hash, cx.member),
            _ => Some("no majority has agreed on other data twice"),
        };
        let peers = survey::names(differing, cx.member);
        let revision = survey.revision;
        let action = obstacle.map_or("none: this member replaces its database".to_owned(), |obstacle| {
            format!(
                "this member keeps its data, because {obstacle}; if the mismatch lasts, find the odd member with \
                 `etcdctl endpoint hashkv --cluster` and replace it"
            )
        });
        log::error!(
            peers, revision, "compact-revision" = survey.compact_revision, hash = own_hash, action, see = "docs/recovery.md";
            "this member's keys differ from a peer's"
        );
        match obstacle {
            Some(_) => Ok(()),
            None => Err(Fault::Damage {
                part: Part::Database,
                evidence: format!(
                    "the hash of the data at revision {revision} differs from a majority's ({peers})"
                ),
            }),
        }
    }

    fn record(&mut self, survey: &Survey, own_hash: u32, member: &Member) {
        for (&peer, &hash) in &survey.hashes {
            if hash == own_hash {
                self.suspects.remove(&peer);
            } else if !self.suspects.insert(peer) {
                self.differing.insert(peer);
            }
        }
        self.suspects.retain(|peer| member.state().members().get(*peer).is_some());
        self.differing.retain(|peer| self.suspects.contains(peer));
    }

    fn plan_next_round(&mut self, is_inconclusive: bool, cx: &Context<'_>) {
        let repeats = (is_inconclusive || self.suspects != self.differing) && self.retries < RETRIES_MAX;
        self.retries = if repeats { self.retries + 1 } else { 0 };
        let retry_ms = RETRY_TIMEOUTS * cx.member.settings().election_ms;
        let pause_ms = match repeats {
            true => retry_ms,
            false if self.suspects.is_empty() => self.interval_ms,
            false => retry_ms.max(self.interval_ms / ROUNDS_PER_INTERVAL_AFTER_MISMATCH),
        };
        self.next_round_ms = Some(cx.now_ms + pause_ms.min(self.interval_ms));
    }
}
