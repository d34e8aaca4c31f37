//! Chooses the running cluster that an empty host asks to join, and explains why the host has to wait.

use super::reason::{Delay, Wait};
use crate::{
    Addresses,
    protocol::{Host, MemberReport},
    round::{Answer, Round},
};
use state::Version;
use units::{MemberId, quorum};

/// Drops from `round` the answers of any cluster that an operator has decided against in a split brain. The members of
/// such a cluster are about to move their data aside, so an empty host must not join it.
pub(super) fn ignore_defeated_clusters(round: &mut Round) {
    let is_defeated = |report: &&MemberReport| {
        round.members().any(|other| {
            other.lineage.decision_against(report.cluster_id)
                > report.lineage.decision_against(other.cluster_id)
        })
    };
    let defeated: Vec<u64> = round.members().filter(is_defeated).map(|report| report.cluster_id).collect();

    round.answers.retain(
        |_, answer| !matches!(answer, Answer::Member(report) if defeated.contains(&report.cluster_id)),
    );
}

/// If the configured hosts (`addresses`) run a cluster that has a leader, drops from `round` the answers of all other
/// clusters. The local host may have learned of those only through a wrong address that has since been removed from the
/// configuration.
pub(super) fn ignore_unlisted_clusters(round: &mut Round, addresses: &Addresses) {
    let cluster_id = |urls| match round.answers.get(urls) {
        Some(Answer::Member(report)) if report.leader != MemberId::NONE => Some(report.cluster_id),
        _ => None,
    };
    let listed: Vec<u64> = addresses.iter().flatten().filter_map(cluster_id).collect();

    round.answers.retain(|_, answer| match answer {
        Answer::Member(report) => listed.is_empty() || listed.contains(&report.cluster_id),
        _ => true,
    });
}

/// Chooses the cluster to join. Among the answering members that have a leader, returns the report of the one with the
/// highest applied index. Fails if no member has a leader, if members of two clusters have one, or if the cluster version
/// is too high for `release`. At least one member must have answered.
pub(super) fn choose_cluster(round: &Round, release: Version) -> Result<&MemberReport, Wait> {
    let with_leader = || round.members().filter(|report| report.leader != MemberId::NONE);
    let Some(report) = with_leader().max_by_key(|report| report.applied_index) else {
        return Err(no_quorum(round));
    };

    if let Some(other) = with_leader().find(|other| other.cluster_id != report.cluster_id) {
        let low = report.cluster_id.min(other.cluster_id);
        let high = report.cluster_id.max(other.cluster_id);
        let is_disputed = round.members().any(|member| {
            !member.disputes.is_empty() || member.lineage.ancestors.keys().any(|id| [low, high].contains(id))
        });
        return Err(Wait::TwoClusters { low, high, is_disputed });
    }

    match report.cluster_version.as_deref().and_then(|text| Version::parse(text).ok()) {
        Some(version) if version > release.minor_only() => Err(Wait::ClusterNewer { version, release }),
        _ => Ok(report),
    }
}

/// Returns the ID of a learner that an operator has added for this host, as `quorate member replace` does. The leader must
/// confirm that the learner has never started. It has then never voted either, so an empty host can safely take its ID.
pub(super) fn added_learner(report: &MemberReport, round: &Round, host: &Host) -> Option<MemberId> {
    let leader =
        round.member(report.cluster_id, report.leader).filter(|leader| leader.leader == report.leader)?;
    let learner =
        leader.members.iter().find(|member| member.is_learner && member.peer_urls == host.peer_urls)?;
    (learner.name.is_empty() && !leader.auto_members.contains(&learner.id)).then_some(learner.id)
}

fn no_quorum(round: &Round) -> Wait {
    let latest = round.members().max_by_key(|report| report.applied_index).expect("a member has answered");
    let voters = || latest.members.iter().filter(|member| !member.is_learner);
    let cluster_id = latest.cluster_id;
    let answering = voters().filter(|voter| round.member(cluster_id, voter.id).is_some()).count();
    let voters = voters().count();

    if answering >= quorum(voters) {
        return Wait::Election(cluster_id);
    }
    Wait::NoQuorum { cluster_id, answering, voters }
}

/// Explains why the cluster of `report` has not admitted the local host.
pub(super) fn obstacle(report: &MemberReport, round: &Round) -> Wait {
    let leader = report.members.iter().find(|member| member.id == report.leader);
    let name = leader.map(|leader| leader.name.clone()).unwrap_or_default();

    let delay = match leader.and_then(|leader| round.answers.get(&leader.peer_urls)) {
        Some(Answer::Member(MemberReport { obstacle: Some(text), is_full, .. })) => {
            Delay::Stated { text: text.clone(), is_full: *is_full }
        }
        Some(Answer::OtherToken) => Delay::OtherToken,
        Some(Answer::Go) => Delay::Go { leader: name },
        Some(Answer::NotEtcd) => Delay::NotEtcd { leader: name },
        Some(Answer::Failed(error)) => Delay::Silent { leader: name, error: error.clone() },
        _ => Delay::Asking,
    };
    Wait::NoPlace { cluster_id: report.cluster_id, delay }
}

#[cfg(test)]
mod tests {
    use super::*;
    use call::peer::Member;

    #[test]
    fn a_spare_is_known_by_the_field_and_not_by_the_words() {
        for (text, is_full) in [("other words", true), ("this host stays ready as a spare", false)] {
            let urls = vec!["http://leader:1".to_owned()];
            let members = vec![Member { id: MemberId(1), peer_urls: urls.clone(), ..Member::default() }];
            let report = MemberReport {
                leader: MemberId(1),
                members,
                obstacle: Some(text.into()),
                is_full,
                ..MemberReport::default()
            };
            let mut round = Round::default();
            round.answers.insert(urls, Answer::Member(report.clone()));
            assert_eq!(obstacle(&report, &round).is_spare(), is_full, "{text}");
        }
    }
}
