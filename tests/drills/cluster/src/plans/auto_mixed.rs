//! Checks that members under `--initial-cluster-state=auto` neither replace nor disturb a Go member, and that nothing is
//! replaced under a Go leader.
//!
//! The cluster has five members, because a Go member does not count towards the majority that finds a member
//! unreachable.

use crate::Failure;
use crate::autoscaling::{Group, REPLACE_AFTER};
use arguments::Arguments;
use proto::etcdserverpb as pb;
use std::path::Path;

/// The host of a Quorate member that is never destroyed.
const OURS: usize = 1;
/// The host of the Go member.
const GO: usize = 2;
const SPARE: usize = 7;
/// A part of the log line with which a newcomer explains that the leader cannot admit it.
const GO_LEADS: &str = "its leader host-2 is Go etcd";

pub async fn run(arguments: &Arguments, directory: &Path) -> Result<String, Failure> {
    let mut group = Group::start(arguments, directory, 5, SPARE).await?;
    group.make_leader(OURS).await?;
    group.stop_member(GO).await?;
    group.start_go(GO)?;
    group.verify(&group.numbers()).await?;

    for (lost, successor) in [(3, 6), (4, 4)] {
        group.make_leader(OURS).await?;
        group.destroy(lost)?;
        group.launch(successor)?;
        group.verify(&group.numbers()).await?;
        println!("host {lost} replaced by a new host {successor} beside the Go member");
    }

    let voters = group.numbers();
    let members = group.members(OURS).await?;
    group.stop_member(GO).await?;
    group.launch(SPARE)?;
    check_unchanged(&group, &members).await.map_err(|text| format!("while the Go member is down: {text}"))?;
    group.start_go(GO)?;
    group.verify(&voters).await?;
    println!("the Go member was down while a newcomer waited, and has kept its place");

    let logged = group.member(SPARE).log().len();
    group.make_leader(GO).await?;
    group.destroy(5)?;
    check_unchanged(&group, &members).await.map_err(|text| format!("under a Go leader: {text}"))?;
    let reason = async || {
        group.member(SPARE).log()[logged..].lines().find(|line| line.contains(GO_LEADS)).map(str::to_owned)
    };
    println!("under a Go leader: {}", group.wait("the newcomer says why it waits", reason).await?);
    group.make_leader(OURS).await?;
    group.verify(&group.numbers()).await?;

    let writes = group.writes.count();
    group.remove_files();
    Ok(format!(
        "3 hosts replaced beside a Go member, none under its lead; {writes} acknowledged writes, none lost"
    ))
}

/// Waits much longer than a replacement takes, and checks that the members are still `expected`.
async fn check_unchanged(group: &Group, expected: &[pb::Member]) -> Result<(), Failure> {
    tokio::time::sleep(REPLACE_AFTER * 3).await;
    let members = group.members(OURS).await?;
    if members == expected {
        return Ok(());
    }
    Err(format!("the members have changed from {expected:?} to {members:?}"))
}
