//! Checks that members under `--initial-cluster-state=auto` neither replace nor disturb a Go member, and that nothing is
//! replaced under a Go leader.
//!
//! The cluster has five members, because a Go member does not count towards the majority that finds a member
//! unreachable.

use crate::Failure;
use crate::api::Api;
use crate::arguments::Arguments;
use crate::cluster::status;
use crate::group::{Group, REPLACE_AFTER};
use crate::load::CALL_TIMEOUT;
use client::method;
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
    make_leader(&group, OURS).await?;
    group.stop_member(GO).await?;
    group.start_go(GO)?;
    group.verify(&group.numbers()).await?;

    for (lost, successor) in [(3, 6), (4, 4)] {
        make_leader(&group, OURS).await?;
        group.destroy(lost)?;
        group.launch(successor)?;
        group.verify(&group.numbers()).await?;
        println!("host {lost} replaced by a new host {successor} beside the Go member");
    }

    let (voters, members) = (group.numbers(), group.members(OURS).await?);
    group.stop_member(GO).await?;
    group.launch(SPARE)?;
    check_unchanged(&group, &members).await.map_err(|text| format!("while the Go member is down: {text}"))?;
    group.start_go(GO)?;
    group.verify(&voters).await?;
    println!("the Go member was down while a newcomer waited, and has kept its place");

    let logged = group.member(SPARE).log().len();
    make_leader(&group, GO).await?;
    group.destroy(5)?;
    check_unchanged(&group, &members).await.map_err(|text| format!("under a Go leader: {text}"))?;
    let reason = async || {
        group.member(SPARE).log()[logged..].lines().find(|line| line.contains(GO_LEADS)).map(str::to_owned)
    };
    println!("under a Go leader: {}", group.wait("the newcomer says why it waits", reason).await?);
    make_leader(&group, OURS).await?;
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

async fn make_leader(group: &Group, number: usize) -> Result<(), Failure> {
    let leads = async || {
        let status = status(number).await.ok()?;
        let target_id = status.header?.member_id;
        if status.leader == target_id {
            return Some(());
        }
        for via in group.numbers() {
            // Only the leader accepts the request.
            let request = pb::MoveLeaderRequest { target_id };
            if Api::new(via, CALL_TIMEOUT).call(&method::MOVE_LEADER, request).await.is_ok() {
                break;
            }
        }
        None
    };
    group.wait(&format!("host {number} leads"), leads).await
}
