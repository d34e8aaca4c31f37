//! `quorate usage`.

use std::{ops::ControlFlow, path::Path};

use cobra::{
    complain,
    exit::{self, Failure, Outcome, bad_args, write_line, write_out},
    flag::{Flag, Flags, Kind},
    parse::Arg,
    resolve::Invocation,
    spec::{Command, Positional},
};
use follow::flags::{WORK_DIR, work_dir};
use notation::si_size;
use session::Session;
use terminal::{Align, Columns, Palette, Progress, grouped, json, name};

use super::setup::{connect, of_prefix, progress};
use crate::{
    error::Error,
    usage::{self, GROUPS_MAX, Question, Size, Usage},
};

const SNAPSHOT: Flag = Flag::string("snapshot", "", "read this snapshot file instead of a cluster");
const LIVE_ONLY: Flag = Flag::bool("live-only", "list the keys, and leave out the history");
const DEPTH: Flag = Flag::int(
    "depth",
    "group the keys by this many levels below PREFIX; by default 1, and 2 without a PREFIX",
);

pub static COMMAND: Command<()> = Command {
    usage: "usage [PREFIX] [options]",
    short: "Shows what fills the database, by prefix",
    long: "Sums the keys, their bytes and their history by prefix, largest first. A compaction removes the history.\n\
           A Quorate member counts by itself. Go etcd sends a snapshot, which is kept in --work-dir meanwhile.\n\
           Both need the role root; any other user sees only the live keys.\n",
    example: "  quorate usage\n  quorate usage /registry/events/\n  quorate usage --snapshot etcd.db",
    flags: &[
        DEPTH,
        Flag::new("limit", Kind::Int, "20", "the maximum number of rows to print, up to 1000").overridable(),
        SNAPSHOT,
        LIVE_ONLY,
        WORK_DIR,
    ],
    action: Some(()),
    positional: Positional::Any,
    ..Command::NONE
};

/// The data that the command line asks to measure.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Input<'a> {
    Snapshot(&'a Path),
    /// The cluster's keys, with their history if the user may see it.
    Cluster,
    LiveKeys,
}

impl<'a> Input<'a> {
    fn parse(flags: &'a Flags) -> Input<'a> {
        if flags.changed(SNAPSHOT.name) {
            Input::Snapshot(Path::new(flags.string(SNAPSHOT.name)))
        } else if flags.bool(LIVE_ONLY.name) {
            Input::LiveKeys
        } else {
            Input::Cluster
        }
    }
}

/// # Errors
/// The keys cannot be read.
pub fn run(mut run: Invocation<()>, _argv: &[Arg]) -> Outcome {
    session::block_on(async {
        let session = local::open(&mut run, local::Reach::Member)?;
        let flags = &run.flags;
        let wants_json = session.wants_json()?;
        let question = question(&run.args, flags)?;
        let input = Input::parse(flags);

        let usage = ask(&session, flags, input, question).await?;
        if wants_json { write_line(&json(&usage)) } else { print(&usage, input) }
    })
}

fn question<'a>(args: &'a [Arg], flags: &Flags) -> Result<Question<'a>, Failure> {
    if args.len() > 1 {
        return Err(bad_args(format!("usage takes at most one prefix, not {}", args.len())));
    }
    if flags.changed(SNAPSHOT.name) && (flags.bool(LIVE_ONLY.name) || flags.changed(WORK_DIR.name)) {
        return Err(bad_args("--snapshot cannot be combined with --live-only or --work-dir"));
    }

    let prefix = args.first().map_or(&[][..], Vec::as_slice);
    let depth = match flags.changed(DEPTH.name) {
        true => usize::try_from(flags.int(DEPTH.name)),
        false => Ok(Question::usual_depth(prefix)),
    };
    match (depth, usize::try_from(flags.int("limit"))) {
        (Ok(depth @ 1..), Ok(limit @ 1..=GROUPS_MAX)) => Ok(Question { prefix, depth, limit }),
        (Ok(1..), _) => Err(bad_args(format!("--limit must be from 1 to {GROUPS_MAX}"))),
        _ => Err(bad_args("--depth must be at least 1")),
    }
}

/// `flags` serve only the connection and the work directory.
async fn ask(
    session: &Session,
    flags: &Flags,
    input: Input<'_>,
    question: Question<'_>,
) -> Result<Usage, Failure> {
    let mut shown = Progress::bytes("reading the database", 0);
    let mut on_bytes = move |done, total| {
        shown.set(done, total);
        ControlFlow::Continue(())
    };
    if let Input::Snapshot(path) = input {
        return Ok(usage::of_snapshot(path, question, &mut on_bytes)?);
    }

    let cluster = connect(session, flags).await?;
    if input == Input::Cluster {
        match usage::of_cluster(&cluster, question, &work_dir(flags)?, &mut on_bytes).await {
            Ok(None) => {}
            Ok(Some(usage)) => return Ok(usage),
            Err(error @ Error::Scratch(_)) => {
                return Err(Failure::new(exit::ERROR, format!("{error}; --live-only needs no copy")));
            }
            Err(error) => return Err(error.into()),
        }
    }

    usage::of_listing(&cluster, question, &mut progress("listing", || false)).await.map_err(of_prefix)
}

fn print(usage: &Usage, input: Input<'_>) -> Outcome {
    let row = |size: Size, label: String| {
        let unknown = || "-".to_owned();
        let history = size.history_bytes.map_or_else(unknown, si_size);
        let versions = size.history_versions.map_or_else(unknown, grouped);
        [grouped(size.keys), si_size(size.live_bytes), history, versions, label]
    };
    let mut rows: Vec<_> =
        usage.groups.iter().map(|group| row(group.size, name(&group.name) + usage.remark(group))).collect();
    rows.extend(usage.others().map(|others| row(others, "(all others)".into())));
    rows.push(row(usage.total, format!("(total at revision {})", usage.revision)));

    let [keys, live, history, versions] =
        ["KEYS", "LIVE", "HISTORY", "OLD VERSIONS"].map(|text| (text, Align::Right));
    write_out(
        Columns { headings: [keys, live, history, versions, ("PREFIX", Align::Left)], rows }
            .draw(Palette::of_stdout())
            .as_bytes(),
    )?;

    for warning in usage.warnings(input != Input::LiveKeys) {
        complain!("{warning}");
    }
    Ok(())
}
