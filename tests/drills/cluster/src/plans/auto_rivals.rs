//! Puts a second copy of the data beside a cluster under `--initial-cluster-state=auto`: by a recovery whose lost members
//! return, by a recovery by mistake that each side wins once, and by a cloned disk. Clients write through all hosts.

use crate::Failure;
use crate::autoscaling::Group;
use crate::testbed::{metrics, revision, status};
use arguments::Arguments;
use kit::network::Network;
use std::path::Path;

const HOSTS: [usize; 3] = [1, 2, 3];
const SURVIVOR: usize = 1;
const CLONE: usize = 4;
const DISPUTE: &str = "two clusters continue the same data";

pub async fn run(arguments: &Arguments, directory: &Path) -> Result<String, Failure> {
    let mut group = Group::start(arguments, directory, HOSTS.len(), CLONE).await?;
    lost_members_return(&mut group).await.map_err(|text| format!("returning members: {text}"))?;
    println!("the lost members returned after a recovery, and joined by themselves");
    for winner in [2, SURVIVOR] {
        recover_by_mistake(&mut group, winner)
            .await
            .map_err(|text| format!("keeping host {winner}: {text}"))?;
        println!("after a recovery by mistake, the cluster of host {winner} was kept");
    }
    clone_disk(&mut group).await.map_err(|text| format!("cloned disk: {text}"))?;
    let writes = group.writes.count();
    group.remove_files();
    Ok(format!(
        "three recoveries and a cloned disk; {writes} acknowledged writes of the kept clusters, none lost"
    ))
}

/// Stops the survivor, recovers the cluster from it, and returns the first revision of the new cluster.
async fn recover(group: &mut Group) -> Result<i64, Failure> {
    group.stop_member(SURVIVOR).await?;
    let report = group.quorate_on(SURVIVOR, "restore --data-dir default --yes").await?;
    let first = report.split("raised to ").nth(1).and_then(|rest| rest.split(',').next()?.parse().ok());
    group.resume_member(SURVIVOR)?;
    group.wait("the survivor serves", async || revision(SURVIVOR).await.ok()).await?;
    first.ok_or(format!("no revision in: {report}"))
}

async fn lost_members_return(group: &mut Group) -> Result<(), Failure> {
    // A lost leader could have further entries, which only an operator may give up.
    group.make_leader(SURVIVOR).await?;
    group.stop_member(3).await?;
    // Once the other two have committed an entry, the survivor has all acknowledged writes.
    group.wait("a write succeeds", async || group.etcdctl_on(SURVIVOR, "put marker 1").await.ok()).await?;
    group.stop_member(2).await?;
    recover(group).await?;
    group.resume_member(2)?;
    group.resume_member(3)?;
    group.verify(&HOSTS).await
}

async fn cluster_id(number: usize) -> Option<u64> {
    Some(status(number).await.ok()?.header?.cluster_id)
}

async fn await_rivals(group: &Group, count: usize) -> Result<(), Failure> {
    for number in HOSTS {
        let has_count = async || {
            (metrics(number).await.ok()?.value("quorate_rival_clusters")? == count as f64).then_some(())
        };
        group.wait(&format!("host {number} reports {count} rivals"), has_count).await?;
    }
    Ok(())
}

async fn recover_by_mistake(group: &mut Group, winner: usize) -> Result<(), Failure> {
    let shared = group.wait("a read succeeds", async || revision(SURVIVOR).await.ok()).await?;
    let errors = |group: &Group| HOSTS.map(|number| group.member(number).log().matches(DISPUTE).count());
    let errors_before = errors(group);
    let mut network = Network::default();
    for other in [2, 3] {
        network.cut(SURVIVOR, other)?;
        network.cut(other, SURVIVOR)?;
    }
    let first = recover(group).await?;
    group.wait("the majority writes", async || group.etcdctl_on(2, "put marker 2").await.ok()).await?;
    network.heal()?;
    await_rivals(group, 1).await?;
    let have_logged =
        async || errors(group).iter().zip(errors_before).all(|(now, before)| *now > before).then_some(());
    group.wait("all hosts log the dispute", have_logged).await?;

    // A member that restarts must keep its data too. It then misses the command, if its side loses.
    // Its client port stays closed if the restart has cost its cluster the leader.
    let before_restart = errors(group)[2];
    group.member(3).crash()?;
    let has_logged = async || (errors(group)[2] > before_restart).then_some(());
    group.wait("the restarted host logs the dispute", has_logged).await?;
    let id = group.wait("the winner answers", async || cluster_id(winner).await).await?;
    let loser = if winner == SURVIVOR { 3 } else { SURVIVOR };
    group.stop_member(loser).await?;
    let command = format!("cluster keep {id:x}");
    group.wait("the command succeeds", async || group.quorate_on(winner, &command).await.ok()).await?;
    group.resume_member(loser)?;
    for number in HOSTS {
        let has_joined = async || (cluster_id(number).await == Some(id)).then_some(());
        group.wait(&format!("host {number} belongs to the winner"), has_joined).await?;
    }
    group.writes.ledger().give_up(if winner == SURVIVOR { shared + 1..first } else { first..i64::MAX });
    group.verify(&HOSTS).await?;
    await_rivals(group, 0).await
}

async fn clone_disk(group: &mut Group) -> Result<(), Failure> {
    // The member stops for the copy, because `cp` is not atomic as a volume snapshot is.
    group.stop_member(2).await?;
    group.clone_disk(2).await?;
    group.resume_member(2)?;
    group.verify(&HOSTS).await?;
    let members = group.members(1).await?;
    group.launch(CLONE)?;
    let has_yielded =
        async || group.member(CLONE).log().contains("the data is a copy of another").then_some(());
    group.wait("the clone sets its data aside", has_yielded).await?;
    group.verify(&HOSTS).await?;
    if group.members(1).await? != members {
        return Err("the clone has changed the membership".to_owned());
    }
    group.destroy(2)?;
    group.verify(&group.numbers()).await
}
