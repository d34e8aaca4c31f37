//! `quorate ls`.

use cobra::{
    complain,
    exit::{Failure, Outcome, bad_args, write_line, write_out},
    flag::{Flag, Kind},
    parse::Arg,
    resolve::Invocation,
    spec::{Command, Positional},
};
use terminal::{Align, Columns, Palette, counted, grouped, json, name};

use super::{
    setup::{AFTER, REV, after, connect, limit, not_negative, of_prefix, progress},
    text::key_argument,
};
use crate::list::{Entry, ListOptions, Listing, list};

pub static COMMAND: Command<()> = Command {
    usage: "ls [PREFIX] [options]",
    short: "Lists one level of keys, and counts the keys in each folder",
    long: "Lists the keys and folders that begin with PREFIX, at one revision. A folder is the part of a key up to the\n\
           next slash. Its keys are counted, not read. The final slash of PREFIX may be left out.\n",
    example: "  quorate ls\n  quorate ls /registry/pods",
    flags: &[
        AFTER,
        Flag::new("limit", Kind::Int, "1000", "the maximum number of entries to print; 0 prints all")
            .overridable(),
        REV,
    ],
    action: Some(()),
    positional: Positional::Any,
    ..Command::NONE
};

struct Args<'a> {
    prefix: &'a [u8],
    options: ListOptions,
}

impl<'a> Args<'a> {
    fn parse(run: &'a Invocation<()>, argv: &[Arg]) -> Result<Args<'a>, Failure> {
        if run.args.len() > 1 {
            return Err(bad_args(format!("ls takes at most one prefix, not {}", run.args.len())));
        }

        let flags = &run.flags;
        let prefix = run.args.first().map_or(&[][..], Vec::as_slice);
        let revision = not_negative(flags, REV.name)?;
        let options = ListOptions {
            after: after(flags, argv),
            limit: limit(flags)?,
            revision,
            ..ListOptions::default()
        };
        Ok(Args { prefix, options })
    }
}

/// # Errors
/// The keys cannot be read.
pub fn run(mut run: Invocation<()>, argv: &[Arg]) -> Outcome {
    session::block_on(async {
        let session = local::open(&mut run, local::Reach::Cluster)?;
        let wants_json = session.wants_json()?;
        let Args { prefix, options } = Args::parse(&run, argv)?;

        let cluster = connect(&session, &run.flags).await?;
        let listing = list(&cluster, prefix, &options, &mut progress("listing", || false)).await;
        let listing = listing.map_err(of_prefix)?;
        if wants_json { write_line(&json(&listing)) } else { print(&listing, &options) }
    })
}

fn print(listing: &Listing, options: &ListOptions) -> Outcome {
    let Some(last) = listing.entries.last() else {
        let which = if options.after.is_some() { "further keys" } else { "keys" };
        match &listing.prefix.0[..] {
            [] => complain!("There are no {which}."),
            prefix => complain!("No {which} begin with {}.", name(prefix)),
        }
        return Ok(());
    };

    let row =
        |entry: &Entry| [if entry.is_folder { grouped(entry.keys) } else { "-".into() }, name(&entry.name)];
    let headings = [("KEYS", Align::Right), ("NAME", Align::Left)];
    let columns = Columns { headings, rows: listing.entries.iter().map(row).collect() };
    write_out(columns.draw(Palette::of_stdout()).as_bytes())?;

    if listing.remaining_keys > 0 {
        let next = key_argument(&last.name.0).map(|last| format!("--after {last}, or ")).unwrap_or_default();
        complain!(
            "More entries follow, with {}. Add {next}--limit 0 for all.",
            counted(listing.remaining_keys, "key")
        );
    }
    Ok(())
}
