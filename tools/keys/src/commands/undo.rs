//! The command line of `quorate undo`, and the order of its steps: replay a backup, plan, apply.

use std::{ops::RangeInclusive, time::Duration};

use backup::{
    Target,
    flags::{CHAIN, FROM, IDENTITY, INSTANCE, TO_REVISION, TO_TIME, UNENCRYPTED},
};
use cobra::{
    exit::{self, Failure, Outcome, bad_args, write_line, write_out},
    flag::{Flag, Flags, Kind},
    parse::Arg,
    resolve::Invocation,
    spec::{Command, Positional},
};
use follow::{Interrupt, flags::WORK_DIR};
use session::Shell;
use terminal::{Palette, json};
use tokio::runtime::Handle;

use super::{
    setup::{SHOW_MANAGED, SHOW_SECRETS, connect, limit, not_negative, of_prefix, progress, reveal},
    undo_report::Report,
    undo_source::{self, Opened, Origin, snapshot_path},
};
use crate::{
    cluster::Cluster,
    error::Error,
    undo::{Counts, Detail, Past, Undo, apply, plan},
    writes::{Question, writes},
};

/// The exit code if a key was skipped.
const INCOMPLETE: i32 = exit::INVALID_INPUT;
/// After a signal, the transaction in flight has this long.
const GRACE: Duration = Duration::from_secs(10);

const APPLY: Flag = Flag::bool("apply", "write the changes; without this, only print them");
const REVISION: Flag = Flag::string(
    "revision",
    "",
    "revert only the write with this revision, or those of FIRST-LAST; later writes stay",
);
const WITH_LEASES: Flag =
    Flag::bool("with-leases", "also write keys that had or have a lease, such as locks");
const NAMESPACE: Flag = Flag::string(
    "namespace",
    "",
    "only this namespace of Kubernetes and its objects; PREFIX is /registry/ by default",
);
const DELETE_NEW: Flag =
    Flag::bool("delete-new", "also delete the keys that did not exist in the earlier state");
const EXACT: Flag = Flag::bool("exact", "take PREFIX as one whole key");
const ALL_KEYS: Flag = Flag::bool("all-keys", "allow an empty PREFIX, which selects all keys");
const OTHER_HISTORY: Flag =
    Flag::bool("allow-other-history", "apply a backup of another cluster or timeline");
const WILL_RESTART: Flag = Flag::bool(
    "will-restart-clients",
    "confirm that the clients will be restarted; needed if the backup's cluster has a higher revision than this one",
);
const UNCHANGED_SINCE: Flag = Flag::int(
    "if-unchanged-since",
    "skip keys that have changed after this revision; by default, after the command started",
);
const DIFF: Flag =
    Flag::bool("diff", "print the differences of the listed keys; by default, if there are at most 5");

pub static COMMAND: Command<()> = Command {
    usage: "undo PREFIX (--to-revision N | --revision N | --from FILE | --from URL --to-time T) [options]",
    short: "Returns the keys of a prefix to an earlier state",
    long: "Compares the keys that begin with PREFIX with an earlier state, and prints the writes that \
           restore it. The\n\
           state comes from the cluster's history, or from the snapshot or backup in --from. --revision \
           reverts one\n\
           write, keeps later ones, and needs no PREFIX. Nothing is written without --apply.\n\
           New keys stay, unless --delete-new is given. A key that changes meanwhile is skipped, and so is \
           one whose\n\
           lease has ended; the exit code is then 3. An interrupted run can be repeated.\n",
    example: "  quorate undo /app/ --to-revision 1234\n  quorate undo --revision 1235\n  quorate undo --namespace shop --from etcd.db\n  \
              quorate undo /app/ --from s3://bucket/etcd --identity backup.key --to-time \"10m ago\" --apply",
    flags: &[
        Flag {
            usage: "return to the state after the write with this revision; all later writes are reverted",
            ..TO_REVISION
        },
        REVISION,
        Flag { usage: "a snapshot file, or a backup location: a directory, or s3://BUCKET/PREFIX", ..FROM },
        TO_TIME,
        IDENTITY,
        UNENCRYPTED,
        INSTANCE,
        Flag {
            usage: "use only this chain; \"quorate backup list\" and error messages show the names",
            ..CHAIN
        },
        WORK_DIR,
        APPLY,
        DELETE_NEW,
        WITH_LEASES,
        NAMESPACE,
        EXACT,
        ALL_KEYS,
        OTHER_HISTORY,
        WILL_RESTART,
        UNCHANGED_SINCE,
        DIFF,
        Flag::new(
            "limit",
            Kind::Int,
            "20",
            "the maximum number of keys to list for each kind of change; 0 lists all",
        )
        .overridable(),
        SHOW_SECRETS,
        SHOW_MANAGED,
    ],
    action: Some(()),
    positional: Positional::Any,
    ..Command::NONE
};

