//! The command line of `quorate undo`, and the order of its steps: replay a backup, plan, apply.

use std::time::Duration;

use backup::{
    Replayed, Source, Target,
    flags::{CHAIN, FROM, IDENTITY, INSTANCE, TO_REVISION, TO_TIME},
};
use cobra::{
    exit::{self, Failure, Outcome, write_line, write_out},
    flag::{Flag, Flags, Kind},
    parse::Arg,
    resolve::Invocation,
    spec::{Command, Positional},
};
use ctl::Session;
use follow::{Interrupt, Scratch, flags::WORK_DIR};
use terminal::{Palette, json};
use tokio::runtime::Handle;

use super::{
    setup::{SHOW_SECRETS, bad_args, connect, limit, not_negative, progress, secrets},
    undo_report::{Backup, Report},
};
use crate::{
    cluster::Cluster,
    error::Error,
    undo::{Detail, Past, Undo, apply, plan},
};

/// The exit code if a key was skipped.
const INCOMPLETE: i32 = exit::INVALID_INPUT;
/// After a signal, the transaction in flight has this long.
const GRACE: Duration = Duration::from_secs(10);

const APPLY: Flag = Flag::bool("apply", "write the changes; without this, only print them");
const DELETE_NEW: Flag = Flag::bool("delete-new", "also delete the keys that did not exist then");
const EXACT: Flag = Flag::bool("exact", "take PREFIX as one whole key");
const ALL_KEYS: Flag = Flag::bool("all-keys", "allow an empty PREFIX, which selects all keys");
const OTHER_HISTORY: Flag = Flag::bool("allow-other-history", "apply a backup of another cluster or history");
const UNCHANGED_SINCE: Flag = Flag::int(
    "if-unchanged-since",
    "skip keys that have changed after this revision; by default, after the start",
);
const DIFF: Flag =
    Flag::bool("diff", "print the differences of the listed keys; by default, if there are at most 5");

pub static COMMAND: Command<()> = Command {
    usage: "undo PREFIX (--to-revision N | --from URL --to-time T) [options]",
    short: "Returns the keys of a prefix to an earlier state",
    long: "Compares the keys that begin with PREFIX with an earlier state, and prints what would bring that back. The\n\
           state comes from the cluster's history, or with --from from a backup. Nothing is written without --apply.\n\
           New keys stay, unless --delete-new is given. A key that changes meanwhile is skipped, and so is one whose\n\
           lease has ended; the exit code is then 3. An interrupted run can be repeated.\n",
    example: "  quorate undo /app/ --to-revision 1234\n  \
              quorate undo /app/ --from s3://bucket/etcd --identity backup.key --to-time \"10m ago\" --apply",
    flags: &[
        Flag { usage: "return to the state after the write with this revision", ..TO_REVISION },
        FROM,
        TO_TIME,
        IDENTITY,
        INSTANCE,
        Flag { usage: "use only this chain, as \"quorate backup list\" or an error names it", ..CHAIN },
        WORK_DIR,
        APPLY,
        DELETE_NEW,
        EXACT,
        ALL_KEYS,
        OTHER_HISTORY,
        UNCHANGED_SINCE,
        DIFF,
        Flag::new("limit", Kind::Int, "20", "the most keys to list for each kind of change; 0 lists all"),
        SHOW_SECRETS,
    ],
    action: Some(()),
    positional: Positional::Exactly(1),
    ..Command::NONE
};

/// # Errors
/// The earlier state cannot be read, or a key was not written.
pub fn run(mut run: Invocation<()>, _argv: &[Arg]) -> Outcome {
    follow::run_blocking(GRACE, move |interrupt| {
        let session = Session::open(&mut run)?;
        let (prefix, flags, wants_json) = (&run.args[0][..], &run.flags, session.wants_json()?);
        let target = check(prefix, flags)?;
        let has_differences = flags.changed(DIFF.name).then(|| flags.bool(DIFF.name));
        let detail = Detail { limit: limit(flags)?, has_differences, secrets: secrets(flags) };
        let cluster = Handle::current().block_on(connect(&session, flags))?;
        let (is_exact, deletes_new) = (flags.bool(EXACT.name), flags.bool(DELETE_NEW.name));
        let mut undo =
            Undo { prefix, is_exact, deletes_new, past: Past::Revision(flags.int(TO_REVISION.name)) };
        let replayed = flags
            .changed(FROM.name)
            .then(|| replay(&cluster, undo, target, flags, &interrupt))
            .transpose()?;
        if let Some(Replayed { replica, chain, .. }) = &replayed {
            undo.past = Past::Backup { replica, cluster_id: chain.cluster_id };
        }
        let run = Run { cluster: &cluster, undo, flags, detail, wants_json, interrupt: &interrupt };
        Handle::current().block_on(run.plan_and_apply(replayed.as_ref().map(Backup::new)))
    })
}

