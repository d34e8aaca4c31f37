//! `compaction`.

use client::method;
use notation::parse_int;
use proto::etcdserverpb as pb;

use super::text;
use crate::cli::Invocation;
use cobra::exit::{self, Outcome, bad_args, write_line};

pub async fn run(run: &mut Invocation) -> Outcome {
    let [revision] = run.args.as_slice() else {
        return Err(bad_args("compaction command needs 1 argument"));
    };
    let revision = parse_int(&text(revision), 10).map_err(exit::with(exit::ERROR))?;
    let request = pb::CompactionRequest { revision, physical: run.flags.bool("physical") };
    super::call(run, &method::COMPACT, true, request).await?;
    write_line(&format!("compacted revision {revision}"))
}
