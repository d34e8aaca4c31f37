//! `backup verify`: a restore into a file without a name, compared with every hash of its line.

use std::path::Path;

use cobra::{
    complain,
    exit::{self, Failure, Outcome, write_line},
    flag::Flags,
};
use follow::{Interrupt, Scratch};
use jiff::Timestamp;

use crate::{
    archive::Archive,
    catalog::{Chain, Flaw, Line, Target, choose},
    error::Error,
    flags::{CHAIN, FROM},
    format::name::Kind,
    moment::show,
    replay::{Replay, Replayed},
    source::Source,
};

pub fn run(flags: &Flags, interrupt: &Interrupt) -> Outcome {
    if flags.bool("all") && flags.changed(CHAIN.name) {
        return Err(Failure::new(exit::BAD_ARGS, "give --all or --chain, not both"));
    }
    let (archive, work_dir) =
        (Source::open(flags.string(FROM.name), flags)?.archive, follow::flags::work_dir(flags)?);
    let (selector, names) = (flags.string(CHAIN.name), archive.chains()?);
    let names =
        names.into_iter().filter(|name| selector.is_empty() || selector.starts_with(&name.to_string()));
    let chains = names.map(|name| Chain::load(&archive, name)).collect::<Result<Vec<_>, _>>()?;
    let verify = |selector: &str| {
        let line = choose(&archive, &chains, Target::Latest, selector)?;
        verify_line(&archive, &line, &work_dir, flags, interrupt)
    };
    let is_unfinished = |chain: &&Chain| matches!(chain.base(), Err(Flaw::NoPart { was_whole: false, .. }));
    let finished: Vec<&Chain> = chains.iter().filter(|chain| !is_unfinished(chain)).collect();
    if !flags.bool("all") || finished.is_empty() {
        return verify(selector);
    }
    let mut codes = Vec::new();
    for chain in &finished {
        interrupt.check().map_err(Error::from)?;
        if let Err(Failure { code, message }) = verify(&chain.name.to_string()) {
            complain!("Error: {}", message.unwrap_or_default());
            codes.push(code);
        }
    }
    let failure =
        |code| Failure::new(code, format!("{} of {} chains are not verified", codes.len(), finished.len()));
    codes.iter().max().map_or(Ok(()), |code| Err(failure(*code)))
}

fn verify_line(
    archive: &Archive,
    line: &Line,
    work_dir: &Path,
    flags: &Flags,
    interrupt: &Interrupt,
) -> Outcome {
    let mut scratch = Scratch::new(work_dir).map_err(Error::from)?;
    // The writer verifies beside a member, whose disk must not fill up. No part is larger than the first.
    let base_bytes = archive.read(&line.base[0])?.len() * line.base.len();
    scratch.limit_space(base_bytes as u64).map_err(Error::from)?;
    let replay = Replay { archive, line, target: Target::Latest, hashes: &line.hashes(), interrupt };
    let Replayed { replica, chain, time, entries, hashes_compared } = replay.run(scratch)?;
    let revision = replica.revision();
    replica.into_snapshot().map_err(Error::from)?;
    let restored = format!("restored {entries} entries, up to revision {revision} at {}", show(time));
    if hashes_compared == 0 {
        // A chain that lasted only seconds has no hash. That is no damage, and no verification either.
        let text = format!("{chain}: {restored}; not verified, since it has no hash to compare");
        return if flags.bool("all") { write_line(&text) } else { Err(Failure::new(exit::ERROR, text)) };
    }
    if flags.bool("record") {
        let time = Timestamp::from_millisecond(Timestamp::now().as_millisecond()).unwrap_or(time);
        let content = serde_json::json!({"revision": revision, "hashes": hashes_compared}).to_string();
        let sealed =
            archive.seal(chain, Kind::Verified { time, at: line.tip().digest }, content.into_bytes())?;
        let unrecorded = |error| {
            format!("{chain} is sound, but {error}; --record=false verifies without a note in the store")
        };
        archive.put(&sealed).map_err(|error| Failure::new(exit::ERROR, unrecorded(error)))?;
    }
    write_line(&format!("{chain}: verified; {restored}; hashes that match the cluster's: {hashes_compared}"))
}