/// Refuses arguments that conflict, and returns the target.
fn check(prefix: &[u8], flags: &Flags) -> Result<Target, Failure> {
    if prefix.is_empty() && flags.bool(EXACT.name) {
        return Err(Error::EmptyKey.into());
    }
    match (prefix.is_empty(), flags.bool(ALL_KEYS.name)) {
        (true, false) => {
            return Err(bad_args("an empty PREFIX selects all keys; if you mean that, add --all-keys"));
        }
        (false, true) => return Err(bad_args("--all-keys needs an empty PREFIX, written as \"\"")),
        _ => {}
    }
    let backup_flags = [TO_TIME, IDENTITY, INSTANCE, CHAIN, WORK_DIR, OTHER_HISTORY].map(|flag| flag.name);
    if let Some(name) = backup_flags.iter().find(|name| flags.changed(name) && !flags.changed(FROM.name)) {
        return Err(bad_args(format!("--{name} needs a backup; name it with --from")));
    }
    let since = not_negative(flags, UNCHANGED_SINCE.name)?;
    match backup::target(flags)? {
        Target::Latest => Err(bad_args(
            "give --to-revision, or --from with --to-time; \"quorate history KEY\" shows a key's revisions",
        )),
        Target::Revision(revision) if flags.changed(UNCHANGED_SINCE.name) && since < revision => {
            Err(bad_args("--if-unchanged-since must not be less than --to-revision"))
        }
        target => Ok(target),
    }
}

fn replay(
    cluster: &Cluster,
    undo: Undo<'_>,
    target: Target,
    flags: &Flags,
    interrupt: &Interrupt,
) -> Result<Replayed, Failure> {
    let source = Source::open(flags.string(FROM.name), flags)?;
    let mut scratch = Scratch::new(&follow::flags::work_dir(flags)?).map_err(backup::Error::from)?;
    // A replay takes long, so a cluster that is down or refuses the user must be noticed before it.
    Handle::current().block_on(crate::pages::count(cluster, &undo.span(), 0))?;
    let database_bytes = Handle::current().block_on(cluster.status()).map_or(0, |status| status.db_size);
    scratch.limit_space(database_bytes as u64).map_err(backup::Error::from)?;
    Ok(source.replay(target, flags.string(CHAIN.name), true, scratch, interrupt)?)
}

struct Run<'a> {
    cluster: &'a Cluster,
    undo: Undo<'a>,
    flags: &'a Flags,
    detail: Detail,
    wants_json: bool,
    interrupt: &'a Interrupt,
}

impl Run<'_> {
    async fn plan_and_apply(&self, backup: Option<Backup>) -> Outcome {
        let Run { cluster, undo, flags, detail, .. } = *self;
        let (since, is_interrupted) = (flags.int(UNCHANGED_SINCE.name), || self.interrupt.is_raised());
        let planned =
            plan(cluster, undo, since, detail, &mut progress("comparing keys", is_interrupted)).await;
        let mut report = Report {
            plan: planned.map_err(|error| self.explain(error))?,
            backup,
            applied: None,
            error: None,
        };
        self.print(&report.draw_plan(undo.is_exact, Palette::of_stdout()))?;
        let is_foreign = report.plan.is_other_cluster || report.plan.is_other_history;
        let is_refused = is_foreign && !flags.bool(OTHER_HISTORY.name);
        let mut outcome = Ok(());
        if !flags.bool(APPLY.name) {
            self.print(&report.draw_next_step(flags.changed(TO_TIME.name), is_refused))?;
        } else if is_refused {
            let advice =
                "the backup is not of this cluster's history; to apply it, add --allow-other-history";
            outcome = Err(Failure::new(exit::ERROR, advice));
        } else {
            let mut applied = apply(
                cluster,
                undo,
                &report.plan,
                detail.limit,
                &mut progress("writing keys", is_interrupted),
            )
            .await;
            outcome = match applied.error.take() {
                Some(error) => Err(self.explain_stop(error)),
                None if applied.skipped > 0 => Err(Failure::silent(INCOMPLETE)),
                None => Ok(()),
            };
            report.applied = Some(applied);
            self.print(&report.draw_applied())?;
        }
        if self.wants_json {
            report.error = outcome.as_ref().err().and_then(|failure| failure.message.clone());
            write_line(&json(&report))?;
        }
        outcome
    }

    fn print(&self, text: &str) -> Outcome {
        if self.wants_json { Ok(()) } else { write_out(text.as_bytes()) }
    }

    fn explain(&self, error: Error) -> Failure {
        let advice = match (&error, self.undo.past) {
            (Error::Compacted(revision), Past::Revision(past)) if *revision == past => {
                "only a backup still has it; name one with --from"
            }
            (Error::Compacted(_), _) if self.flags.changed(UNCHANGED_SINCE.name) => {
                "make a new plan, without --if-unchanged-since"
            }
            (Error::Compacted(_), _) => "run the command again",
            _ => return error.into(),
        };
        Failure::new(exit::ERROR, format!("{error}; {advice}"))
    }

    fn explain_stop(&self, error: Error) -> Failure {
        let can_continue = !matches!(error, Error::Compacted(_)) && !error.is_denied();
        let mut failure = self.explain(error);
        if let Some(message) = failure.message.as_mut().filter(|_| can_continue) {
            *message += "; the undo is unfinished, and continues if you run the command again";
        }
        failure
    }
}
