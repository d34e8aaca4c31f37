//! Judges `quorate doctor` by the random faults of [`faults`], none of which was made for it.
//!
//! A probe that shares no code with the doctor runs before, beside and after it. A member that is ill in all three must be
//! named in a finding. Once the probe finds all members well, the doctor must exit with 0.

use super::faults::{self, Fault, Plan};
use crate::Failure;
use crate::api::Api;
use crate::load::{CALL_TIMEOUT, Clock};
use crate::member::name;
use crate::testbed::{POLL, Setup, Testbed, WAIT_MAX};
use arguments::Arguments;
use client::method;
use kit::network::client_url;
use proto::etcdserverpb as pb;
use seeded::Rng;
use serde_json::Value;
use std::path::Path;
use std::time::Duration;
use tokio::process::Command;
use tokio::time::{Instant, sleep};

const MEMBERS: [usize; 3] = [1, 2, 3];
/// One round in this many changes a value in a follower's file.
const ROUNDS_PER_WRONG_VALUE: u64 = 10;
const CANARY: &str = "canary";
const VALUES: [&[u8]; 2] = [b"the canary is right", b"the canary is wrong"];
/// Members drop a dead connection after 5 s, and TCP waits about as long before it sends again.
const CALM_WAIT: Duration = Duration::from_secs(15);
/// These findings are about all members.
const GENERAL: [&str; 4] = ["no-answer", "quorum-lost", "no-leader", "writes-fail"];

pub async fn run(arguments: &Arguments, directory: &Path) -> Result<String, Failure> {
    let rounds = arguments.value_or::<u64>("rounds", 100)?;
    let quorate = arguments.file("quorate")?;
    let seed = arguments.value_or("seed", Clock::seed())?;
    println!("cluster doctor: seed {seed}");
    let mut random = Rng::new(seed);
    let mut plan = Plan::new(arguments)?;
    let servers = faults::with_flags(faults::servers(arguments)?)?;
    let mut testbed =
        Testbed::new(directory, &Setup { servers, spare: 0, disk_size: Some(faults::DISK_SIZE) })?;
    testbed.boot().await?;
    put(&mut Api::new(1, WAIT_MAX), CANARY, VALUES[0]).await?;
    // The doctor must not take a cluster that moves for one that differs.
    tokio::spawn(async {
        let mut members = MEMBERS.map(|number| Api::new(number, CALL_TIMEOUT));
        for at in (0..members.len()).cycle() {
            let _may_fail = put(&mut members[at], "load", b"").await;
            sleep(POLL * 2).await;
        }
    });
    let mut ill_rounds = 0;
    for round in 1..=rounds {
        let fault = (round % ROUNDS_PER_WRONG_VALUE != 0).then(|| plan.next(&mut random));
        let title = format!("round {round}, {}", fault.map_or("WrongValue".into(), |it| format!("{it:?}")));
        let outcome = one_round(&mut testbed, fault, &quorate, &mut random).await;
        let (ill, story) = outcome
            .map_err(|text| format!("{title}: {text}\n(seed {seed}, logs in {})", directory.display()))?;
        println!("{title}: ill {ill:?}; {story}");
        ill_rounds += u64::from(!ill.is_empty());
    }
    if ill_rounds < rounds / 4 {
        return Err(format!("the probe has found a trouble in only {ill_rounds} of {rounds} rounds"));
    }
    testbed.remove_files();
    Ok(format!(
        "{rounds} faults; the doctor named the ill members in all {ill_rounds} that had any, and was green after each"
    ))
}

