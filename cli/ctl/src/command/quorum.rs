//! Warns of a membership change that loses the quorum, or stops the writes. No warning prevents the change.

use client::{CallOptions, Client, method};
use cobra::complain;
use proto::etcdserverpb as pb;
use session::Session;
use session::members::{PROBE_TIMEOUT, check_quota, safe_urls, status_of};
use tokio::task::JoinSet;

/// The requested membership change.
#[derive(Debug, Clone, Copy)]
pub enum Change {
    AddVoter,
    Remove(u64),
}

/// Warns on standard error if the reachable voters would not form a quorum after the change.
pub async fn warn(session: &Session, client: &Client, change: Change) {
    let request = pb::MemberListRequest { linearizable: false };
    // Ignore the error: the change request that follows reports any problem.
    let Ok(list) = client.call(&method::MEMBER_LIST, CallOptions::with_timeout(PROBE_TIMEOUT), request).await
    else {
        return;
    };
    let voters: Vec<pb::Member> = list.members.into_iter().filter(|member| !member.is_learner).collect();

    let mut probes = JoinSet::new();
    for member in &voters {
        let id = member.id;
        let status = status_of(session, member);
        // A started member that may not be asked is no reason for a warning.
        let is_unknown = !member.client_ur_ls.is_empty() && safe_urls(&session.config, member).is_empty();
        probes.spawn(async move { (id, is_unknown || status.await.is_some()) });
    }
    let mut alive = Vec::new();
    while let Some(Ok((id, is_reachable))) = probes.join_next().await {
        if is_reachable {
            alive.push(id);
        }
    }

    if let Some(text) = quorum_warning(voters.iter().map(|member| member.id).collect(), &alive, change) {
        complain!("{text}");
    }
}

/// Warns on standard error if a member that was just promoted has a lower quota than the one that has served the call.
pub async fn warn_of_quota(session: &Session, members: &[pb::Member], promoted: u64, serving: u64) {
    let status = async |id| status_of(session, members.iter().find(|member| member.id == id)?).await;
    if let Some(new) = status(promoted).await
        && let Some(voter) = status(serving).await
        && new.db_size_quota > 0
        && (voter.db_size_quota < 0
            || new.db_size_quota < voter.db_size_quota
            || check_quota(&new, &voter).is_err())
    {
        complain!(
            "Warning: the new voter has a quota of only {} bytes, and stops all writes at that size. Restart it with the others' \
             --quota-backend-bytes.",
            new.db_size_quota
        );
    }
}

fn quorum_warning(mut voters: Vec<u64>, alive: &[u64], change: Change) -> Option<String> {
    let alive_of = |voters: &[u64]| voters.iter().filter(|voter| alive.contains(voter)).count();
    let (action, reason) = match change {
        // A new voter counts towards the quorum size at once, but cannot vote until it has started.
        Change::AddVoter => {
            // The cluster refuses a learner too, unless every voter is connected.
            let way_out = if alive_of(&voters) == voters.len() {
                " until the new one has started; `--learner` avoids that"
            } else {
                " until the new one has started; first start or remove the members that are down"
            };
            voters.push(0); // It has no ID yet.
            ("adding a member", way_out)
        }
        Change::Remove(id) => {
            voters.retain(|voter| *voter != id);
            ("removing this member", "")
        }
    };

    let needed = units::quorum(voters.len());
    let left = alive_of(&voters);
    (left < needed && voters.len() > 1).then(|| {
        format!(
            "Warning: {action} would lose the quorum{reason}: {} voting members need a quorum of {needed}, with {left} reachable",
            voters.len()
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn losing_the_quorum_causes_a_warning() {
        let warns = |voters: u64, alive: u64, change| {
            quorum_warning((1..=voters).collect(), &Vec::from_iter(1..=alive), change).is_some()
        };
        // With one of three members down, adding a fourth blocks writes until it starts.
        assert!(warns(3, 2, Change::AddVoter) && !warns(3, 3, Change::AddVoter));
        assert!(warns(1, 1, Change::AddVoter));
        // Removing the member that is down keeps the quorum; removing a running one loses it.
        assert!(!warns(3, 2, Change::Remove(3)) && warns(3, 2, Change::Remove(1)));
        assert!(!warns(3, 3, Change::Remove(1)) && !warns(2, 2, Change::Remove(1)));
    }

    #[test]
    fn a_learner_is_advised_only_if_the_cluster_would_take_one() {
        assert!(quorum_warning(vec![1], &[1], Change::AddVoter).unwrap().contains("--learner"));
        assert!(!quorum_warning(vec![1, 2, 3], &[1, 2], Change::AddVoter).unwrap().contains("--learner"));
    }
}
