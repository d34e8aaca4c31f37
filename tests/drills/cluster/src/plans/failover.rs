//! Measures what Go's client notices on the two followers when the leader is killed or paused, with the default timeouts.
//!
//! The client is the program in `tests/conformance/drill`. No server may lose or repeat a write. Quorate must also fail
//! no call and keep the limits on the slowest one, which hold only on an idle machine.

use crate::Failure;
use crate::release::Release;
use crate::testbed::{Setup, Testbed};
use arguments::Arguments;
use kit::Signal;
use kit::network::client_url;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::time::sleep;

const MEMBERS: usize = 3;
/// How long the client runs before the fault, and after the cluster has recovered from it.
const MARGIN: Duration = Duration::from_millis(700);
const PAUSE: Duration = Duration::from_secs(3);
/// Limits the slowest call of the median round after a kill, in milliseconds. It leaves no room for an election timeout.
const KILLED_MEDIAN_MS: u64 = 300;
/// Limits the slowest call of any round with a pause, in milliseconds: the longest election timeout and the election.
const PAUSED_WORST_MS: u64 = 2300;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Killed,
    Paused,
}

/// The measurements of one round.
#[derive(Clone, Copy, Debug)]
struct Round {
    failed: u64,
    slowest_ms: u64,
}

pub async fn run(arguments: &Arguments, directory: &Path) -> Result<String, Failure> {
    let count = arguments.value_or::<u64>("rounds", 20)?;
    if count == 0 {
        return Err("--rounds must be at least 1".to_owned());
    }
    let client = arguments.file("client")?;
    let server = arguments.file("server")?;
    let is_ours = Release::of(&server)?.is_ours();
    let setup = Setup { servers: vec![(server, Vec::new()); MEMBERS], ..Setup::default() };
    let mut testbed = Testbed::new(directory, &setup)?;
    testbed.boot().await?;

    for fault in [Fault::Killed, Fault::Paused] {
        let mut rounds = Vec::new();
        for number in 0..count {
            rounds.push(round(&mut testbed, &client, fault, &format!("{fault:?}-{number}")).await?);
        }
        println!("{fault:?}: {}", describe(&rounds));
        if is_ours {
            judge(fault, &rounds)?;
        }
    }

    testbed.compare_hashes().await?;
    testbed.remove_files();
    Ok(format!("{count} kills and {count} pauses of the leader; no write was lost or made twice"))
}

/// Injects the fault while the client runs, and leaves all members serving.
async fn round(testbed: &mut Testbed, client: &Path, fault: Fault, name: &str) -> Result<Round, Failure> {
    let leader = testbed.agreed_leader().await?;
    let followers: Vec<String> =
        testbed.numbers().into_iter().filter(|n| *n != leader).map(client_url).collect();
    let error = |error: std::io::Error| format!("{}: {error}", client.display());
    let mut command = Command::new(client);
    command.args(["-endpoints", &followers.join(","), "-round", name]);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn().map_err(error)?;
    let mut lines = BufReader::new(child.stdout.take().expect("it is piped")).lines();
    lines.next_line().await.map_err(error)?.ok_or("the client cannot connect")?;
    sleep(MARGIN).await;
    match fault {
        Fault::Killed => testbed.member(leader).kill()?,
        Fault::Paused => {
            testbed.member(leader).pause().await?;
            sleep(PAUSE).await;
            testbed.member(leader).signal(Signal::SIGCONT)?;
        }
    }
    testbed.agreed_leader().await?;
    sleep(MARGIN).await;
    // Waiting closes the client's standard input, which ends its load.
    child.wait().await.map_err(error)?;
    let line = lines.next_line().await.map_err(error)?.unwrap_or_default();
    let round = parse(&line).map_err(|text| format!("round {name}: {text}"))?;
    if matches!(fault, Fault::Killed) {
        testbed.member(leader).start()?;
    }
    testbed.wait_all_serving().await?;
    Ok(round)
}

/// Parses the client's last line, and fails if it reports a lost or repeated write.
fn parse(line: &str) -> Result<Round, Failure> {
    let numbers: Vec<u64> = line.split(' ').map_while(|word| word.parse().ok()).collect();
    match numbers[..] {
        [failed, slowest_ms, 0, 0] => Ok(Round { failed, slowest_ms }),
        [_, _, lost, twice] => Err(format!("{lost} writes were lost, and {twice} made twice")),
        _ => Err(format!("the client's result is '{line}'")),
    }
}

/// Returns the median and the maximum of a measurement. The median of an even count is the higher of the middle two.
fn spread(rounds: &[Round], measurement: fn(&Round) -> u64) -> (u64, u64) {
    let mut values: Vec<u64> = rounds.iter().map(measurement).collect();
    values.sort_unstable();
    (values[values.len() / 2], values[values.len() - 1])
}

fn describe(rounds: &[Round]) -> String {
    let (failed, failed_worst) = spread(rounds, |round| round.failed);
    let (slowest, slowest_worst) = spread(rounds, |round| round.slowest_ms);
    let all: Vec<u64> = rounds.iter().map(|round| round.slowest_ms).collect();
    format!(
        "failed calls {failed} in the median round, {failed_worst} in the worst; \
         slowest call {slowest} ms in the median round, {slowest_worst} ms in the worst, of {all:?}"
    )
}

/// Checks Quorate's limits.
fn judge(fault: Fault, rounds: &[Round]) -> Result<(), Failure> {
    let failed: u64 = rounds.iter().map(|round| round.failed).sum();
    let (median_ms, worst_ms) = spread(rounds, |round| round.slowest_ms);
    let (which, slowest_ms, limit_ms) = match fault {
        Fault::Killed => ("median", median_ms, KILLED_MEDIAN_MS),
        Fault::Paused => ("worst", worst_ms, PAUSED_WORST_MS),
    };
    if failed > 0 {
        return Err(format!("{failed} calls failed"));
    }
    if slowest_ms >= limit_ms {
        return Err(format!("a call of the {which} round took {slowest_ms} ms, not under {limit_ms}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_and_repeated_writes_fail_a_round() {
        assert!(parse("3 120 0 0").is_ok());
        for line in ["0 120 1 0", "0 120 0 1", ""] {
            assert!(parse(line).is_err(), "{line}");
        }
    }

    #[test]
    fn a_kill_is_judged_by_the_median_round_and_a_pause_by_the_worst() {
        let rounds = |times: [u64; 3]| times.map(|slowest_ms| Round { failed: 0, slowest_ms });
        assert!(judge(Fault::Killed, &rounds([2500, 20, 299])).is_ok());
        assert!(judge(Fault::Killed, &rounds([2500, 20, 300])).is_err());
        assert!(judge(Fault::Paused, &rounds([1000, 2299, 1500])).is_ok());
        assert!(judge(Fault::Paused, &rounds([1000, 2300, 1500])).is_err());
        assert!(judge(Fault::Killed, &[Round { failed: 1, slowest_ms: 20 }]).is_err());
    }
}
