//! Decides what a member does about a *rival*: another cluster that continues the same data, because an operator has
//! recovered a cluster whose majority was not lost for good.
//!
//! A member of the old cluster gives up its data by itself only if no acknowledged write goes with it, and no member that
//! it reaches has a leader. Otherwise both clusters go on and report a *dispute*, until an operator keeps one. The winner
//! records that decision in its [`Lineage`], and each loser obeys when it next asks one of the winner's members.
//!
//! A recovery by an earlier release has recorded no end of its log. Only the leader is checked then, and the data stays in `aside`.
//!
//! A restore from a snapshot, or by another tool, may know nothing of the old cluster. So a member without a leader, or without peers,
//! also disputes with any cluster that serves on its hosts, with its cluster token. Such an unrelated cluster is never
//! defeated, since nothing shows whose data it is. `quorate restore --join` compares the keys instead.

#[cfg(test)]
mod tests;

use super::{Rejoin, is_unused, list_members, observations::Observations};
use crate::{
    Lineage, Urls,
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

/// Why an operator cannot keep the cluster with this ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeepRefusal {
    #[error("cluster {0:x} has detected no split brain")]
    NoRival(u64),
    #[error(
        "cluster {0:x} has no leader; start a majority of its members first, or recover it (docs/restore.md)"
    )]
    NoLeader(u64),
}

/// A rival becomes a dispute after this many election timeouts. By then the members that started together have answered,
/// and a leader that was only paused has stepped down.
const DISPUTE_TIMEOUTS: u64 = 5;
/// A rival is forgotten when it has not answered for this many election timeouts.
const FORGET_TIMEOUTS: u64 = 10;
/// The error about a dispute is logged again after this long.
const REMINDER_MS: u64 = 60_000;

/// The risk that acknowledged writes are lost if the local cluster gives up its data, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum LossRisk {
    None,
    /// A majority may hold entries that the recovered cluster lacks.
    Possible,
    /// The local cluster has a leader, and so may acknowledge a write at any time.
    HasLeader,
    /// Entries that the recovered cluster lacks are committed, or the dispute is on record.
    Certain,
}

