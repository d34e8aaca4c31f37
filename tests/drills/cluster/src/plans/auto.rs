//! Destroys and replaces the hosts of a cluster under `--initial-cluster-state=auto`: first one at a time without
//! warning, then all three through their termination hooks.

use crate::Failure;
use crate::autoscaling::{Group, peer_url};
use arguments::Arguments;
use std::path::Path;
use tokio::time::Instant;

const SIZE: usize = 3;
/// Every round needs a new address, and the network has 253.
const ROUNDS_MAX: usize = 240;
/// One successor in this many is killed while it joins.
const CRASH_EVERY: usize = 7;

pub async fn run(arguments: &Arguments, directory: &Path) -> Result<String, Failure> {
    let rounds @ 1..=ROUNDS_MAX = arguments.value_or("rounds", 20)? else {
        return Err(format!("--rounds must be between 1 and {ROUNDS_MAX}"));
    };
    let spare = rounds + 2 * SIZE + 1;
    let mut group = Group::start(arguments, directory, SIZE, spare).await?;
    let mut durations = Vec::new();
    for lost in 1..=rounds {
        let start = Instant::now();
        replace(&mut group, lost).await.map_err(|text| format!("round {lost}: {text}"))?;
        println!("host {lost} replaced and verified in {:.1?}", start.elapsed());
        durations.push(start.elapsed());
    }
    durations.sort();
    let start = Instant::now();
    roll(&mut group).await.map_err(|text| format!("rolling update: {text}"))?;
    let rolled = start.elapsed();

    group.launch(spare)?;
    group.request_termination(spare)?;
    group.wait("the spare is released", async || (group.released() == [spare]).then_some(())).await?;
    group.destroy(spare)?;
    group.verify(&group.numbers()).await?;

    let median = durations[rounds / 2];
    let longest = durations[rounds - 1];
    let writes = group.writes.count();
    group.remove_files();
    Ok(format!(
        "{rounds} hosts replaced (median {median:.1?}, longest {longest:.1?}), then all three in {rolled:.1?}; \
         {writes} acknowledged writes, none lost"
    ))
}

async fn replace(group: &mut Group, lost: usize) -> Result<(), Failure> {
    let successor = lost + SIZE;
    group.destroy(lost)?;
    group.launch(successor)?;
    if successor.is_multiple_of(CRASH_EVERY) {
        let added = async || {
            let members = group.members(lost + 1).await.ok()?;
            members.into_iter().find(|member| member.peer_ur_ls == [peer_url(successor)])
        };
        group.wait("the successor is added", added).await?;
        group.member(successor).crash()?;
    }
    group.verify(&group.numbers()).await
}

/// Requests the termination of all hosts at once, so that only their hooks set the pace.
async fn roll(group: &mut Group) -> Result<(), Failure> {
    let old = group.numbers();
    for number in &old {
        group.request_termination(*number)?;
    }
    for successor in old.iter().map(|number| number + SIZE) {
        let released = group.wait("a host is released", async || group.released().pop()).await?;
        let members = group.members(released).await?;
        let votes = |n| members.iter().any(|member| !member.is_learner && member.peer_ur_ls == [peer_url(n)]);
        if !group.numbers().into_iter().all(votes) {
            return Err(format!("host {released} was released before all hosts voted: {members:?}"));
        }
        group.verify(&group.numbers()).await?;
        group.destroy(released)?;
        if let Some(second) = group.released().pop() {
            return Err(format!("hosts {released} and {second} were released together"));
        }
        group.launch(successor)?;
    }
    if group.heartbeats() == 0 {
        return Err("no waiting host extended its hook".to_owned());
    }
    group.verify(&group.numbers()).await
}
