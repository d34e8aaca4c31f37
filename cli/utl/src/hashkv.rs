//! `hashkv`: prints the hash that a member with this database would return from HashKV. The file is opened read-only.

use backend::Buffer;
use cobra::exit::{self, Outcome};
use cobra::format::Format;
use mvcc::{HashJob, HashKv, Indexer, Mvcc};

use crate::files;
use crate::print::{Item, show};
use crate::table::Invocation;

pub fn run(run: &Invocation) -> Outcome {
    let format = Format::of(&run.flags)?;
    let hash = hash(run)?;
    let items = [
        Item::number("hash", "Hash", "hash", i64::from(hash.hash)),
        Item::number("hash revision", "Hash revision", "hashRevision", hash.hash_revision),
        Item::number("compact revision", "Compact revision", "compactRevision", hash.compact_revision),
    ];
    show(format, &items)
}

fn hash(run: &Invocation) -> Result<HashKv, exit::Failure> {
    let fault = exit::with::<mvcc::Error>;
    let read_tx = files::read(&files::argument(&run.args[0]), files::timeout(&run.flags))?;
    let mut buffer = Buffer::new(read_tx);
    let rows = Indexer::read(buffer.read_tx()).map_err(fault(exit::ERROR))?;
    let restored = Mvcc::restore(buffer.read_tx(), rows).map_err(fault(exit::ERROR))?;

    let mut mvcc = restored.mvcc;
    if let Some(revision) = restored.resume_compaction {
        // Apply a scheduled compaction in memory, because a member would resume it at startup.
        mvcc.compact(&mut buffer, revision).map_err(exit::with(exit::ERROR))?;
    }

    match mvcc.hash_kv(&mut buffer, run.flags.int("rev")).map_err(exit::with(exit::ERROR))? {
        HashJob::Done(hash) => Ok(hash),
        HashJob::Work(work) => {
            // Hashing does not need the key index, so free its memory first.
            drop(mvcc);
            work.run().map_err(fault(exit::ERROR))
        }
    }
}