/// Returns the ill members, and the doctor's verdicts.
async fn one_round(
    testbed: &mut Testbed,
    fault: Option<Fault>,
    quorate: &Path,
    random: &mut Rng,
) -> Result<(Vec<usize>, String), Failure> {
    let leader = testbed.agreed_leader().await?;
    let mut followers: Vec<usize> = MEMBERS.into_iter().filter(|number| *number != leader).collect();
    random.shuffle(&mut followers);
    if let Some(fault) = fault {
        faults::begin(testbed, fault, leader, &followers, random).await?;
    } else {
        testbed.member(followers[0]).stop().await?;
        testbed.member(followers[0]).replace_in_database(VALUES[0], VALUES[1])?;
        testbed.member(followers[0]).start()?;
        testbed.wait_all_serving().await?;
    }
    let before = probe().await;
    // The doctor has to find the other members by itself, if the one that it is given works.
    let given: Vec<usize> = MEMBERS
        .into_iter()
        .find(|it| !before.contains(it) && random.index(2) == 0)
        .map_or(MEMBERS.into(), |it| vec![it]);
    let (verdict, beside) = tokio::join!(doctor(quorate, &given), probe());
    let (code, findings) = verdict?;
    let after = probe().await;
    let ill: Vec<usize> = before.into_iter().filter(|it| beside.contains(it) && after.contains(it)).collect();
    for number in &ill {
        let is_named = |finding: &Value| {
            finding["members"].as_array().is_some_and(|all| all.contains(&name(*number).into()))
                || ill == MEMBERS && GENERAL.iter().any(|id| finding["id"] == *id)
        };
        if ![1, 2].contains(&code) || !findings.iter().any(is_named) {
            return Err(format!(
                "member {number} is ill, and the doctor at {given:?} exits with {code}: {}",
                Value::from(findings)
            ));
        }
    }
    match fault {
        Some(fault) => {
            if let Some(full) = faults::full_disk(fault, leader, &followers) {
                faults::until_ended(testbed, full).await;
                testbed.member(full).free_disk()?;
            }
            faults::heal(testbed, fault)?;
        }
        None if after.contains(&followers[0]) => testbed.replace(followers[0], leader).await?,
        None => {}
    }
    testbed.wait_all_serving().await?;
    let ids: Vec<&str> = findings.iter().filter_map(|finding| finding["id"].as_str()).collect();
    Ok((ill, format!("found {ids:?}; green after {} ms", until_green(quorate).await?.as_millis())))
}

/// Waits until the probe finds nothing. Returns the time from then to the start of the first green run.
async fn until_green(quorate: &Path) -> Result<Duration, Failure> {
    let healed = Instant::now();
    while !probe().await.is_empty() {
        if healed.elapsed() > WAIT_MAX {
            return Err("the cluster does not heal".into());
        }
        sleep(POLL).await;
    }
    let calm = Instant::now();
    loop {
        match (calm.elapsed(), doctor(quorate, &MEMBERS).await?) {
            (waited, (0, _)) => return Ok(waited),
            (waited, (_, findings)) if waited > CALM_WAIT => {
                return Err(format!("all is healed, and the doctor finds {}", Value::from(findings)));
            }
            _ => {}
        }
    }
}

async fn put(api: &mut Api, key: &'static str, value: &'static [u8]) -> Result<(), Failure> {
    api.call(&method::PUT, pb::PutRequest { key: key.into(), value: value.into(), ..Default::default() })
        .await?;
    Ok(())
}

/// Returns the members that take no write, as a dead one does not, or that have a wrong value.
async fn probe() -> Vec<usize> {
    let check = async |number| {
        let mut api = Api::new(number, CALL_TIMEOUT);
        let read = pb::RangeRequest { key: CANARY.into(), serializable: true, ..Default::default() };
        let is_well = put(&mut api, "probe", b"").await.is_ok()
            && api
                .call(&method::RANGE, read)
                .await
                .is_ok_and(|it| it.kvs.iter().any(|row| row.value == VALUES[0]));
        (!is_well).then_some(number)
    };
    <[_; 3]>::from(tokio::join!(check(1), check(2), check(3))).into_iter().flatten().collect()
}

/// Returns the exit code and the findings. The ports of the testbed are open on purpose.
async fn doctor(quorate: &Path, members: &[usize]) -> Result<(i32, Vec<Value>), Failure> {
    let running = Command::new(quorate)
        .arg("doctor")
        .args(["-w=json", "--accept=open-client-port,open-peer-port"])
        .args(members.iter().map(|it| client_url(*it)))
        .output();
    let output = running.await.map_err(|error| format!("quorate: {error}"))?;
    let report: Value =
        serde_json::from_slice(&output.stdout).map_err(|_| format!("the doctor has failed: {output:?}"))?;
    Ok((output.status.code().unwrap_or(-1), report["findings"].as_array().cloned().unwrap_or_default()))
}
