//! The feature gate `InitialCorruptCheck`: before a restarted member serves, it compares the hash of its keys with the
//! hashes of its peers.
//!
//! A different hash fails startup only if both hashes cover the same revision and compaction revision. A peer that is
//! unreachable or has no comparable hash causes only a warning.

use crate::Error;
use member::restart::Opened;
use mvcc::{HashJob, HashKv};
use notation::hex;
use peer::{Dialer, bootstrap};
use std::time::Duration;

/// Blocks on a request to each peer. Fails if a hash differs or the local hash cannot be computed.
pub fn check_initial_hashes(opened: &mut Opened, dialer: &Dialer, timeout: Duration) -> Result<(), Error> {
    let failed = |error: Error| {
        log::error!(error:% = error; "checkInitialHashKV failed");
        error
    };
    let own = own_hash(opened).map_err(failed)?;

    let id = opened.member_id;
    let cluster = opened.cluster_id;
    let mut differ = 0;
    for member in opened.state.members().iter().filter(|member| member.id != id) {
        let mut answers = member
            .peer_urls
            .iter()
            .map(|url| bootstrap::hash_kv(url, dialer, cluster, own.hash_revision, timeout));
        // Use the first URL that responds.
        let found = answers.find(Result::is_ok).unwrap_or_else(|| Err("no member URL answers".to_owned()));

        match found {
            // Without any key, the hashes of healthy members differ until all have finished the last compaction.
            Ok(theirs) if theirs.hash == own.hash || own.depends_on_compaction => {}
            Ok(theirs) if theirs.compact_revision == own.compact_revision => {
                differ += 1;
                log::warn!(
                    "local-member-id":% = hex(id), "local-member-revision" = own.hash_revision,
                    "local-member-compact-revision" = own.compact_revision, "local-member-hash" = own.hash,
                    "remote-peer-id":% = hex(member.id), "remote-peer-hash" = theirs.hash;
                    "found different hash values from remote peer"
                );
            }
            Ok(theirs) => log::warn!(
                "local-member-id":% = hex(id), "remote-peer-id":% = hex(member.id),
                "local-member-compact-revision" = own.compact_revision,
                "remote-peer-compact-revision" = theirs.compact_revision;
                "found different compact revision values from remote peer"
            ),
            Err(error) => log::warn!(
                "local-member-id":% = hex(id), "remote-peer-id":% = hex(member.id), error;
                "cannot fetch hash from remote peer"
            ),
        }
    }

    if differ > 0 {
        return Err(failed(Error::HashDiffers { member_id: id }));
    }
    log::info!("local-member-id":% = hex(id); "initial corruption checking passed; no corruption");
    Ok(())
}

fn own_hash(opened: &mut Opened) -> Result<HashKv, Error> {
    match opened.state.hash_kv(0) {
        Ok(HashJob::Done(hash)) => Ok(hash),
        Ok(HashJob::Work(work)) => {
            work.run().map_err(|error| Error::Fault(state::Error::from_mvcc(error).into()))
        }
        Err(reject) => Err(Error::HashRefused(reject)),
    }
}
