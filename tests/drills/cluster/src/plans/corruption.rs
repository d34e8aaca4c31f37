//! Changes a value in one member's database file. The initial, periodic and compaction hash checks must each detect it.

use crate::Failure;
use crate::api::Api;
use crate::testbed::{POLL, Setup, Testbed, WAIT_MAX, status};
use arguments::Arguments;
use client::method;
use proto::etcdserverpb as pb;
use std::path::Path;
use std::time::Duration;
use tokio::time::Instant;

const CALL_TIMEOUT: Duration = Duration::from_secs(7);
/// The value that is put on all members.
const RIGHT: &[u8] = b"what-every-member-holds";
/// The value that overwrites [`RIGHT`] in one member's file. Both have the same length, so no other byte moves.
const WRONG: &[u8] = b"what-no-one-else-holds!";
const AT_START: &str = "--feature-gates=InitialCorruptCheck=true";

pub async fn run(arguments: &Arguments, directory: &Path) -> Result<String, Failure> {
    let server = arguments.file("server")?;
    let flags = |flags: &[&str]| flags.iter().map(|flag| (*flag).to_owned()).collect::<Vec<_>>();
    let checks = [
        ("periodic", flags(&["--corrupt-check-time=1s"])),
        ("compaction", flags(&["--feature-gates=CompactHashCheck=true", "--compact-hash-check-time=1s"])),
    ];
    let mut testbed: Option<Testbed> = None;
    for (name, flags) in checks {
        let setup = Setup { servers: vec![(server.clone(), flags.clone()); 3], ..Setup::default() };
        let testbed = match &mut testbed {
            Some(testbed) => {
                testbed.recreate(&setup)?;
                testbed
            }
            none => none.insert(Testbed::new(directory, &setup)?),
        };
        corrupt_and_detect(testbed, name == "compaction", flags)
            .await
            .map_err(|text| format!("{name} check: {text}"))?;
    }
    if let Some(testbed) = testbed {
        testbed.remove_files();
    }
    Ok("a changed value kept its member from starting, and was found by the periodic check and by a compaction's"
        .to_owned())
}

async fn corrupt_and_detect(testbed: &mut Testbed, compact: bool, flags: Vec<String>) -> Result<(), Failure> {
    testbed.boot().await?;
    let put = pb::PutRequest { key: "k".into(), value: RIGHT.into(), ..Default::default() };
    call(1, &method::PUT, put).await?;
    testbed.compare_hashes().await?;
    let leader = testbed.agreed_leader().await?;
    let victim = testbed.numbers().into_iter().find(|number| *number != leader).expect("three members");
    let id = status(victim).await?.header.unwrap_or_default().member_id;
    testbed.member(victim).stop().await?;
    testbed.member(victim).replace_in_database(RIGHT, WRONG)?;

    testbed.member(victim).launch.flags = vec![AT_START.to_owned()];
    testbed.member(victim).start()?;
    let ended = testbed.member(victim).wait_for_exit().await?;
    if ended.success() || !testbed.member(victim).process.has_logged("found data inconsistency with peers") {
        return Err(format!("the corrupt member started, or did not log the cause ({ended})"));
    }

    testbed.member(victim).launch.flags = flags;
    testbed.member(victim).start()?;
    let revision = testbed.wait_serving(victim).await?;
    if compact {
        call(leader, &method::COMPACT, pb::CompactionRequest { revision, physical: true }).await?;
    }
    let deadline = Instant::now() + WAIT_MAX;
    while !has_corrupt_alarm(leader, id).await? {
        if Instant::now() > deadline {
            return Err("the corrupt member has no alarm".to_owned());
        }
        tokio::time::sleep(POLL).await;
    }
    let put = pb::PutRequest { key: "k".into(), ..Default::default() };
    match call(leader, &method::PUT, put).await {
        Err(text) if text.ends_with("etcdserver: corrupt cluster") => Ok(()),
        other => Err(format!("a put returned {other:?}")),
    }
}

/// Whether member `id` has a CORRUPT alarm. Any other alarm is an error.
async fn has_corrupt_alarm(via: usize, id: u64) -> Result<bool, Failure> {
    let get = pb::AlarmRequest { action: pb::alarm_request::AlarmAction::Get as i32, ..Default::default() };
    let alarms = call(via, &method::ALARM, get).await?.alarms;
    let expected = pb::AlarmMember { member_id: id, alarm: pb::AlarmType::Corrupt as i32 };
    if alarms.iter().any(|alarm| *alarm != expected) {
        return Err(format!("alarms {alarms:?}, but only {id:x} is wrong"));
    }
    Ok(!alarms.is_empty())
}

async fn call<Req, Resp>(
    number: usize,
    method: &method::Unary<Req, Resp>,
    request: Req,
) -> Result<Resp, Failure>
where
    Req: prost::Message + Default + 'static,
    Resp: prost::Message + Default + 'static,
{
    Ok(Api::new(number, CALL_TIMEOUT).call(method, request).await?)
}
