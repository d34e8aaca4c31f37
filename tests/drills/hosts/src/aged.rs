//! Ages a database: values of mixed sizes change at random between compactions, so that new rows fill the holes of old
//! ones. The order of the pages in the file then differs from that of their keys, which a young file hides.

use crate::gateway;
use kit::Member;
use seeded::Rng;
use std::collections::BTreeSet;
use std::{io, ops::Range};

const VALUE_BYTES: [usize; 6] = [600, 1200, 2400, 3900, 6900, 12_000];
/// The puts in a transaction, and in a commit of the database.
const BATCH: u64 = 50;
/// Each round updates a tenth of the keys, so that about four fifths have moved at the end.
const ROUNDS: u64 = 16;
/// The last rounds keep their history, which gives a later compaction its work.
const UNCOMPACTED_ROUNDS: u64 = 3;

/// Starts an empty member, writes at least 500 `keys` of 4.5 kB on average, ages them, and stops the member. Every
/// server gets the same requests. Returns the revisions that can still be compacted.
pub fn write(member: &mut Member, keys: u64) -> io::Result<Range<u64>> {
    assert!(keys >= 10 * BATCH, "a round needs a whole batch");
    let flags = member.flags.clone();
    member.flags.extend([format!("--backend-batch-limit={BATCH}"), "--snapshot-count=100".to_owned()]);
    member.start()?;
    member.flags = flags;
    member.wait_healthy()?;
    let mut connection = member.endpoint()?.connect()?;
    let mut rng = Rng::new(1);
    let mut history = 0..0;
    for first in (0..keys).step_by(BATCH as usize) {
        gateway::call(&mut connection, "kv/txn", &puts((first..keys.min(first + BATCH)).collect()))?;
    }
    for round in 0..ROUNDS {
        for _ in 0..keys / 10 / BATCH {
            let request = puts((0..BATCH).map(|_| rng.below(keys)).collect());
            history.end = gateway::revision(&gateway::call(&mut connection, "kv/txn", &request)?);
        }
        if round < ROUNDS - UNCOMPACTED_ROUNDS {
            let request = format!(r#"{{"revision":{},"physical":true}}"#, history.end);
            gateway::call(&mut connection, "kv/compaction", &request)?;
            history.start = history.end + 1;
        }
    }
    drop(connection);
    member.stop()?;
    Ok(history)
}

fn puts(keys: BTreeSet<u64>) -> String {
    let put = |key: u64| {
        let value = "aged".repeat(VALUE_BYTES[key as usize % VALUE_BYTES.len()] / 3);
        format!(r#"{{"request_put":{{"key":"{key:08}","value":"{value}"}}}}"#)
    };
    format!(r#"{{"success":[{}]}}"#, keys.into_iter().map(put).collect::<Vec<_>>().join(","))
}
