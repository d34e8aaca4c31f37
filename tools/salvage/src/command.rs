//! The command line of `quorate salvage`.

use std::{ffi::OsStr, fmt::Display, os::unix::ffi::OsStrExt as _, path::Path, sync::Arc};

use backend::Committer;
use bolt::loose::Pages;
use cobra::{
    exit::{self, Failure, Outcome, write_out},
    flag::Flag,
    parse::Arg,
    resolve::Invocation,
    spec::{Command, Positional},
};
use disk::RealDisk;
use follow::{Replica, Scratch, working_copy_options};

use crate::{finds::Finds, rebuild, rows::Rows};

const WITHOUT_AUTH: &str = "without-authentication";

pub static COMMAND: Command<()> = Command {
    usage: "salvage FILE --output SNAPSHOT [options]",
    short: "Saves what is left of a torn or corrupted database",
    long: "Makes a snapshot from the intact pages of a torn or corrupted database, and reports what is lost or doubtful.\n\
           Use it only if no intact copy exists. FILE is not changed.\n",
    example: "  quorate salvage copy/member/snap/db --output salvaged.db",
    flags: &[
        Flag::string("output", "", "the snapshot to create, for `quorate restore` (required)").required(),
        Flag::int("revision", "leave out later changes of keys (default: keep all that are found)"),
        Flag::bool(WITHOUT_AUTH, "write the snapshot even if the file's authentication cannot be saved"),
    ],
    action: Some(()),
    positional: Positional::Exactly(1),
    ..Command::NONE
};

struct Options<'a> {
    input: &'a Path,
    output: &'a Path,
    /// `None` for the newest revision that is found.
    revision: Option<i64>,
}

impl Options<'_> {
    fn parse(run: &Invocation<()>) -> Result<Options<'_>, Failure> {
        let output = Path::new(run.flags.string("output"));
        if output.file_name().is_none() || output.symlink_metadata().is_ok() {
            return Err(Failure::new(exit::BAD_ARGS, "--output must name a file that does not exist yet"));
        }

        Ok(Options {
            input: Path::new(OsStr::from_bytes(&run.args[0])),
            output,
            revision: run.flags.changed("revision").then(|| run.flags.int("revision")),
        })
    }
}

/// # Errors
/// The file holds no key or has lost its authentication, or the snapshot cannot be written.
pub fn run(run: Invocation<()>, _argv: &[Arg]) -> Outcome {
    let Options { input, output, revision } = Options::parse(&run)?;

    let unwritten = |error: &dyn Display| {
        Failure::new(exit::ERROR, format!("{} was not written: {error}", output.display()))
    };
    let dir = output.parent().filter(|dir| !dir.is_empty()).unwrap_or(Path::new("."));
    let scratch = Scratch::new(dir).map_err(|error| unwritten(&error))?;

    let pages = Pages::open(&RealDisk, input).map_err(exit::with(exit::ERROR))?;
    let finds = Finds::collect(&pages).map_err(exit::with(exit::ERROR))?;
    let rows = Rows::choose(&finds);
    if rows.places.is_empty() {
        return Err(Failure::new(
            exit::ERROR,
            format!("{} has no intact page with keys of etcd", input.display()),
        ));
    }

    let oldest = rows.compacted.unwrap_or(0).max(1);
    let newest = rows.revision();
    let revision = revision.unwrap_or(newest);
    if !(oldest..=newest).contains(&revision) {
        return Err(Failure::new(
            exit::BAD_ARGS,
            format!("--revision must be from {oldest} to {newest} for this file"),
        ));
    }

    // Publishing syncs the file.
    let report = Committer::open(Arc::new(RealDisk), &scratch.path(), working_copy_options())
        .and_then(|mut target| rebuild::write(&pages, &finds, &rows, revision, &mut target))
        .map_err(|error| unwritten(&error))?;

    // The index of the new database needs their memory.
    drop((finds, rows));

    if report.may_open_cluster && !run.flags.bool(WITHOUT_AUTH) {
        return Err(unwritten(&format!(
            "the user root or the state of authentication is lost, so the restored cluster would be open to every client. \
             Add --{WITHOUT_AUTH}. If the cluster had authentication, start the restored member with \
             --quorate-root-password-file"
        )));
    }

    // This also shows that a member can open the result.
    let snapshot = Replica::open_database(scratch)
        .and_then(Replica::into_snapshot)
        .map_err(|error| unwritten(&error))?;
    snapshot.publish(output).map_err(|error| unwritten(&notation::os_error(&error)))?;
    write_out(report.text().as_bytes())
}
