//! Decides what a member does about a *rival*: another cluster that continues the same data, because an operator has
//! recovered a cluster whose majority was not lost for good.
//!
//! A member of the old cluster moves its data aside and joins the recovered cluster by itself (it *yields*) only if
//! that loses no acknowledged write, and no peer that it reaches has a leader. Otherwise both clusters keep running and
//! report a split brain (a *dispute*), until an operator chooses one. The chosen cluster records that decision in its
//! [`Lineage`], and each member of the other cluster yields when it next polls a member of the chosen one. An old cluster
//! without a leader may have no open client port, so the recovered cluster also takes the decision for it, and passes it on.
//!
//! A member without `auto` never yields. It reports a split brain for as long as the other cluster answers.
//!
//! The record of a recovery may not say where the old log ended. The member then only checks that it has no leader. Its
//! data is still kept in `aside/N`.
//!
//! A restore from a snapshot, or by another tool, may record nothing about the old cluster. So a member without a
//! leader, or without peers, also reports a dispute with any cluster that serves on its listed hosts with its cluster
//! token. An operator cannot decide against such an unrelated cluster, since nothing shows whose data it has.
//! `quorate restore --join` compares the keys instead.

#[cfg(test)]
mod tests;

use super::{Rejoin, is_unused, list_members, observations::Observations};
use crate::{
    Lineage, Urls,
    lineage::Concession,
    protocol::{MemberReport, Position, Query},
    round::{Answer, Round},
};
use member::{
    Member,
    restart::recover::{Fate, RecoveryPoint},
};
use messages::{log::EntryId, rivals::Side};
use notation::hex;
use std::collections::{BTreeMap, BTreeSet};
use units::{MemberId, Time, quorum};

/// Why `quorate cluster keep` cannot resolve a split brain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeepRefusal {
    #[error("cluster {0:x} has detected no split brain")]
    NoRival(u64),
    /// The chosen cluster is neither the local one, nor one from which it was restored and that still answers.
    #[error("this member belongs to cluster {0:x}")]
    OtherCluster(u64),
}

/// Election timeouts from the first answer of another cluster that competes for this one's data or hosts, until a split
/// brain is reported. The delay lets members that started at the same time answer, and lets a leader that was only paused
/// step down.
const DISPUTE_TIMEOUTS: u64 = 5;
/// The other cluster of a possible split brain is forgotten when none of its members has answered for this many election
/// timeouts.
const FORGET_TIMEOUTS: u64 = 10;
/// The interval at which the error about an unresolved split brain is logged again.
const REMINDER_MS: u64 = 60_000;

/// The risk of losing acknowledged writes if the local cluster discards its data and joins a cluster that was restored
/// from it. The variants are in ascending order of risk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum LossRisk {
    None,
    /// A majority of the local cluster may hold log entries that the other, restored cluster lacks.
    Possible,
    /// The local cluster has a leader, and so may acknowledge a write at any time.
    HasLeader,
    /// The local cluster has committed entries that the other, restored cluster lacks, or a split brain between the two
    /// is already on record.
    Certain,
}

