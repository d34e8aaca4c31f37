//! `backup expire`: the only way to delete the last chain of a history.

use cobra::{
    exit::{self, Failure, Outcome, bad_args, write_line},
    flag::Flags,
};
use follow::Interrupt;
use jiff::{SignedDuration, Timestamp};
use terminal::counted;

use super::options::{RetentionOptions, StoreOptions};
use crate::{
    candidate::age,
    catalog::{Chain, histories},
    error::Error,
    format::name::ChainName,
    retention::{self, Retention, last_chains},
};

/// A chain with an object of at most this age is still being written.
const ACTIVE: SignedDuration = SignedDuration::from_secs(15);

pub struct Options<'a> {
    store: StoreOptions<'a>,
    selection: Selection<'a>,
    /// False in a dry run.
    deletes: bool,
}

/// The chains to delete.
enum Selection<'a> {
    Chain(&'a str),
    /// All chains of the history that has the chain of this name.
    History(&'a str),
    /// `None` if nothing expires.
    Expired(Option<Retention>),
}

impl Options<'_> {
    pub fn parse(flags: &Flags) -> Result<Options<'_>, Failure> {
        let given = |name| flags.changed(name).then(|| flags.string(name));
        let has_rule = flags.changed("keep-for") || flags.changed("keep-chains");
        let selection = match (given("chain"), given("history")) {
            (None, None) => Selection::Expired(RetentionOptions::parse(flags).resolve()?),
            (Some(name), None) if !has_rule => Selection::Chain(name),
            (None, Some(name)) if !has_rule => Selection::History(name),
            _ => return Err(bad_args("give only one of --chain, --history and the --keep flags")),
        };

        Ok(Options { store: StoreOptions::parse(flags), selection, deletes: flags.bool("apply") })
    }
}

pub fn run(options: &Options<'_>, interrupt: &Interrupt) -> Outcome {
    let archive = options.store.open()?.archive;
    let now = Timestamp::now();
    let mut chains = Chain::load_all(&archive)?;
    let to_delete = select(&options.selection, &chains, now)?;

    let last: Vec<ChainName> = histories(&chains).iter().flat_map(|history| last_chains(history)).collect();
    let mut lines = Vec::new();
    for chain in chains.iter().filter(|chain| to_delete.contains(&chain.name)) {
        if now.duration_since(chain.until()).abs() < ACTIVE {
            return Err(Failure::new(
                exit::ERROR,
                format!("{} is still being written; stop its backup agents, and wait {ACTIVE:#}", chain.name),
            ));
        }
        let warning = if last.contains(&chain.name) { ", THE LAST STATE OF ITS TIMELINE" } else { "" };
        lines.push((
            chain.name,
            format!("{}: up to revision {}, {}{warning}", chain.name, chain.revision(), age(chain.until())),
        ));
    }

    let mut restorable = chains.iter().filter(|chain| chain.is_restorable()).peekable();
    if restorable.peek().is_some() && restorable.all(|chain| to_delete.contains(&chain.name)) {
        write_line("WITHOUT THESE CHAINS, NOTHING IN THE BACKUP CAN BE RESTORED.")?;
    }

    let count = counted(lines.len() as u64, "chain");
    for (chain, line) in lines {
        if options.deletes {
            interrupt.check().map_err(Error::from)?;
            if matches!(options.selection, Selection::Expired(_)) {
                retention::check_other_chain_remains(&archive, &chains, chain, &to_delete)?;
            }
            retention::delete(&archive, &mut chains, chain)?;
        }
        write_line(&line)?;
    }

    write_line(&match (to_delete.is_empty(), options.deletes) {
        (true, _) => "No chain has expired.".to_owned(),
        (false, true) => format!("Deleted {count}."),
        (false, false) => format!("Nothing was changed. --apply deletes {count}."),
    })
}

fn select(selection: &Selection<'_>, chains: &[Chain], now: Timestamp) -> Result<Vec<ChainName>, Failure> {
    let named = |flag: &str, text: &str| {
        let found = chains.iter().map(|chain| chain.name).find(|name| name.to_string() == text);
        found.ok_or_else(|| {
            bad_args(format!(
                "--{flag} takes the name of a chain, and the backup location has none named \
                 {text:?}; see `quorate backup list`"
            ))
        })
    };

    match selection {
        Selection::Chain(text) => Ok(vec![named("chain", text)?]),
        Selection::History(text) => {
            let name = named("history", text)?;
            let histories = histories(chains);
            let timelines = histories
                .iter()
                .filter(|history| history.iter().any(|timeline| timeline.holds(name)))
                .flatten();
            Ok(timelines.flat_map(|timeline| &timeline.chains).map(|chain| chain.name).collect())
        }
        Selection::Expired(rule) => {
            let Some(retention) = rule else { return Ok(Vec::new()) };
            Ok(histories(chains).iter().flat_map(|history| retention.expired(history, now)).collect())
        }
    }
}