/// # Errors
/// The earlier state cannot be read, or a key was not written.
pub fn run(mut run: Invocation<()>, _argv: &[Arg]) -> Outcome {
    follow::run_blocking(GRACE, move |interrupt| {
        let session = local::open(&mut run, local::Reach::Cluster)?;
        let wants_json = session.wants_json()?;
        let mut args = Args::parse(&run)?;

        let cluster = Handle::current().block_on(connect(&session, &run.flags))?;
        narrow(&mut args, &cluster, &interrupt)?;

        let mut undo = args.undo();
        let open = |origin| undo_source::open(&cluster, &undo.span(), origin, &run.flags, &interrupt);
        let opened = args.origin.as_ref().map(open).transpose()?;
        if let Some(Opened { stored, revision, is_other_cluster, .. }) = &opened {
            undo.past = Past::Backup {
                state: stored.state(),
                revision: *revision,
                is_other_cluster: *is_other_cluster,
            };
        }

        let run = Run { cluster: &cluster, undo, args: &args, wants_json, interrupt: &interrupt };
        Handle::current().block_on(run.plan_and_apply(opened.as_ref()))
    })
}

/// Narrows the prefix to the keys that the writes of `--revision` have touched. No others need to be compared.
fn narrow(args: &mut Args<'_>, cluster: &Cluster, interrupt: &Interrupt) -> Outcome {
    let Some(revisions) = args.taken_back.clone() else { return Ok(()) };
    if args.is_exact {
        return Ok(());
    }

    let question = Question { prefix: &args.prefix, revisions, only_deletions: false, limit: 0 };
    let mut on_progress = progress("reading changes", || interrupt.is_raised());
    let found =
        Handle::current().block_on(writes(cluster, &question, &mut on_progress)).map_err(of_prefix)?;

    if !found.may_be_incomplete
        && let Some(total) = found.total
    {
        args.is_exact = total.keys() == 1;
        args.prefix = total.key.0;
    }
    Ok(())
}

struct Args<'a> {
    prefix: Vec<u8>,
    is_exact: bool,
    namespace: Option<&'a str>,
    /// The writes that `--revision` names. It excludes the next three fields.
    taken_back: Option<RangeInclusive<i64>>,
    to_revision: i64,
    unchanged_since: Option<i64>,
    origin: Option<Origin<'a>>,
    deletes_new: bool,
    touches_leased: bool,
    allows_other_history: bool,
    will_restart_clients: bool,
    applies: bool,
    detail: Detail,
    shell: Shell,
}

impl<'a> Args<'a> {
    fn parse(run: &'a Invocation<()>) -> Result<Args<'a>, Failure> {
        let flags = &run.flags;
        let prefix = prefix(&run.args, flags)?;
        let taken_back = taken_back(flags)?;
        let target = check(&prefix, flags)?;
        let has_differences = flags.changed(DIFF.name).then(|| flags.bool(DIFF.name));

        Ok(Args {
            prefix,
            is_exact: flags.bool(EXACT.name),
            namespace: flags.changed(NAMESPACE.name).then(|| flags.string(NAMESPACE.name)),
            taken_back,
            to_revision: flags.int(TO_REVISION.name),
            unchanged_since: flags.changed(UNCHANGED_SINCE.name).then(|| flags.int(UNCHANGED_SINCE.name)),
            origin: Origin::parse(flags, target),
            deletes_new: flags.bool(DELETE_NEW.name),
            touches_leased: flags.bool(WITH_LEASES.name),
            allows_other_history: flags.bool(OTHER_HISTORY.name),
            will_restart_clients: flags.bool(WILL_RESTART.name),
            applies: flags.bool(APPLY.name),
            detail: Detail { limit: limit(flags)?, has_differences, reveal: reveal(flags) },
            shell: Shell::of_caller(flags),
        })
    }

    /// Describes the undo as one from the cluster's own history.
    fn undo(&self) -> Undo<'_> {
        let past = match &self.taken_back {
            Some(revisions) => revisions.start() - 1,
            None => self.to_revision,
        };

        Undo {
            prefix: &self.prefix,
            is_exact: self.is_exact,
            past: Past::Revision(past),
            deletes_new: self.deletes_new || self.taken_back.is_some(),
            touches_leased: self.touches_leased,
            namespace: self.namespace,
            keeps_later: self.taken_back.is_some(),
        }
    }