/// The local member's conclusion about one other cluster, from one round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Judgement {
    /// The other cluster has nothing to do with the local one.
    Irrelevant,
    /// An operator has kept the other cluster, so the local member must give up its data.
    Defeated,
    Rival(RivalFinding),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RivalFinding {
    relation: Relation,
    risk: LossRisk,
    /// True if the rival reports a dispute with the local cluster.
    reports_dispute: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Relation {
    /// The rival was recovered from the local cluster. Only to such a rival does a member yield by itself.
    Successor,
    /// The lineages link the two clusters in another way.
    Related,
    /// The two clusters only compete for the same hosts.
    Unrelated,
}

/// A rival that has answered lately.
#[derive(Debug, Default)]
struct Rival {
    first_at: Time,
    last_at: Time,
    /// Since when this cluster has had a leader in every round that saw the rival.
    led_since: Option<Time>,
    is_dispute: bool,
    /// True if no lineage links the two clusters.
    is_unrelated: bool,
    /// The rival's members that answered last, by the URLs at which they did.
    reports: BTreeMap<Urls, MemberReport>,
}

#[derive(Debug, Default)]
pub(super) struct Rivalry {
    lineage: Lineage,
    reachable: BTreeMap<u64, Rival>,
    /// The disputes that were last logged.
    logged_disputes: Vec<u64>,
    logged_at: Time,
}

/// The part of the local member's report that concerns rivals.
pub(super) fn report(rivalry: &Rivalry, member: &Member, seen: &Observations) -> MemberReport {
    MemberReport {
        cluster_id: member.settings().cluster_id,
        member_id: member.settings().member_id,
        former_cluster_ids: rivalry.lineage.ancestors.keys().copied().collect(),
        lineage: rivalry.lineage.clone(),
        disputes: rivalry.disputes(),
        position: Some(position(member)),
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

    pub fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    /// The IDs of the rivals that need an operator. A rival on record needs one even while it does not answer.
    pub fn disputes(&self) -> Vec<u64> {
        let recorded = self.lineage.rivals.iter().filter(|id| self.lineage.decision_against(**id) == 0);
        let seen = self.reachable.iter().filter(|(_, rival)| rival.is_dispute).map(|(id, _)| id);
        recorded.chain(seen).copied().collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// The addresses of the rivals that have answered lately.
    pub fn urls(&self) -> impl Iterator<Item = &Urls> {
        self.reachable.values().flat_map(|rival| rival.reports.keys())
    }

    /// True if the sender of a query claims to be a rival, or a peer whose lineage has more than the local one.
    pub fn is_news(&self, query: &Query, cluster_id: u64) -> bool {
        if query.cluster_id != cluster_id {
            return self.lineage.is_related(cluster_id, query.cluster_id, &query.lineage);
        }

        let mut merged = self.lineage.clone();
        merged.merge(&query.lineage);
        merged != self.lineage
    }

    /// Merges the lineages of the peers, and returns the other reports by their cluster.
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

    /// Evaluates a complete round. `own` is the local member's current report. Returns a reason to give up the data.
    pub fn evaluate(
        &mut self,
        own: &MemberReport,
        round: &Round,
        now: Time,
        election_ms: u64,
    ) -> Option<Rejoin> {
        assert!(round.is_complete(), "an answer that is still to come may forbid giving up the data");
        let others = self.merge_and_group_reports(own, round);
        self.reachable.retain(|_, rival| now < rival.last_at + FORGET_TIMEOUTS * election_ms);

        let mut may_yield = false;
        for (id, reports) in others {
            let finding = match judge(&self.lineage, own, round, id) {
                Judgement::Irrelevant => continue,
                Judgement::Defeated => return Some(Rejoin::Defeated),
                Judgement::Rival(finding) => finding,
            };
            may_yield |= finding.relation == Relation::Successor && finding.risk == LossRisk::None;
            self.record(id, reports, finding, now, election_ms);
        }

        assert!(!may_yield || own.leader == MemberId::NONE, "a member with a leader never yields by itself");
        // If two recovered clusters answer, one may lack writes that the other has.
        (may_yield && self.disputes().is_empty()).then_some(Rejoin::Recovered)
    }

    /// Notes that a rival has answered. A certain loss, or a leader that lasts, goes into the lineage, which is durable.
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

        // Only the recovered side repeats the other's report. Otherwise a dispute could never end.
        let is_reported = reports_dispute && relation != Relation::Successor;
        rival.is_dispute = has_lasted(rival.first_at) && (risk > LossRisk::None || is_reported);
    }

    /// Logs the disputes when they change, and once a minute.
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
                false => "run `quorate cluster keep` to compare the clusters and to choose one",
            };
            log::error!(
                "cluster-id":% = hex(cluster_id), "rival-cluster-ids":serde = rivals,
                "rival-peer-urls":serde = self.urls().flatten().collect::<Vec<_>>(), action, see = "docs/auto.md";
                "two clusters continue the same data after a recovery; each may have acknowledged writes that the other lacks"
            );
        }

        self.logged_disputes = disputes;
        self.logged_at = now;
    }

    /// The number of the rival's decision against the local cluster; 0 if none is known.
    fn decision_of(&self, rival_id: u64, own_id: u64) -> u64 {
        let reports = self.reachable.get(&rival_id).into_iter().flat_map(|rival| rival.reports.values());
        reports.map(|report| report.lineage.decision_against(own_id)).max().unwrap_or(0)
    }

    fn is_defeated(&self, rival_id: u64, own_id: u64) -> bool {
        self.lineage.decision_against(rival_id) > self.decision_of(rival_id, own_id)
    }

    /// Describes the local cluster, and then each rival in a dispute.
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

    /// Decides for the local cluster, against all known rivals and ancestors. Returns their IDs, or why it refuses.
    pub fn keep(&mut self, own: &MemberReport) -> Result<Vec<u64>, KeepRefusal> {
        let Lineage { ancestors, rivals, .. } = &self.lineage;
        let seen = self.reachable.iter().filter(|(_, rival)| !rival.is_unrelated).map(|(id, _)| id);
        let losers: BTreeSet<u64> = ancestors.keys().chain(rivals).chain(seen).copied().collect();
        if losers.is_empty() {
            return Err(KeepRefusal::NoRival(own.cluster_id));
        }
        if own.leader == MemberId::NONE {
            return Err(KeepRefusal::NoLeader(own.cluster_id));
        }

        for id in &losers {
            // The higher number wins, so this decision overrides one that the rival has made.
            let number = self.decision_of(*id, own.cluster_id).saturating_add(1);
            self.lineage.defeated.insert(*id, number.max(self.lineage.decision_against(*id)));
        }

        // The losers get the time to give up before they count as a dispute again.
        for rival in self.reachable.values_mut() {
            rival.first_at = rival.last_at;
            rival.is_dispute = false;
        }
        Ok(losers.into_iter().collect())
    }
}

/// Judges the cluster `other_id` by the reports in `round`. `ours` and `own` are the local lineage and report.
fn judge(ours: &Lineage, own: &MemberReport, round: &Round, other_id: u64) -> Judgement {
    let own_id = own.cluster_id;
    let reports = || round.members().filter(|report| report.cluster_id == other_id);
    let theirs = lineage_of(reports());

    let is_related = ours.is_related(own_id, other_id, &theirs);
    let is_superseded = is_superseded(own, round, other_id);
    let reports_dispute = reports().any(|report| report.disputes.contains(&own_id));
    // The reverse case: an isolated member of the other cluster disputes with this one, which has a leader.
    let supersedes =
        reports_dispute && own.leader != MemberId::NONE && reports().any(|it| is_isolated(it, round));
    if !(is_related || is_superseded || supersedes) {
        return Judgement::Irrelevant;
    }

    // The decision with the higher number wins, but only while its cluster has a leader.
    // A winner without a leader may be long dead, and `etcdutl` may have given its rival's ID to a new cluster.
    // No report tells that cluster from a loser that returns: it can repeat the members, the log's end and the revision.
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
        // The members of an ancestor judge for themselves, and report a dispute.
        None if ours.ancestors.contains_key(&other_id) => LossRisk::None,
        // Both clusters were recovered from the same one.
        None if is_related => LossRisk::Certain,
        None if is_superseded => LossRisk::Possible,
        None => LossRisk::None,
    };
    Judgement::Rival(RivalFinding { relation, risk, reports_dispute })
}

