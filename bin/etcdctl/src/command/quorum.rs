//! What a change of the members does to the quorum, told before it is asked for. It never keeps anybody from asking.

use client::{Call, Client, Config, method};
use cobra::complain;
use proto::etcdserverpb as pb;
use std::time::Duration;
use tokio::task::JoinSet;

use crate::lines;
use crate::session::Session;

/// How long a member may take to show that it is alive.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The change that is asked for.
#[derive(Debug, Clone, Copy)]
pub enum Change {
    AddVoter,
    Remove(u64),
}

/// Warns on standard error if the cluster would lose its quorum, or could not bear one more loss where it can now.
pub async fn warn(session: &Session, client: &Client, change: Change) {
    let request = pb::MemberListRequest { linearizable: false };
    // The change itself will say what is wrong.
    let Ok(list) = client.call(&method::MEMBER_LIST, Call::within(PROBE_TIMEOUT), request).await else {
        return;
    };
    let voters: Vec<pb::Member> = list.members.into_iter().filter(|member| !member.is_learner).collect();
    let mut probes = JoinSet::new();
    for member in &voters {
        let (id, status) = (member.id, status_of(session, member));
        probes.spawn(async move { (id, status.await.is_some()) });
    }
    let mut alive = Vec::new();
    while let Some(Ok((id, answers))) = probes.join_next().await {
        alive.extend(answers.then_some(id));
    }
    if let Some(text) = judge(voters.iter().map(|member| member.id).collect(), &alive, change) {
        complain!("{text}");
    }
}

/// Asks a member for its status at its own client URLs. `None` also if another member answers there, as with `localhost`.
pub fn status_of(
    session: &Session,
    member: &pb::Member,
) -> impl Future<Output = Option<pb::StatusResponse>> + use<> {
    let (id, endpoints) = (member.id, member.client_ur_ls.clone());
    let config =
        Config { endpoints, dial_timeout: PROBE_TIMEOUT, logger: lines::SILENT, ..session.config.clone() };
    async move {
        let client = Client::connect(config).await.ok()?;
        let status =
            client.call(&method::STATUS, Call::within(PROBE_TIMEOUT), pb::StatusRequest {}).await.ok()?;
        (status.header?.member_id == id).then_some(status)
    }
}

fn judge(mut voters: Vec<u64>, alive: &[u64], change: Change) -> Option<String> {
    let alive_of = |voters: &[u64]| voters.iter().filter(|voter| alive.contains(voter)).count();
    let (action, reason) = match change {
        // It counts from the moment it is added, and cannot vote before it is started.
        Change::AddVoter => {
            voters.push(0);
            ("adding a member", " until the new one has started; `--learner` avoids that")
        }
        Change::Remove(id) => {
            voters.retain(|voter| *voter != id);
            ("removing this member", "")
        }
    };
    let (needed, left) = (voters.len() / 2 + 1, alive_of(&voters));
    (left < needed && voters.len() > 1).then(|| {
        format!(
            "Warning: {action} would lose the quorum{reason}: {} voting members need {needed} of them, and {left} answer",
            voters.len()
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_quorum_is_told_before() {
        let of = |voters: u64, alive: u64, change| {
            judge((1..=voters).collect(), &Vec::from_iter(1..=alive), change).is_some()
        };
        // Three members, one of them dead: a fourth must start before anything is written.
        assert!(of(3, 2, Change::AddVoter) && !of(3, 3, Change::AddVoter));
        assert!(of(1, 1, Change::AddVoter));
        // The dead one may go, a living one may not.
        assert!(!of(3, 2, Change::Remove(3)) && of(3, 2, Change::Remove(1)));
        assert!(!of(3, 3, Change::Remove(1)) && !of(2, 2, Change::Remove(1)));
    }
}