    /// Returns the flags that the operator must add to apply the plan, each with its reason.
    fn missing_consent(&self, is_foreign: bool, report: &Report) -> Vec<(&'static str, &'static str)> {
        let history = (is_foreign && !self.allows_other_history)
            .then_some((OTHER_HISTORY.name, "the backup is not from this cluster's timeline"));
        let restart = (report.higher_revision.is_some() && !self.will_restart_clients).then_some((
            WILL_RESTART.name,
            "the backup has a higher revision, so its clients must be restarted",
        ));
        history.into_iter().chain(restart).collect()
    }

    /// The revision with which the past is compared; 0 selects the current one.
    fn compared_revision(&self) -> i64 {
        match &self.taken_back {
            Some(revisions) => *revisions.end(),
            None => self.unchanged_since.unwrap_or(0),
        }
    }
}

fn prefix(args: &[Arg], flags: &Flags) -> Result<Vec<u8>, Failure> {
    match args {
        _ if flags.changed(NAMESPACE.name) && flags.string(NAMESPACE.name).is_empty() => {
            Err(bad_args("--namespace must not be empty"))
        }
        [prefix] => Ok(prefix.clone()),
        [] if flags.changed(NAMESPACE.name) => Ok(b"/registry/".into()),
        [] if flags.changed(REVISION.name) => Ok(Vec::new()),
        _ => Err(bad_args(format!("undo takes one prefix, not {}", args.len()))),
    }
}

/// Reads `--revision`.
fn taken_back(flags: &Flags) -> Result<Option<RangeInclusive<i64>>, Failure> {
    if !flags.changed(REVISION.name) {
        return Ok(None);
    } else if let Some(flag) =
        [TO_REVISION, FROM, UNCHANGED_SINCE, DELETE_NEW].iter().find(|it| flags.changed(it.name))
    {
        return Err(bad_args(format!(
            "--revision reverts a write in the cluster's history, and cannot be combined with --{}",
            flag.name
        )));
    }

    let text = flags.string(REVISION.name);
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.parse(), last.parse()) {
        (Ok(first @ 2..), Ok(last)) if first <= last => Ok(Some(first..=last)),
        _ => Err(bad_args(format!("--revision takes a number from 2 up, or FIRST-LAST, and not {text:?}"))),
    }
}

/// Refuses arguments that conflict, and returns the target.
fn check(prefix: &[u8], flags: &Flags) -> Result<Target, Failure> {
    if prefix.is_empty() && flags.bool(EXACT.name) {
        return Err(Error::EmptyKey.into());
    }
    match (prefix.is_empty(), flags.bool(ALL_KEYS.name)) {
        (true, false) if !flags.changed(REVISION.name) => {
            return Err(bad_args("an empty PREFIX selects all keys; if you mean that, add --all-keys"));
        }
        (false, true) => return Err(bad_args("--all-keys needs an empty PREFIX, written as \"\"")),
        _ => {}
    }

    let backup_flags =
        [TO_TIME, IDENTITY, UNENCRYPTED, INSTANCE, CHAIN, WORK_DIR, OTHER_HISTORY, WILL_RESTART]
            .map(|flag| flag.name);
    if let Some(name) = backup_flags.iter().find(|name| flags.changed(name) && !flags.changed(FROM.name)) {
        return Err(bad_args(format!("--{name} needs a backup; name it with --from")));
    }

    let since = not_negative(flags, UNCHANGED_SINCE.name)?;
    let has_snapshot = || snapshot_path(flags.string(FROM.name)).is_some();
    match backup::target(flags)? {
        Target::Latest if !flags.changed(REVISION.name) && !has_snapshot() => Err(bad_args(
            "give --to-revision, --revision, --from with a snapshot file that exists, or --from with --to-time; \"quorate history KEY\" shows a key's revisions",
        )),
        Target::Revision(revision) if flags.changed(UNCHANGED_SINCE.name) && since < revision => {
            Err(bad_args("--if-unchanged-since must not be less than --to-revision"))
        }
        target => Ok(target),
    }
}

