//! The command line of `quorate limit`, and its output.

use cobra::{
    exit::{Failure, Outcome, bad_args, write_line, write_out},
    flag::Flag,
    parse::Arg,
    resolve::Invocation,
    spec::{Command, Positional},
};
use messages::limits::{Pattern, Size};
use terminal::{
    Align::{Left, Right},
    Columns, Palette, json, name,
};

use crate::{
    change::{self, Changed, no_report},
    list::{Limit, Listing, list},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    List,
    Remove,
    Set,
}

pub static COMMAND: Command<Action> = Command {
    usage: "limit <subcommand>",
    short: "Limits the bytes that a key prefix may store",
    long: "A limit caps the bytes that a prefix stores, including old revisions, so that one application cannot fill the\n\
           database for all. These commands need the role root if authentication is enabled.",
    children: &[LIST, REMOVE, SET],
    ..Command::NONE
};

const LIST: Command<Action> = Command {
    positional: Positional::Exactly(0),
    ..Command::leaf("list", "Shows each limit with its use, the fullest first", &[], Action::List)
};

const REMOVE: Command<Action> = Command {
    positional: Positional::Exactly(1),
    ..Command::leaf("remove PREFIX", "Removes the rule that was set for a prefix", &[], Action::Remove)
};

const SET: Command<Action> = Command {
    long: "Sets or changes the limit of a prefix. SIZE is written like 8MiB or 500MB, or is unlimited.\n\
           From 90 % of the limit, new keys are refused. At the limit, updates are refused too. Deleting always works, and\n\
           frees room after the next compaction.\n\
           One folder of the prefix may be a *, which gives each matching prefix its own limit. A rule for exactly one of\n\
           those prefixes overrides that. The limits of enclosing prefixes apply too, unless the rule is separate.\n\
           The command returns once every member that answers enforces the rule, and prints what the prefix stores.\n",
    example: "  quorate limit set '/tenants/*/' 100MiB\n  quorate limit set /tenants/large/ 1GiB\n  \
              quorate limit set '/tenants/*/registry/leases/' 16MiB --separate",
    ..Command::leaf("set PREFIX SIZE", "Sets the limit of a prefix", &[SEPARATE], Action::Set)
};

const SEPARATE: Flag = Flag::bool(
    "separate",
    "count the prefix against no limit of an enclosing prefix; a rule stays separate until --separate=false",
);

/// # Errors
/// The arguments are invalid, the change is refused, or no member reports its limits.
pub fn run(mut run: Invocation<Action>, _argv: &[Arg]) -> Outcome {
    let Some(action) = run.path.command().action else { unreachable!("only runnable commands are run") };
    let args = run.args.clone();
    let rule = if action == Action::Set { Some(rule(&args)?) } else { None };

    session::block_on(async {
        let mut session = local::open(&mut run, local::Reach::Cluster)?;
        if !run.flags.bool("debug") {
            session.config.logger = session::logging::SILENT;
        }
        let wants_json = session.wants_json()?;
        let client = session.client().await?;

        match (args.first(), rule) {
            (Some(prefix), Some((pattern, size))) => {
                let is_separate = run.flags.changed("separate").then(|| run.flags.bool("separate"));
                let changed = change::set(&session, &client, pattern, size, is_separate).await?;
                let members: Vec<String> = changed.members.iter().map(name).collect();
                let done = format!("The limit of {} is {size} on {}.", name(prefix), members.join(", "));
                print_change(&changed, &done, wants_json)
            }
            (Some(prefix), None) => {
                let changed = change::remove(&session, &client, prefix).await?;
                print_change(&changed, &format!("Removed the rule for {}.", name(prefix)), wants_json)
            }
            (None, _) => {
                print_list(&list(&client, &session.config, session.command_timeout()).await, wants_json)
            }
        }
    })
}

/// Checks the arguments of `set`, and returns its prefix and its size.
fn rule(args: &[Arg]) -> Result<(Pattern<'_>, Size), Failure> {
    let [prefix, size] = args else {
        let count = args.len();
        return Err(bad_args(format!(
            "set takes PREFIX and SIZE, not {count} arguments; put a prefix with a * in quotes"
        )));
    };
    let pattern = Pattern::parse(prefix)
        .map_err(|reason| bad_args(format!("cannot limit {}: {reason}", name(prefix))))?;
    let size = Size::of_value(size)
        .map_err(|reason| bad_args(format!("cannot set a limit of {}: {reason}", name(size))))?;
    Ok((pattern, size))
}

fn print_warnings(warnings: &[String]) {
    for warning in warnings {
        cobra::complain!("Warning: {warning}");
    }
}

fn print_change(changed: &Changed, done: &str, wants_json: bool) -> Outcome {
    if wants_json {
        return write_line(&json(changed));
    }
    write_line(done)?;
    changed.notes.iter().try_for_each(|note| write_line(note))?;
    print_warnings(&changed.warnings);
    Ok(())
}

fn print_list(listing: &Listing, wants_json: bool) -> Outcome {
    if listing.members.is_empty() {
        return Err(no_report("no member reports its limits:", &listing.unseen));
    }
    if wants_json {
        return write_line(&json(listing));
    }

    if listing.limits.is_empty() {
        write_line("No prefix has a limit.")?;
    } else {
        let headings = [
            ("FULL", Right),
            ("USED", Right),
            ("LIMIT", Right),
            ("REFUSED", Right),
            ("PREFIX", Left),
            ("RULE", Left),
        ];
        let table = Columns { headings, rows: listing.limits.iter().map(Limit::cells).collect() };
        write_out(table.draw(Palette::of_stdout()).as_bytes())?;
    }
    listing.rest().iter().try_for_each(|rest| write_line(rest))?;
    print_warnings(&listing.warnings);
    Ok(())
}
