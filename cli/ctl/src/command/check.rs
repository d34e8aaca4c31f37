//! `check perf` and `check datascale`: write a standard load, and report its latency or its memory use.
//!
//! Both refuse a prefix that already has keys, and delete their keys afterwards, even when interrupted.

mod load;
mod stats;

use client::{CallOptions, Client, method, metrics};
use notation::quote;
use proto::etcdserverpb as pb;
use std::time::Duration;

use self::load::Load;
use self::stats::Stats;
use super::range_of;
use crate::cli::Invocation;
use cobra::exit::{self, Failure, Outcome, write_line};
use session::Session;

/// How long `check perf` writes.
const PERF_DURATION: Duration = Duration::from_secs(60);
/// Timeout for each cleanup call.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(30);

/// The parameters that one value of `--load` selects.
struct Size {
    names: [&'static str; 2],
    clients: usize,
    /// The rate at which `check perf` writes.
    puts_per_second: u32,
    /// The number of key-value pairs that `check datascale` writes.
    pairs: u32,
}

const SIZES: [Size; 4] = [
    Size { names: ["s", "small"], clients: 50, puts_per_second: 150, pairs: 10_000 },
    Size { names: ["m", "medium"], clients: 200, puts_per_second: 1000, pairs: 100_000 },
    Size { names: ["l", "large"], clients: 500, puts_per_second: 8000, pairs: 1_000_000 },
    Size { names: ["xl", "xLarge"], clients: 1000, puts_per_second: 15_000, pairs: 3_000_000 },
];

pub async fn perf(run: &mut Invocation) -> Outcome {
    let check = Check::begin(run, "'").await?;
    let rate = check.size.puts_per_second;
    let puts = rate * PERF_DURATION.as_secs() as u32;
    let stats = check
        .write(Load { puts, key_bytes: 256, value_bytes: 1024, spread_over: Some(PERF_DURATION) })
        .await?;

    match check.delete_keys().await {
        Ok(revision) => check.reclaim_space(run, revision).await?,
        Err(error) => write_line(&format!("FAIL: Cleanup failed during key deletion: ERROR({error})"))?,
    }

    let (text, passed) = stats.verdict(rate);
    if passed { write_line(&text) } else { Err(fail(&text)) }
}

pub async fn datascale(run: &mut Invocation) -> Outcome {
    let check = Check::begin(run, "").await?;
    let Size { clients, pairs, .. } = *check.size;
    let before = check.resident_bytes("before").await?;

    write_line(&format!(
        "Start data scale check for work load [{pairs} key-value pairs, 1024 bytes per key-value, {clients} concurrent clients]."
    ))?;
    let stats =
        check.write(Load { puts: pairs, key_bytes: 512, value_bytes: 512, spread_over: None }).await?;

    // A failure to read the memory is returned only after the cleanup, so that no keys are left behind.
    let after = check.resident_bytes("after").await;
    let revision = check.delete_keys().await.map_err(exit::with(exit::ERROR))?;
    check.reclaim_space(run, revision).await?;

    let megabytes = (after? - before) / f64::from(1 << 20);
    match stats.error_lines() {
        Some(text) => Err(fail(&text)),
        None => write_line(&format!("PASS: Approximate system memory used : {megabytes:.2} MB.")),
    }
}

/// Prints the reason for a failed check on standard output, and returns a failure without a message.
fn fail(text: &str) -> Failure {
    write_line(text).err().unwrap_or(Failure::silent(exit::ERROR))
}

struct Check {
    session: Session,
    client: Client,
    size: &'static Size,
    prefix: String,
}

impl Check {
    /// Connects, and fails if the prefix already has keys. The error message suggests an `etcdctl del` command.
    ///
    /// `mark` is printed on both sides of that command. As in Go, it is `'` for `check perf` and empty for
    /// `check datascale`.
    async fn begin(run: &mut Invocation, mark: &str) -> Result<Check, Failure> {
        let load = run.flags.string("load");
        let prefix = run.flags.string("prefix").to_owned();
        let size = SIZES.iter().find(|size| size.names.contains(&load));
        let size =
            size.ok_or_else(|| Failure::new(exit::BAD_FEATURE, format!("unknown load option {load}")))?;

        let session = Session::open(run)?;
        let client = session.client().await?;

        let (key, end) = range_of(prefix.as_bytes(), true, false);
        let request =
            pb::RangeRequest { key: key.into(), range_end: end.into(), limit: 1, ..Default::default() };
        let found =
            client.call(&method::RANGE, session.call(), request).await.map_err(exit::with(exit::ERROR))?;
        if !found.kvs.is_empty() {
            let command = format!("{mark}etcdctl del --prefix {prefix}{mark}");
            return Err(Failure::new(
                exit::INVALID_INPUT,
                format!("prefix {} has keys. Delete with {command} first", quote(&prefix)),
            ));
        }

        Ok(Check { session, client, size, prefix })
    }