struct Run<'a> {
    cluster: &'a Cluster,
    undo: Undo<'a>,
    args: &'a Args<'a>,
    wants_json: bool,
    interrupt: &'a Interrupt,
}

impl Run<'_> {
    async fn plan_and_apply(&self, opened: Option<&Opened>) -> Outcome {
        let Run { cluster, undo, args, .. } = *self;
        let is_interrupted = || self.interrupt.is_raised();
        let planned = plan(
            cluster,
            undo,
            args.compared_revision(),
            args.detail,
            &mut progress("comparing keys", is_interrupted),
        )
        .await;
        let plan = planned.map_err(|error| self.explain(error))?;
        let is_other_cluster = opened.is_some_and(|it| it.is_other_cluster);
        let is_foreign = is_other_cluster || plan.is_other_history;
        let mut report = Report {
            is_other_cluster,
            higher_revision: opened
                .map(|it| it.stored.state().revision())
                .filter(|it| is_foreign && *it > plan.revision),
            plan,
            backup: opened.and_then(|it| it.backup.clone()),
            applied: None,
            error: None,
        };
        self.print(&report.draw_plan(undo, Palette::of_stdout()))?;

        let missing = args.missing_consent(is_foreign, &report);
        let flags: String = missing.iter().map(|(flag, _)| format!(" --{flag}")).collect();
        let mut outcome = Ok(());
        if report.plan.counts == Counts::default() {
            outcome = Err(Failure::new(
                exit::ERROR,
                "neither the cluster nor the earlier state has such a key; check the prefix and the source",
            ));
        } else if !args.applies {
            let has_time = matches!(args.origin, Some(Origin { target: Target::Time(_), .. }));
            self.print(&report.draw_next_step(undo, has_time, &flags))?;
        } else if !missing.is_empty() {
            let reasons: Vec<&str> = missing.iter().map(|(_, reason)| *reason).collect();
            outcome = Err(Failure::new(
                exit::ERROR,
                format!("{}; to apply it, add{flags}", reasons.join(", and ")),
            ));
        } else {
            let mut applied = apply(
                cluster,
                undo,
                &report.plan,
                args.detail.limit,
                &mut progress("writing keys", is_interrupted),
            )
            .await;
            outcome = match applied.error.take() {
                Some(error) => Err(self.explain_stop(error)),
                None if applied.skipped > 0
                    || report.plan.counts.writes() == 0 && report.plan.counts.leased > 0 =>
                {
                    Err(Failure::silent(INCOMPLETE))
                }
                None => Ok(()),
            };

            report.applied = Some(applied);
            self.print(&report.draw_applied(undo, &args.shell))?;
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
            (Error::Compacted(_), _) if self.undo.keeps_later => {
                "only a snapshot or a backup still has it; use --from with --to-revision"
            }
            (Error::Compacted(revision), Past::Revision(past)) if *revision == past => {
                "only a backup still has it; name one with --from"
            }
            (Error::Compacted(_), _) if self.args.unchanged_since.is_some() => {
                "make a new plan, without --if-unchanged-since"
            }
            (Error::Compacted(_), _) => "run the command again",
            _ => return error.into(),
        };
        Failure::new(exit::ERROR, format!("{error}; {advice}"))
    }

    fn explain_stop(&self, error: Error) -> Failure {
        let can_continue = !matches!(error, Error::Compacted(_) | Error::NoRoom) && !error.is_denied();
        let mut failure = self.explain(error);
        if can_continue && let Some(message) = &mut failure.message {
            *message += "; the undo is unfinished, and continues if you run the command again";
        }
        failure
    }
}