/// Merges the lineages of some members of one cluster.
fn lineage_of<'a>(reports: impl IntoIterator<Item = &'a MemberReport>) -> Lineage {
    let mut lineage = Lineage::default();
    for report in reports {
        lineage.merge(&report.lineage);
        let ancestors = report.former_cluster_ids.iter().map(|id| (*id, None)).collect();
        lineage.merge(&Lineage { ancestors, ..Lineage::default() });
    }
    lineage
}

/// True if no peer keeps this member's data current. A founder without any data ends its founding instead.
fn is_isolated(member: &MemberReport, round: &Round) -> bool {
    let is_led = round
        .members()
        .chain([member])
        .any(|it| it.cluster_id == member.cluster_id && it.leader != MemberId::NONE);
    !member.is_unused && (!is_led || member.members.len() == 1)
}

/// True if a newcomer with the local member's settings would join that other cluster.
fn is_superseded(own: &MemberReport, round: &Round, other_id: u64) -> bool {
    let serves = |report: &MemberReport| {
        report.cluster_id == other_id && report.leader != MemberId::NONE && report.has_token
    };
    is_isolated(own, round) && round.members().any(serves)
}

/// Compares the logs of the local member and its peers with a cluster that was recovered at `point`.
fn loss_risk(own: &MemberReport, round: &Round, point: Option<&RecoveryPoint>) -> LossRisk {
    let is_peer =
        |report: &&MemberReport| report.cluster_id == own.cluster_id && report.member_id != own.member_id;
    let reports = || round.members().filter(is_peer).chain([own]);
    let leader = if reports().any(|report| report.leader != MemberId::NONE) {
        LossRisk::HasLeader
    } else {
        LossRisk::None
    };
    // A recovery by an earlier release has recorded no point, so the logs cannot be compared.
    let Some(point) = point else { return leader };

    let positions = || reports().filter_map(|report| report.position);
    if positions().any(|at| at.committed.term > point.last.term || at.committed.index > point.last.index) {
        return LossRisk::Certain;
    }

    // After `etcdutl snapshot restore` or `--force-new-cluster`, another past may have the same cluster ID and a shorter log.
    let member_ids: Vec<MemberId> = own.members.iter().map(|member| member.id).collect();
    let has_other_members = !point.member_ids.is_empty() && !point.knows(&member_ids);
    if own.position.is_some_and(|at| at.revision > 1 && (has_other_members || !point.spans(at.revision))) {
        return LossRisk::Certain;
    }

    // A follower may not have learned that its last entries are committed. That takes a majority that holds them.
    let voters = || own.members.iter().filter(|member| !member.is_learner);
    let possible_holders =
        voters().filter(|voter| match reports().find(|report| report.member_id == voter.id) {
            Some(report) => report.position.is_none_or(|at| at.last > point.last),
            // A voter that has lost its data since has still counted for that majority.
            None => voter.id != point.member_id,
        });
    let is_in_doubt =
        positions().any(|at| at.last > point.last) && possible_holders.count() >= quorum(voters().count());
    leader.max(if is_in_doubt { LossRisk::Possible } else { LossRisk::None })
}

/// Describes a cluster from the reports of its members. `other` has the ID and the lineage of the opposite side.
fn side(cluster_id: u64, mut reports: Vec<&MemberReport>, other: Option<(u64, &Lineage)>) -> Side {
    reports.sort_by_key(|report| report.member_id);
    reports.dedup_by_key(|report| report.member_id);

    let lineage = lineage_of(reports.iter().copied());
    let common_revision = other.and_then(|(other_id, other)| match other.ancestors.get(&cluster_id) {
        Some(point) => Some(point.as_ref().filter(|point| point.fate == Fate::Kept)?.old_revision),
        None => Some(lineage.ancestors.get(&other_id)?.as_ref()?.revision),
    });

    let revision = reports.iter().filter_map(|report| Some(report.position?.revision)).max();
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
        // Unapplied entries and the writes of another past raise no revision, so 0 would prove nothing.
        own_revisions: revision
            .zip(common_revision)
            .map(|(now, common)| now.saturating_sub(common))
            .filter(|count| *count > 0),
    }
}