    async fn write(&self, load: Load) -> Result<Stats, Failure> {
        let mut clients = Vec::new();
        for _ in 0..self.size.clients {
            clients.push(self.session.client().await?);
        }

        let Some(stats) = load.run(clients, &self.prefix).await.map_err(exit::with(exit::ERROR))? else {
            self.delete_keys().await.map_err(exit::with(exit::ERROR))?;
            return Err(Failure::new(
                exit::INTERRUPTED,
                "interrupted; the keys that were written are deleted",
            ));
        };
        Ok(stats)
    }

    /// Deletes all keys under the prefix, and returns the revision of the deletion.
    async fn delete_keys(&self) -> Result<i64, client::Error> {
        let (key, end) = range_of(self.prefix.as_bytes(), true, false);
        let request = pb::DeleteRangeRequest { key: key.into(), range_end: end.into(), prev_kv: false };
        let deleted = self
            .client
            .call(&method::DELETE_RANGE, CallOptions::with_timeout(CLEANUP_TIMEOUT), request)
            .await?;
        Ok(deleted.header.unwrap_or_default().revision)
    }

    async fn reclaim_space(&self, run: &Invocation, revision: i64) -> Outcome {
        let call = || CallOptions::with_timeout(CLEANUP_TIMEOUT);
        if run.flags.bool("auto-compact") {
            write_line(&format!("Compacting with revision {revision}"))?;
            let request = pb::CompactionRequest { revision, physical: true };
            self.client.call(&method::COMPACT, call(), request).await.map_err(exit::with(exit::ERROR))?;
            write_line(&format!("Compacted with revision {revision}"))?;
        }

        if !run.flags.bool("auto-defrag") {
            return Ok(());
        }
        for endpoint in self.client.endpoints() {
            write_line(&format!("Defragmenting {}", quote(endpoint)))?;
            let member =
                Client::connect(self.session.config_for(endpoint)).await.map_err(exit::with(exit::ERROR))?;
            member
                .call(&method::DEFRAGMENT, call(), pb::DefragmentRequest {})
                .await
                .map_err(exit::with(exit::ERROR))?;
            write_line(&format!("Defragmented {}", quote(endpoint)))?;
        }
        Ok(())
    }

    /// Returns the resident memory in bytes that the first endpoint reports in its metrics. `when` is "before" or
    /// "after", for the error message.
    async fn resident_bytes(&self, when: &str) -> Result<f64, Failure> {
        const NAME: &str = "process_resident_memory_bytes";
        let metrics = metrics::fetch(&self.client, &self.client.endpoints()[0], self.session.call()).await;
        let bytes = metrics
            .map_err(|error| format!("fetch error: {error}"))
            .and_then(|metrics| metrics.value(NAME).ok_or_else(|| format!("could not find: {NAME}")));
        bytes.map_err(|cause| {
            fail(&format!("{cause}\nFAIL: Could not read {NAME} {when} the put operations."))
        })
    }
}
