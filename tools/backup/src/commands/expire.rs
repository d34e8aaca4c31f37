//! `backup expire`: the only way to delete the last chain of a history.

use cobra::{
    exit::{self, Failure, Outcome, write_line},
    flag::Flags,
};
use follow::Interrupt;
use jiff::{SignedDuration, Timestamp};
use terminal::counted;

use super::{exits::bad_args, options};
use crate::{
    candidate::age,
    catalog::{Chain, histories},
    error::Error,
    flags::FROM,
    format::name::ChainName,
    retention::{self, last_chains},
    source::Source,
};

/// A chain with an object of at most this age is still being written.
const ACTIVE: SignedDuration = SignedDuration::from_secs(15);

pub fn run(flags: &Flags, interrupt: &Interrupt) -> Outcome {
    let has_rule = flags.changed("keep-for") || flags.changed("keep-chains");
    if [has_rule, flags.changed("chain"), flags.changed("history")]
        .iter()
        .filter(|is_given| **is_given)
        .count()
        > 1
    {
        return Err(bad_args("give only one of --chain, --history and the --keep flags"));
    }
    let archive = Source::open(flags.string(FROM.name), flags)?.archive;
    let now = Timestamp::now();
    let mut chains = Chain::load_all(&archive)?;
    let doomed = select(flags, &chains, now)?;
    let last: Vec<ChainName> = histories(&chains).iter().flat_map(|history| last_chains(history)).collect();
    let mut lines = Vec::new();
    for chain in chains.iter().filter(|chain| doomed.contains(&chain.name)) {
        if now.duration_since(chain.until()).abs() < ACTIVE {
            return Err(Failure::new(
                exit::ERROR,
                format!("{} is still being written; stop its writers, and wait {ACTIVE:#}", chain.name),
            ));
        }
        let warning = if last.contains(&chain.name) { ", THE LAST STATE OF ITS HISTORY" } else { "" };
        lines.push((
            chain.name,
            format!("{}: up to revision {}, {}{warning}", chain.name, chain.revision(), age(chain.until())),
        ));
    }
    let mut restorable = chains.iter().filter(|chain| chain.is_restorable()).peekable();
    if restorable.peek().is_some() && restorable.all(|chain| doomed.contains(&chain.name)) {
        write_line("WITHOUT THESE CHAINS, NOTHING IN THE STORE CAN BE RESTORED.")?;
    }
    let count = counted(lines.len() as u64, "chain");
    for (chain, line) in lines {
        if flags.bool("apply") {
            interrupt.check().map_err(Error::from)?;
            if !flags.changed("chain") && !flags.changed("history") {
                retention::check_heir(&archive, &chains, chain, &doomed)?;
            }
            retention::delete(&archive, &mut chains, chain)?;
        }
        write_line(&line)?;
    }
    write_line(&match (doomed.is_empty(), flags.bool("apply")) {
        (true, _) => "No chain has expired.".to_owned(),
        (false, true) => format!("Deleted {count}."),
        (false, false) => format!("Nothing was changed. --apply deletes {count}."),
    })
}

fn select(flags: &Flags, chains: &[Chain], now: Timestamp) -> Result<Vec<ChainName>, Failure> {
    let named = |flag| {
        let text = flags.string(flag);
        let found = chains.iter().map(|chain| chain.name).find(|name| name.to_string() == text);
        found.ok_or_else(|| bad_args(format!("--{flag} takes the name of a chain, and the store has none named {text:?}; see `quorate backup list`")))
    };
    if flags.changed("chain") {
        return Ok(vec![named("chain")?]);
    }
    let histories = histories(chains);
    if flags.changed("history") {
        let name = named("history")?;
        let eras = histories.iter().filter(|history| history.iter().any(|era| era.holds(name))).flatten();
        return Ok(eras.flat_map(|era| &era.chains).map(|chain| chain.name).collect());
    }
    let Some(retention) = options::retention(flags)? else { return Ok(Vec::new()) };
    Ok(histories.iter().flat_map(|history| retention.expired(history, now)).collect())
}