/// The local member's conclusion about another cluster, from one poll of the hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Judgement {
    /// The other cluster has nothing to do with the local one.
    Irrelevant,
    /// An operator has chosen the other cluster with `quorate cluster keep`, so the local member must move its data aside.
    Defeated,
    Rival(RivalFinding),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RivalFinding {
    relation: Relation,
    risk: LossRisk,
    /// True if the other cluster reports a split brain with the local one.
    reports_dispute: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Relation {
    /// The other cluster was restored from the local one. Only in this case may a local member discard its data and join
    /// the other cluster without an operator's decision.
    Successor,
    /// The other cluster was not restored from the local one, but their restore records link them. For example, both were
    /// restored from the same cluster.
    Related,
    /// No restore record links the other cluster to the local one. The two only compete for the same hosts.
    Unrelated,
}

/// Another cluster that has answered a recent poll, and may form a split brain with the local one: it continues the same
/// data, or runs on the same hosts.
#[derive(Debug, Default)]
struct Rival {
    first_at: Time,
    last_at: Time,
    /// Since when the local cluster has had a leader whenever this other cluster answered a poll; `None` if it had none
    /// last time.
    led_since: Option<Time>,
    is_dispute: bool,
    /// True if no restore record links this other cluster to the local one.
    is_unrelated: bool,
    /// The latest status reports of this other cluster's members, by the peer URLs at which they answered.
    reports: BTreeMap<Urls, MemberReport>,
}

#[derive(Debug, Default)]
pub(super) struct Rivalry {
    lineage: Lineage,
    /// True without `auto`: only an operator moves the member's data aside.
    never_yields: bool,
    reachable: BTreeMap<u64, Rival>,
    /// The IDs of the clusters that the last log line about a split brain named.
    logged_disputes: Vec<u64>,
    logged_at: Time,
}

/// Builds the local member's status report, but fills in only the fields that are needed to detect a split brain.
pub(super) fn report(rivalry: &Rivalry, member: &Member, seen: &Observations) -> MemberReport {
    MemberReport {
        cluster_id: member.settings().cluster_id,
        member_id: member.settings().member_id,
        lineage: rivalry.lineage.clone(),
        disputes: rivalry.disputes(),
        position: position(member),
        leader: seen.live_leader(member).unwrap_or(MemberId::NONE),
        members: list_members(member),
        is_unused: is_unused(member),
        ..MemberReport::default()
    }
}

fn position(member: &Member) -> Position {
    let node = member.consensus().node();
    let state = member.state();
    let applied = EntryId { term: state.consistent_term(), index: state.consistent_index() };
    let entry = |index| node.term_of(index).map_or(applied, |term| EntryId { term, index }.max(applied));
    Position {
        last: entry(node.last_index()),
        committed: entry(node.status().commit),
        revision: state.revision(),
    }
}

impl Rivalry {
    pub fn new(lineage: Lineage) -> Rivalry {
        Rivalry { lineage, ..Rivalry::default() }
    }

    pub fn never_yielding(lineage: Lineage) -> Rivalry {
        Rivalry { never_yields: true, ..Rivalry::new(lineage) }
    }

    pub fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    /// The IDs of the clusters that form a split brain with this one, which an operator must resolve. Once a split brain
    /// is recorded on disk (in `self.lineage`), the other cluster counts even while it does not answer.
    pub fn disputes(&self) -> Vec<u64> {
        let recorded = self.lineage.rivals.iter().filter(|id| self.lineage.decision_against(**id) == 0);
        let seen = self.reachable.iter().filter(|(_, rival)| rival.is_dispute).map(|(id, _)| id);
        recorded.chain(seen).copied().collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// The peer URLs at which members of other clusters, which may form a split brain with this one, have answered recently.
    pub fn urls(&self) -> impl Iterator<Item = &Urls> {
        self.reachable.values().flat_map(|rival| rival.reports.keys())
    }

    /// True if a cluster that was restored from cluster `own_id` has recently answered at one of the `registered` peer URLs,
    /// unless an operator has chosen cluster `own_id` since.
    pub fn has_successor_at(&self, own_id: u64, registered: impl Fn(&Urls) -> bool) -> bool {
        self.reachable.iter().any(|(id, rival)| {
            let our_decision = self.lineage.decision_against(*id);
            let is_kept = our_decision > 0 && our_decision >= self.decision_of(*id, own_id);
            let succeeds = |report: &MemberReport| report.lineage.ancestors.contains_key(&own_id);
            !is_kept && rival.reports.iter().any(|(urls, report)| registered(urls) && succeeds(report))
        })
    }

    /// True if the query may reveal a split brain. It does if it comes from another cluster that is related to this one
    /// by a restore, or from a peer whose record of restores and split brains has entries that the local record lacks.
    pub fn is_news(&self, query: &Query, cluster_id: u64) -> bool {
        if query.cluster_id != cluster_id {
            return self.lineage.is_related(cluster_id, query.cluster_id, &query.lineage);
        }

        let mut merged = self.lineage.clone();
        merged.merge(&query.lineage);
        merged != self.lineage
    }

    /// Merges the records of restores and split brains that the local cluster's members have sent into `self.lineage`.
    /// Returns the reports from members of all other clusters, grouped by cluster ID.
    fn merge_and_group_reports(
        &mut self,
        own: &MemberReport,
        round: &Round,
    ) -> BTreeMap<u64, BTreeMap<Urls, MemberReport>> {
        let mut others: BTreeMap<u64, BTreeMap<Urls, MemberReport>> = BTreeMap::new();
        for (urls, answer) in &round.answers {
            match answer {
                Answer::Member(report) if report.cluster_id == own.cluster_id => {
                    self.lineage.merge(&lineage_of([report]))
                }
                Answer::Member(report) => {
                    _ = others.entry(report.cluster_id).or_default().insert(urls.clone(), report.clone())
                }
                _ => {}
            }
        }
        others
    }

    /// Looks for a split brain in the answers of all polled hosts (`round`). `own` is the local member's current status
    /// report. Returns a reason if the member must move its data aside and join another cluster.
    pub fn evaluate(
        &mut self,
        own: &MemberReport,
        round: &Round,
        now: Time,
        election_ms: u64,
    ) -> Option<Rejoin> {
        assert!(round.is_complete(), "an answer that is still to come may forbid giving up the data");
        let others = self.merge_and_group_reports(own, round);
        let has_joined = |urls: &Urls| matches!(round.answers.get(urls), Some(Answer::Member(report)) if report.cluster_id == own.cluster_id);
        self.reachable.retain(|_, rival| {
            now < rival.last_at + FORGET_TIMEOUTS * election_ms && !rival.reports.keys().all(has_joined)
        });

        let mut may_yield = false;
        for (id, reports) in others {
            let conceded = lineage_of(reports.values()).concession_to(own.cluster_id);
            if conceded > self.lineage.decision_against(id) {
                self.lineage.merge(&Lineage { defeated: [(id, conceded)].into(), ..Lineage::default() });
            }

            let finding = match judge(&self.lineage, own, round, id) {
                Judgement::Irrelevant => continue,
                Judgement::Defeated if self.never_yields => RivalFinding {
                    relation: Relation::Related,
                    risk: LossRisk::Certain,
                    reports_dispute: false,
                },
                Judgement::Defeated => return Some(Rejoin::Defeated),
                Judgement::Rival(finding) if self.never_yields && finding.relation == Relation::Successor => {
                    RivalFinding { risk: finding.risk.max(LossRisk::Possible), ..finding }
                }
                Judgement::Rival(finding) => finding,
            };
            may_yield |= finding.relation == Relation::Successor && finding.risk == LossRisk::None;
            self.record(id, reports, finding, now, election_ms);
        }

        assert!(!may_yield || own.leader == MemberId::NONE, "a member with a leader never yields by itself");
        // Do not join a restored cluster while any split brain is unresolved: if two restored clusters answer, one may
        // lack writes that the other has.
        (may_yield && self.disputes().is_empty()).then_some(Rejoin::Recovered)
    }

    /// Records that cluster `id`, which may form a split brain with the local one, has answered a poll. The split brain
    /// is also added to the persistent record (`self.lineage`) if joining that cluster would certainly lose writes, or if
    /// the local cluster has kept a leader for several election timeouts ([`DISPUTE_TIMEOUTS`]).
    fn record(
        &mut self,
        id: u64,
        reports: BTreeMap<Urls, MemberReport>,
        finding: RivalFinding,
        now: Time,
        election_ms: u64,
    ) {
        let RivalFinding { relation, risk, reports_dispute } = finding;
        let rival = self.reachable.entry(id).or_insert_with(|| Rival { first_at: now, ..Rival::default() });
        rival.last_at = now;
        rival.reports = reports;
        rival.is_unrelated = relation == Relation::Unrelated;
        rival.led_since = (risk == LossRisk::HasLeader).then(|| rival.led_since.unwrap_or(now));

        let has_lasted = |since: Time| now >= since + DISPUTE_TIMEOUTS * election_ms;
        if risk == LossRisk::Certain || rival.led_since.is_some_and(has_lasted) {
            self.lineage.rivals.insert(id);
        }

        // Report a split brain if the other cluster reports one, unless that cluster was restored from the local one.
        // Without this exception, each cluster would echo the other's report for ever.
        let is_reported = reports_dispute && relation != Relation::Successor;
        rival.is_dispute = has_lasted(rival.first_at) && (risk > LossRisk::None || is_reported);
    }

    /// Logs the unresolved split brains whenever they change, and once a minute while there are any.
    pub fn log(&mut self, cluster_id: u64, now: Time) {
        let disputes = self.disputes();
        let needs_reminder = !disputes.is_empty() && now >= self.logged_at + REMINDER_MS;
        if disputes == self.logged_disputes && !needs_reminder {
            return;
        }

        if disputes.is_empty() {
            log::info!("no other cluster is known to continue this cluster's data any longer");
        } else {
            let rivals: Vec<String> = disputes.iter().map(|id| hex(*id)).collect();
            let action = match disputes.iter().all(|id| self.is_defeated(*id, cluster_id)) {
                true => {
                    "this cluster was kept, but the other has not given up; stop its members and move their data aside"
                }
                false
                    if disputes
                        .iter()
                        .any(|id| self.decision_of(*id, cluster_id) > self.lineage.decision_against(*id)) =>
                {
                    "the other cluster was kept; stop this cluster's members and move their data aside"
                }
                false => "run `quorate cluster keep` to compare the clusters and to choose one",
            };
            log::error!(
                "cluster-id":% = hex(cluster_id), "rival-cluster-ids":serde = rivals,
                "rival-peer-urls":serde = self.urls().flatten().collect::<Vec<_>>(), action,
                see = "docs/split-brain.md#old-members-return-after-a-restore";
                "two clusters continue the same data after a recovery; each may have acknowledged writes that the other lacks"
            );
        }

        self.logged_disputes = disputes;
        self.logged_at = now;
    }

    /// If an operator has chosen cluster `rival_id` over the local one with `quorate cluster keep`, returns the sequence
    /// number of that decision. Returns 0 if no such decision is known.
    fn decision_of(&self, rival_id: u64, own_id: u64) -> u64 {
        let reports = self.reachable.get(&rival_id).into_iter().flat_map(|rival| rival.reports.values());
        let recorded = reports.map(|report| report.lineage.decision_against(own_id));
        recorded.fold(self.lineage.concession_to(rival_id), u64::max)
    }

    fn is_defeated(&self, rival_id: u64, own_id: u64) -> bool {
        self.lineage.decision_against(rival_id) > self.decision_of(rival_id, own_id)
    }

    /// Describes the local cluster, and then each cluster that forms a split brain with it.
    pub fn sides(&self, own: &MemberReport) -> Vec<Side> {
        let seen = |id: u64| self.reachable.get(&id).into_iter().flat_map(|rival| rival.reports.values());
        let disputes = self.disputes();
        let first = disputes.first().map(|id| (*id, lineage_of(seen(*id))));

        let local = side(own.cluster_id, vec![own], first.as_ref().map(|(id, lineage)| (*id, lineage)));
        let rivals = disputes.iter().map(|id| Side {
            is_stranger: self.reachable.get(id).is_some_and(|rival| rival.is_unrelated),
            ..side(*id, seen(*id).collect(), Some((own.cluster_id, &self.lineage)))
        });
        [local].into_iter().chain(rivals).collect()
    }

    /// Records that an operator has chosen cluster `winner`, from which the local cluster was restored. Returns the ID of the
    /// loser, or the reason for refusing.
    pub fn concede(&mut self, own: &MemberReport, winner: u64) -> Result<Vec<u64>, KeepRefusal> {
        if !(self.lineage.ancestors.contains_key(&winner) && self.reachable.contains_key(&winner)) {
            return Err(KeepRefusal::OtherCluster(own.cluster_id));
        }

        let earlier = self.lineage.conceded.map_or(0, |it| it.number);
        let number = self.lineage.decision_against(winner).max(earlier).saturating_add(1);
        self.lineage.conceded = Some(Concession { number, winner });
        Ok(vec![own.cluster_id])
    }

    /// Records that an operator has chosen to keep the local cluster. The losers are the clusters from which it was
    /// restored, and the related clusters that form a split brain with it. Returns their IDs, or the reason for refusing.
    ///
    /// The local cluster needs no leader. The losers give up their data only once it has one.
    pub fn keep(&mut self, own: &MemberReport) -> Result<Vec<u64>, KeepRefusal> {
        let Lineage { ancestors, rivals, .. } = &self.lineage;
        let seen = self.reachable.iter().filter(|(_, rival)| !rival.is_unrelated).map(|(id, _)| id);
        let losers: BTreeSet<u64> = ancestors.keys().chain(rivals).chain(seen).copied().collect();
        if losers.is_empty() {
            return Err(KeepRefusal::NoRival(own.cluster_id));
        }

        for id in &losers {
            // Operators' decisions between two clusters are numbered, and the higher number wins. So number this decision
            // above any earlier one in favor of the other cluster.
            let number = self.decision_of(*id, own.cluster_id).saturating_add(1);
            self.lineage.defeated.insert(*id, number.max(self.lineage.decision_against(*id)));
        }

        // Give the clusters that the operator has decided against time to move their data aside, before they are reported
        // as a split brain again.
        for rival in self.reachable.values_mut() {
            rival.first_at = rival.last_at;
            rival.is_dispute = false;
        }
        Ok(losers.into_iter().collect())
    }
}

/// Decides how cluster `other_id` relates to the local one, from the status reports in `round`. `ours` is the local
/// record of restores and split brains, and `own` is the local member's status report.
fn judge(ours: &Lineage, own: &MemberReport, round: &Round, other_id: u64) -> Judgement {
    let own_id = own.cluster_id;
    let reports = || round.members().filter(|report| report.cluster_id == other_id);
    let theirs = lineage_of(reports());

    let is_related = ours.is_related(own_id, other_id, &theirs);
    let is_superseded = is_superseded(own, round, other_id);
    let reports_dispute = reports().any(|report| report.disputes.contains(&own_id));
    // The local cluster may have replaced the other one: it has a leader, while the other cluster reports a split brain
    // with it, and has no leader or only one member.
    let supersedes =
        reports_dispute && own.leader != MemberId::NONE && reports().any(|it| is_isolated(it, round));
    if !(is_related || is_superseded || supersedes) {
        return Judgement::Irrelevant;
    }

    // If operators have chosen each cluster over the other, the decision with the higher number wins. But the local
    // member gives up its data only while the winning cluster has a leader. A winner without a leader may be long dead,
    // and `etcdutl` may since have given the losing cluster's ID to a new cluster. No report can tell that new cluster
    // from the losing one: both can have the same members, last entry and revision.
    let our_decision = ours.decision_against(other_id);
    let their_decision = theirs.decision_against(own_id);
    if their_decision > our_decision && reports().any(|report| report.leader != MemberId::NONE) {
        return Judgement::Defeated;
    }

    let recovery = theirs.ancestors.get(&own_id);
    let relation = match recovery {
        Some(_) => Relation::Successor,
        None if is_related => Relation::Related,
        None => Relation::Unrelated,
    };

    let is_on_record = our_decision > 0 || ours.rivals.contains(&other_id) || theirs.rivals.contains(&own_id);
    let risk = match recovery {
        _ if is_on_record => LossRisk::Certain,
        Some(point) => loss_risk(own, round, point.as_ref()),
        // The local cluster was restored from the other one, so it is not the one to discard its data. The other
        // cluster's members assess whether they would lose writes, and report a split brain if so.
        None if ours.ancestors.contains_key(&other_id) => LossRisk::None,
        // The clusters are related, but neither was restored from the other. Typically both were restored from the same one.
        None if is_related => LossRisk::Certain,
        None if is_superseded => LossRisk::Possible,
        None => LossRisk::None,
    };
    Judgement::Rival(RivalFinding { relation, risk, reports_dispute })
}

/// Merges the records of restores and split brains that several members of one cluster have reported.
fn lineage_of<'a>(reports: impl IntoIterator<Item = &'a MemberReport>) -> Lineage {
    let mut lineage = Lineage::default();
    for report in reports {
        lineage.merge(&report.lineage);
    }
    lineage
}

/// True if no peer keeps the data of `member` up to date, because its cluster has no leader, or no other member. False
/// for a member that has bootstrapped a cluster but never received an entry from a leader: that case is handled as a
/// failed bootstrap ([`Rejoin::FoundingFailed`]).
fn is_isolated(member: &MemberReport, round: &Round) -> bool {
    let is_led = round
        .members()
        .chain([member])
        .any(|it| it.cluster_id == member.cluster_id && it.leader != MemberId::NONE);
    !member.is_unused && (!is_led || member.members.len() == 1)
}

/// True if cluster `other_id` seems to have replaced the local one: the local cluster has no leader or only one member,
/// while the other has a leader and the same cluster token. An empty host with the local member's settings would join the
/// other cluster.
fn is_superseded(own: &MemberReport, round: &Round, other_id: u64) -> bool {
    let serves = |report: &MemberReport| {
        report.cluster_id == other_id && report.leader != MemberId::NONE && report.has_token
    };
    is_isolated(own, round) && round.members().any(serves)
}

/// Assesses whether the local cluster has acknowledged writes that are missing from a cluster that was restored from it.
/// `point` says where the local cluster's log ended at that restore.
fn loss_risk(own: &MemberReport, round: &Round, point: Option<&RecoveryPoint>) -> LossRisk {
    let is_peer =
        |report: &&MemberReport| report.cluster_id == own.cluster_id && report.member_id != own.member_id;
    let reports = || round.members().filter(is_peer).chain([own]);
    let leader = if reports().any(|report| report.leader != MemberId::NONE) {
        LossRisk::HasLeader
    } else {
        LossRisk::None
    };
    // If the restore has not recorded where the local cluster's log ended, later writes cannot be detected. The risk then
    // depends only on whether the local cluster has a leader.
    let Some(point) = point else { return leader };

    let positions = || reports().map(|report| report.position);
    if positions().any(|at| at.committed.term > point.last.term || at.committed.index > point.last.index) {
        return LossRisk::Certain;
    }

    // The local cluster has committed nothing beyond the log position that the restore has recorded, but it may still
    // hold other writes: after `etcdutl snapshot restore` or `--force-new-cluster`, a diverged log can have the same
    // cluster ID and be shorter. So also compare the member IDs and the revision with those that the restore has
    // recorded.
    let member_ids: Vec<MemberId> = own.members.iter().map(|member| member.id).collect();
    let has_other_members = !point.member_ids.is_empty() && !point.knows(&member_ids);
    if own.position.revision > 1 && (has_other_members || !point.spans(own.position.revision)) {
        return LossRisk::Certain;
    }

    // A follower may not have learned that its last entries are committed. They can be committed only if a majority has
    // stored them. So count the voters that may have entries after `point.last`, where this cluster's log ended when the
    // other cluster was restored from it.
    let voters = || own.members.iter().filter(|member| !member.is_learner);
    let possible_holders =
        voters().filter(|voter| match reports().find(|report| report.member_id == voter.id) {
            Some(report) => report.position.last > point.last,
            // A voter that does not answer may have stored entries after `point.last`, even if it has lost its data
            // since. The only exception is the member from whose data the other cluster was restored.
            None => voter.id != point.member_id,
        });
    let is_in_doubt =
        positions().any(|at| at.last > point.last) && possible_holders.count() >= quorum(voters().count());
    leader.max(if is_in_doubt { LossRisk::Possible } else { LossRisk::None })
}

/// Describes one cluster of a split brain from its members' status reports. `other` has the other cluster's ID, and its
/// record of restores.
fn side(cluster_id: u64, mut reports: Vec<&MemberReport>, other: Option<(u64, &Lineage)>) -> Side {
    reports.sort_by_key(|report| report.member_id);
    reports.dedup_by_key(|report| report.member_id);

    let lineage = lineage_of(reports.iter().copied());
    let common_revision = other.and_then(|(other_id, other)| match other.ancestors.get(&cluster_id) {
        Some(point) => Some(point.as_ref().filter(|point| point.fate == Fate::Kept)?.old_revision),
        None => Some(lineage.ancestors.get(&other_id)?.as_ref()?.revision),
    });

    let revision = reports.iter().map(|report| report.position.revision).max();
    let members =
        || reports.iter().filter_map(|report| report.members.iter().find(|m| m.id == report.member_id));

    Side {
        cluster_id,
        answers: !reports.is_empty(),
        has_leader: reports.iter().any(|report| report.leader != MemberId::NONE),
        is_recovered: !lineage.ancestors.is_empty(),
        names: members().map(|member| member.name.clone()).collect(),
        client_urls: members().flat_map(|member| member.client_urls.clone()).collect(),
        is_stranger: false,
        // Count the revisions that this cluster has written since the two clusters diverged. Report 0 as unknown: the
        // cluster may still have writes of its own, since unapplied entries and the writes of a diverged log need not
        // raise the revision.
        own_revisions: revision
            .zip(common_revision)
            .map(|(now, common)| now.saturating_sub(common))
            .filter(|count| *count > 0),
    }
}
