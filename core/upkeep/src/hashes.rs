//! Compares the hash of this member's keys with its peers' at a regular interval.
//!
//! Every member runs its own rounds and judges only itself, so the check also works under a Go leader. A round first asks
//! the peers for their status, and then for their hashes at a revision that a majority has reached. It ends with the statuses
//! once more, because a peer may have become a copy before it gave its hash.
//!
//! A mismatch counts when the next round, which follows soon, shows it too. It is weak evidence of damage, because two
//! members can share a bug. A member is *outvoted* only by a majority of independent [`witnesses`], and
//! [`Round::obstacle`] lists what else a repair needs. No alarm is raised, so writes go on.

use crate::{
    Context, Event, Outputs, Response,
    status::{self, Process},
    survey::{self, Patience, Survey},
    witnesses,
};
use member::{
    Fault, Member, Part,
    reader::{Pace, ReadJob},
    restart::copy_note::UNKNOWN_SOURCE,
};
use messages::process::Status;
use mvcc::{HashJob, HashKv};
use proto::etcdserverpb::AlarmType;
use seeded::Rng;
use std::collections::{BTreeMap, BTreeSet};

/// Identifies the reader job that computes this member's hash.
pub const TAG: u64 = crate::TOKENS[0];

/// Election timeouts before an inconclusive round is repeated. A lagging peer usually catches up in that time.
const RETRY_TIMEOUTS: u64 = 2;
/// Maximum repetitions of a round, because each makes all members read their whole database.
const RETRIES_MAX: u32 = 3;
/// Rounds per interval while a mismatch lasts, so that the alert ends soon after a repair. A copied database is compared
/// as soon.
const ROUNDS_PER_INTERVAL_AFTER_MISMATCH: u64 = 12;
/// The share of a member's time that the rounds of all members may take. A large database makes the pauses longer.
const BUSY_PERCENT_MAX: u64 = 2;

#[derive(Debug)]
struct Round {
    /// This member's status at the start of the round.
    own: Status,
    /// The peers whose status is awaited, by the token of the request.
    pending: BTreeMap<u64, u64>,
    /// The members' statuses by ID, this member's included. Go etcd and earlier builds have none.
    statuses: BTreeMap<u64, Status>,
    /// The peers that have not told the same origin of their database both times.
    doubtful: BTreeSet<u64>,
    /// True once the statuses are requested for the second time.
    is_closing: bool,
    /// The round says nothing about a database that has arrived since.
    snapshots_installed: u64,
    survey: Option<Survey>,
    hashing_since_ms: u64,
    own_hash: Option<u32>,
}

/// Returns the members by the tokens of the requests.
fn ask_statuses(is_asked: impl Fn(u64) -> bool, cx: &Context<'_>, out: &mut Outputs) -> BTreeMap<u64, u64> {
    let (path, timeout_ms) = (messages::process::PATH, cx.member.settings().election_ms);
    let peers = cx.member.state().members().iter().filter(|peer| is_asked(peer.id));
    peers
        .map(|peer| (status::get(&peer.peer_urls, path, String::new(), timeout_ms, cx, out), peer.id))
        .collect()
}

impl Round {
    fn start(process: &Process, cx: &Context<'_>, out: &mut Outputs) -> Round {
        let own = status::describe(process, cx);
        let pending = ask_statuses(|id| id != own.member_id, cx, out);
        let (statuses, snapshots_installed) =
            ([(own.member_id, own.clone())].into(), cx.member.snapshots_installed());
        Round {
            own,
            pending,
            statuses,
            doubtful: BTreeSet::new(),
            is_closing: false,
            snapshots_installed,
            survey: None,
            hashing_since_ms: 0,
            own_hash: None,
        }
    }

    fn on_status(&mut self, peer: u64, response: &Response) {
        let is_peer = |status: &Status| (status.cluster_id, status.member_id) == (self.own.cluster_id, peer);
        match status::parse(response).filter(is_peer) {
            Some(status) if !self.is_closing => _ = self.statuses.insert(peer, status),
            Some(status) if status.copied_from == self.source_of(peer) => {}
            // Go etcd has no status, and is taken for an original.
            None if response.as_ref().is_ok_and(|response| response.status == 404) => {}
            _ => _ = self.doubtful.insert(peer),
        }
    }

