//! Takes a cluster under `--initial-cluster-state=auto` through its life: a conversion from Go etcd, growing, shrinking,
//! and a restore on one host. Clients write through all hosts.

use crate::Failure;
use crate::autoscaling::Group;
use arguments::Arguments;
use std::path::Path;

const ADDRESSES: usize = 9;

pub async fn run(arguments: &Arguments, directory: &Path) -> Result<String, Failure> {
    let mut group = Group::start(arguments, directory, 3, ADDRESSES).await?;
    convert(&mut group).await.map_err(|text| format!("conversion: {text}"))?;
    println!("three Go members were converted, and the first of them was replaced");
    resize(&mut group).await.map_err(|text| format!("resizing: {text}"))?;
    println!("the cluster grew to five voters, and shrank to three");
    let etcdutl = arguments.file("etcdutl")?;
    restore(&mut group, &etcdutl).await.map_err(|text| format!("restore: {text}"))?;
    let writes = group.writes.count();
    group.remove_files();
    Ok(format!("converted, resized and restored; {writes} acknowledged writes up to the backup, none lost"))
}

async fn convert(group: &mut Group) -> Result<(), Failure> {
    for number in group.numbers() {
        group.stop_member(number).await?;
        group.start_go(number)?;
        group.verify(&group.numbers()).await?;
    }
    restart_all(group).await?;
    // The member that was converted last has seen the others' attributes only as Go etcd.
    group.make_leader(3).await?;
    group.destroy(1)?;
    group.launch(4)?;
    group.verify(&group.numbers()).await
}

async fn restart_all(group: &mut Group) -> Result<(), Failure> {
    for number in group.numbers() {
        group.stop_member(number).await?;
        group.resume_member(number)?;
        group.members(number).await?;
    }
    Ok(())
}

async fn resize(group: &mut Group) -> Result<(), Failure> {
    group.set_size(5);
    restart_all(group).await?;
    group.launch(5)?;
    group.launch(6)?;
    group.verify(&group.numbers()).await?;

    group.set_size(3);
    restart_all(group).await?;
    // The leader removes two running members. Their hosts go, and the other three must tolerate a failure.
    let voters = group
        .wait("three voters are left", async || group.voters().await.filter(|all| all.len() == 3))
        .await?;
    for number in group.numbers().into_iter().filter(|number| !voters.contains(number)) {
        group.destroy(number)?;
    }
    group.verify(&voters).await?;
    group.destroy(voters[0])?;
    group.launch(1)?;
    group.verify(&group.numbers()).await
}

async fn restore(group: &mut Group, etcdutl: &Path) -> Result<(), Failure> {
    let revision = group.restore_for_next_host(group.numbers()[0], etcdutl).await?;
    for number in group.numbers() {
        group.destroy(number)?;
    }
    group.writes.ledger().give_up(revision + 1..i64::MAX);
    for number in 7..=ADDRESSES {
        group.launch(number)?;
    }
    group.verify(&group.numbers()).await
}
