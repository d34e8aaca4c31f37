//! `quorate find`. Standard output has only the keys, so that it can be piped.

use cobra::{
    complain,
    exit::{Failure, Outcome, bad_args, write_line},
    flag::{Flag, Kind},
    parse::Arg,
    resolve::Invocation,
    spec::{Command, Positional},
};
use terminal::{counted, json, name};

use super::{
    setup::{AFTER, REV, SHOW_SECRETS, after, connect, limit, not_negative, of_prefix, progress},
    text::key_argument,
};
use crate::{
    find::{Search, find},
    value::Reveal,
};

const VALUES: Flag = Flag::bool("values", "search the values too, which reads all of them");
const KEYS_MAX: Flag =
    Flag::new("keys-max", Kind::Uint, "1000000", "the maximum number of keys to search; 0 searches all")
        .overridable();

pub static COMMAND: Command<()> = Command {
    usage: "find WORD [PREFIX] [options]",
    short: "Lists the keys that contain a word",
    long: "Lists the keys that begin with PREFIX and contain WORD. WORD is case-insensitive (ASCII only). The command\n\
           reads the keys in pages at one revision. After each page, it pauses for as long as that page took to read.\n",
    example: "  quorate find coredns\n  quorate find 10.0.0.7 /registry/services/ --values",
    flags: &[
        VALUES,
        Flag { usage: "with --values: search the values of Kubernetes' Secrets too", ..SHOW_SECRETS },
        Flag::new("limit", Kind::Int, "100", "the maximum number of keys to print; 0 prints all")
            .overridable(),
        KEYS_MAX,
        Flag { usage: "begin after this key", ..AFTER },
        REV,
    ],
    action: Some(()),
    positional: Positional::Any,
    ..Command::NONE
};

fn parse<'a>(run: &'a Invocation<()>, argv: &[Arg]) -> Result<Search<'a>, Failure> {
    let flags = &run.flags;
    let Some(word) = run.args.first().filter(|word| !word.is_empty() && run.args.len() <= 2) else {
        return Err(bad_args("find takes a word, and at most one prefix"));
    };
    let reveal = Reveal { secrets: flags.bool(SHOW_SECRETS.name), ..Reveal::default() };
    if reveal.secrets && !flags.bool(VALUES.name) {
        return Err(bad_args("--show-secrets needs --values"));
    }

    Ok(Search {
        word,
        prefix: run.args.get(1).map_or(&[], Vec::as_slice),
        after: after(flags, argv),
        revision: not_negative(flags, REV.name)?,
        values: flags.bool(VALUES.name).then_some(reveal),
        found_max: limit(flags)?.unwrap_or(usize::MAX),
        searched_max: Some(flags.uint(KEYS_MAX.name)).filter(|most| *most > 0).unwrap_or(u64::MAX),
    })
}

/// # Errors
/// The keys cannot be read.
pub fn run(mut run: Invocation<()>, argv: &[Arg]) -> Outcome {
    session::block_on(async {
        let session = local::open(&mut run, local::Reach::Cluster)?;
        let wants_json = session.wants_json()?;
        let search = parse(&run, argv)?;

        let cluster = connect(&session, &run.flags).await?;
        let found = find(&cluster, &search, &mut progress("searching", || false)).await.map_err(of_prefix)?;

        if wants_json {
            return write_line(&json(&found));
        }

        found.keys.iter().try_for_each(|key| write_line(&name(key)))?;
        let skipped = [
            (found.skipped_secrets, "of Kubernetes' Secrets; --show-secrets searches such values"),
            (found.skipped_encrypted, "that Kubernetes has encrypted"),
        ];
        for (count, reason) in skipped.iter().filter(|(count, _)| *count > 0) {
            complain!("Not searched: {} {reason}.", counted(*count, "value"));
        }

        if let Some(last) = &found.continue_after {
            let next =
                key_argument(&last.0).map_or("--limit 0 --keys-max 0".into(), |key| format!("--after {key}"));
            complain!("Not searched: {}. To continue, add {next}", counted(found.remaining_keys, "key"));
        } else if found.keys.is_empty() {
            let searched = found.searched_keys - found.skipped_secrets - found.skipped_encrypted;
            let noun = if searched < found.searched_keys { "other key" } else { "key" };
            let place =
                if search.values.is_some() { "" } else { " in its name; --values searches the values too" };
            complain!("None of {} has {}{place}.", counted(searched, noun), name(search.word));
        }
        Ok(())
    })
}
