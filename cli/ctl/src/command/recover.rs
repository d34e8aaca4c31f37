//! `cluster recover`: re-forms a cluster whose majority is lost, from the survivor with the most up-to-date log.
//!
//! [`survey`] collects the facts, [`plan`] decides, [`report`] tells the operator, and [`directory`] changes the files.
//! Nothing is changed until every member is either a survivor or named as lost. Every refusal says what to do next.

mod directory;
mod plan;
mod report;
mod survey;

use messages::log::EntryId;

pub use self::directory::Directory;
pub use self::plan::{Listener, Occupant};
pub use self::survey::{anonymous_page, listeners};

use self::plan::Plan;
use super::bad_args;
use crate::cli::Invocation;
use crate::session::Session;
use cobra::exit::{self, Failure, Outcome, write_line};
use cobra::flag::Flags;

/// The flags that describe members which the command cannot examine.
#[derive(Debug, Default)]
struct Claims {
    /// `--survivor`: names or IDs, each with the last entry of the member's log.
    survivors: Vec<(String, EntryId)>,
    lost: Vec<String>,
    /// `--force`: an unidentified process at a lost member's peer URL is not that member.
    forced: bool,
}

pub async fn run(run: &mut Invocation) -> Outcome {
    if !run.args.is_empty() {
        return Err(bad_args("no arguments are accepted; name the survivors with --endpoints or --data-dir"));
    }
    let claims = claims(&run.flags)?;
    let directories = directories(&run.flags)?;
    let dry_run = run.flags.bool("dry-run");
    let bump = run.flags.int("bump-revision");
    if bump <= 0 {
        return Err(bad_args("--bump-revision must be positive, so that watchers notice the recovery"));
    }
    let session = Session::open(run)?;
    if let Some(first) = directories.first().filter(|first| !dry_run && first.is_unfinished()) {
        first.finish().map_err(exit::with(exit::ERROR))?;
        return write_line(report::RESUMED);
    }

    let mut survivors =
        directories.iter().map(Directory::inspect).collect::<Result<Vec<_>, _>>().map_err(refused)?;
    // The default endpoint may belong to another cluster than the directories.
    if directories.is_empty() || run.flags.changed("endpoints") || run.flags.changed("discovery-srv") {
        survivors.extend(survey::running(&session).await.map_err(refused)?);
    }
    let plan = Plan::new(&survivors, &claims).map_err(refused)?;
    write_line(&report::comparison(&plan))?;
    plan.check_quorum().map_err(refused)?;
    let listeners = survey::listeners(&session, &plan.newest.members).await;
    plan.check_listeners(&listeners, claims.forced).map_err(refused)?;
    write_line(&report::loss(&plan))?;

    let steps = report::steps_before(&plan, &run.flags);
    if dry_run {
        return write_line(&format!("Dry run: nothing was changed. {steps}"));
    }
    plan.check_choice().map_err(|cause| refused(format!("{cause}. {steps}")))?;
    let recovered = directories[0].recover(bump).map_err(exit::with(exit::ERROR))?;
    write_line(&report::steps_after(&plan, &recovered, &crate::shell::Shell::of_caller(&run.flags)))
}

fn refused(cause: String) -> Failure {
    Failure::new(exit::ERROR, format!("nothing was changed: {cause}"))
}

fn claims(flags: &Flags) -> Result<Claims, Failure> {
    let parse = |text: &str| {
        let (name, last) = text.rsplit_once('=')?;
        let (term, index) = last.split_once(':')?;
        Some((name.to_owned(), EntryId { term: term.parse().ok()?, index: index.parse().ok()? }))
    };
    let invalid =
        |text| bad_args(format!("--survivor {text}: write NAME=TERM:INDEX, as a dry run on its host shows"));
    let survivors = flags.strings("survivor").iter().map(|text| parse(text).ok_or_else(|| invalid(text)));
    Ok(Claims {
        survivors: survivors.collect::<Result<_, _>>()?,
        lost: flags.strings("lost").to_vec(),
        forced: flags.bool("force"),
    })
}

fn directories(flags: &Flags) -> Result<Vec<Directory>, Failure> {
    let data = flags.strings("data-dir");
    let wal = flags.strings("wal-dir");
    if !wal.is_empty() && wal.len() != data.len() {
        return Err(bad_args(
            "give one --wal-dir for each --data-dir, in the same order; a member without one has DATA_DIR/member/wal",
        ));
    }
    let directory =
        |(at, data): (usize, &String)| Directory { data: data.clone(), wal: wal.get(at).cloned() };
    Ok(data.iter().enumerate().map(directory).collect())
}