    fn source_of(&self, id: u64) -> Option<u64> {
        if self.doubtful.contains(&id) { Some(UNKNOWN_SOURCE) } else { self.statuses.get(&id)?.copied_from }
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

    /// Returns false if this member cannot hash its rows at the chosen revision. As in Go, a compaction at revision 0
    /// leaves its hash in the place of the current one.
    fn start_hashing(&mut self, cx: &mut Context<'_>, out: &mut Outputs) -> bool {
        let at = (self.revision(cx.member), cx.member.state().mvcc().compact_revision());
        let survey = Survey::start(|id| id != self.own.member_id, at, Patience::resting(cx.member), cx, out);
        let Ok(HashJob::Work(work)) = cx.member.state_mut().hash_kv(survey.asked_revision()) else {
            return false;
        };
        cx.jobs.reads.push(ReadJob::HashKv { tag: TAG, work, pace: Pace::Resting });
        self.hashing_since_ms = cx.now_ms;
        self.survey = Some(survey);
        true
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

    /// Returns the hash for which a majority of the voters vouches independently. `survey` includes this member.
    fn proven_hash(&self, survey: &Survey, member: &Member) -> Option<u32> {
        let is_voter = |id: &u64| member.state().members().get(*id).is_some_and(|member| !member.is_learner);
        let witnesses =
            |hash| witnesses::count(survey.members_with(hash).filter(is_voter), |id| self.source_of(id));
        survey.majority_hash(member).filter(|hash| witnesses(*hash) >= survey::quorum(member))
    }

    /// True if this member's copy has the hash of a member of another origin, or that of all voters. In the second case
    /// all may be copies of one, but none is left to contradict them.
    fn confirms_copy(&self, survey: &Survey, own_hash: u32, member: &Member) -> bool {
        let agrees = |id| survey.hashes.get(&id) == Some(&own_hash);
        witnesses::count(survey.members_with(own_hash), |id| self.source_of(id)) > 1
            || member.state().members().voters().all(|voter| agrees(voter.id))
    }

    /// Returns the reason why this member must not replace its database by a copy with the `majority` hash.
    fn obstacle(&self, survey: &Survey, majority: u32, member: &Member) -> Option<&'static str> {
        let members = member.state().members();
        let peers = || members.voters().filter(|voter| voter.id != self.own.member_id);
        let rank = |id| members.get(id).map(|member| (member.is_learner, id));
        let goes_before =
            |(id, hash): (&u64, &u32)| *hash != majority && rank(*id) < rank(self.own.member_id);
        if self.statuses.values().any(|status| status.has_corruption_checks)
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
    /// The time that this member's own hashes have taken since the last long pause, without their rests.
    busy_ms: u64,
    /// The peers whose last comparable hash differed from this member's.
    suspects: BTreeSet<u64>,
    /// The suspects whose hash before that differed too.
    differing: BTreeSet<u64>,
    /// True if a majority agreed on another hash than this member's in the last round.
    was_outvoted: bool,
    /// True if it did so in the round before too.
    is_outvoted: bool,
    /// The snapshots that the member had installed at the last tick.
    snapshots_installed: u64,
    /// A hash confirms a copy only if it reaches this revision, which the member had at its start or its last snapshot.
    copy_revision: Option<i64>,
}

impl HashCheck {
    pub fn new(interval_ms: u64) -> HashCheck {
        HashCheck {
            interval_ms,
            next_round_ms: None,
            round: None,
            retries: 0,
            busy_ms: 0,
            suspects: BTreeSet::new(),
            differing: BTreeSet::new(),
            was_outvoted: false,
            is_outvoted: false,
            snapshots_installed: 0,
            copy_revision: None,
        }
    }

    pub fn is_outvoted(&self) -> bool {
        self.is_outvoted
    }

    /// Makes the next round begin at this time, unless it is due earlier.
    pub fn compare_by(&mut self, at_ms: u64) {
        self.next_round_ms = Some(self.next_round_ms.map_or(at_ms, |planned_ms| planned_ms.min(at_ms)));
    }

    pub fn tick(&mut self, process: &Process, cx: &mut Context<'_>, out: &mut Outputs) -> Result<(), Fault> {
        // Members that start together must not hash together.
        let first_ms =
            || cx.now_ms + Rng::new(process.number).between(self.interval_ms / 2, self.interval_ms);
        let is_due = cx.now_ms >= *self.next_round_ms.get_or_insert_with(first_ms);
        let installed = cx.member.snapshots_installed();
        if std::mem::replace(&mut self.snapshots_installed, installed) != installed {
            (self.was_outvoted, self.is_outvoted, self.copy_revision) = (false, false, None);
            self.compare_by(cx.now_ms + self.interval_ms / ROUNDS_PER_INTERVAL_AFTER_MISMATCH);
        }
        self.copy_revision.get_or_insert(cx.member.state().revision());
        // A cluster's only member compares nothing, but must end the alert about a peer that was removed.
        let has_work = cx.member.state().members().len() > 1 || !self.suspects.is_empty();
        match &mut self.round {
            None if is_due && has_work && cx.member.is_published() => {
                self.round = Some(Round::start(process, cx, out));
            }
            Some(round @ Round { survey: None, .. }) if round.pending.is_empty() => {
                let has_started = round.start_hashing(cx, out);
                if !has_started {
                    self.round = None;
                    self.plan_next_round(true, cx);
                }
            }
            Some(Round { survey: Some(survey), is_closing: is_closing @ false, pending, .. })
                if survey.is_complete() =>
            {
                (*pending, *is_closing) = (ask_statuses(|id| survey.hashes.contains_key(&id), cx, out), true);
            }
            Some(round @ Round { own_hash: Some(_), is_closing: true, .. }) if round.pending.is_empty() => {
                if let Some((survey, own_hash)) = round.survey.take().zip(round.own_hash) {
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
        if let Some(peer) = round.pending.remove(&token) {
            round.on_status(peer, response);
        } else if let Some(survey) = &mut round.survey {
            survey.on_response(token, response);
        }
    }

    pub fn on_own_hash(&mut self, hash: HashKv, cx: &Context<'_>) {
        if let Some(round) = &mut self.round {
            round.own_hash = Some(hash.hash);
            // Half of the time was rest. The limit keeps a stall of the process from postponing the next round for long.
            self.busy_ms +=
                ((cx.now_ms - round.hashing_since_ms) / 2).min(survey::slowest_hash_ms(cx.member));
        }
    }

    fn conclude(
        &mut self,
        round: &Round,
        mut survey: Survey,
        own_hash: u32,
        cx: &mut Context<'_>,
        out: &mut Outputs,
    ) -> Result<(), Fault> {
        if round.snapshots_installed != cx.member.snapshots_installed()
            || cx.member.installing_index().is_some()
        {
            self.plan_next_round(true, cx);
            return Ok(());
        }
        round.drop_unsettled(&mut survey, own_hash);
        survey.mix_in(&round.statuses, &round.own, own_hash);
        self.record(&survey, own_hash, cx.member);
        let compared = survey.hashes.len();
        survey.hashes.insert(round.own.member_id, own_hash);
        let covers_copy = cx.member.copy_source().is_some() && Some(survey.revision) >= self.copy_revision;
        if covers_copy && round.confirms_copy(&survey, own_hash, cx.member) {
            cx.member.set_copy_source(None);
            out.events.push(Event::CopyConfirmed);
        }
        let proven = round.proven_hash(&survey, cx.member);
        let is_undecided = proven.is_none() && !self.differing.is_empty();
        out.events.push(Event::HashesCompared { compared, differing: self.differing.len(), is_undecided });
        let majority = proven.filter(|hash| *hash != own_hash);
        let was_outvoted = std::mem::replace(&mut self.was_outvoted, majority.is_some());
        // A round in which a voter is silent does not clear this member.
        self.is_outvoted = was_outvoted && self.was_outvoted || self.is_outvoted && is_undecided;
        self.plan_next_round(survey.has_gaps || self.was_outvoted && !was_outvoted, cx);

        let differing: Vec<u64> =
            survey.hashes.keys().copied().filter(|id| self.differing.contains(id)).collect();
        if differing.is_empty() {
            return Ok(());
        }
        let obstacle = match majority {
            Some(hash) if was_outvoted => round.obstacle(&survey, hash, cx.member),
            _ if is_undecided => {
                Some("nobody can tell who is right: no majority agrees, not counting unconfirmed copies")
            }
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
        // This member hashes for each member's rounds.
        let busy_ms = if repeats { 0 } else { std::mem::take(&mut self.busy_ms) }
            * cx.member.state().members().len() as u64;
        self.next_round_ms =
            Some(cx.now_ms + pause_ms.min(self.interval_ms).max(busy_ms * 100 / BUSY_PERCENT_MAX));
    }
}
