//! The command line of `quorate restore`.

use std::time::Duration;

use backup::flags::{CHAIN, HOSTS, IDENTITY, INSTANCE, TO_REVISION, TO_TIME};
use cobra::{
    exit::{self, Outcome, bad_args},
    flag::{Flag, Kind, Values},
    parse::Arg,
    resolve::Invocation,
    spec::{Command, Positional},
};
use ctl::Session;
use follow::flags::{WAL_DIR, WORK_DIR};

use crate::{
    first_host, join,
    options::{Mode, Options, check_mode},
    prompt::Confirmation,
    settings, unattended,
};

pub static COMMAND: Command<()> = Command {
    usage: "restore --data-dir DIR [--from SOURCE]... [options]",
    short: "Brings a cluster back from whatever is left of it",
    long: "Compares the sources, the data in DIR and the members that still run, and makes the one that contains all others a member\n\
           of a new cluster. It asks first, keeps the old data aside, and prints the next steps. It can be repeated or corrected.\n\n\
           A source is a continuous backup, a snapshot, a database file, or the data directory of a stopped member.\n\
           The member's settings come from the flags, from --config-file or ETCD_* variables, or from the old data.\n",
    example: "  quorate restore --data-dir /var/lib/etcd/default --from s3://backups/etcd --identity backup.key\n  \
              quorate restore --data-dir /var/lib/etcd/default --join --endpoints 10.0.0.1:2379",
    flags: &[
        Flag::string("data-dir", "", "the member's data directory; it may be damaged, empty or missing")
            .values(Values::Directories),
        WAL_DIR,
        Flag::new(
            "from",
            Kind::StringArray,
            "",
            "a source: a file, a directory, or s3://BUCKET/PREFIX; may be repeated",
        ),
        Flag::string("use", "", "take this source, as the table names it, in place of the newest"),
        TO_TIME,
        TO_REVISION,
        CHAIN,
        IDENTITY,
        INSTANCE,
        Flag::bool(
            "skip-hash-check",
            "do not compare a continuous backup with the hashes that it has recorded",
        ),
        Flag::string("name", "", "the member's name"),
        Flag::string("peer-urls", "", "the member's advertised peer URLs"),
        Flag::string("config-file", "", "the member's configuration file"),
        Flag::bool("join", "make this host a member of the restored cluster at --endpoints"),
        Flag::bool("copy", "make a second cluster, at --peer-urls, that has no tie to the original"),
        Flag::bool("dry-run", "show what would happen, and change nothing"),
        Flag::bool("yes", "do not ask").short('y'),
        Flag::bool(
            "force",
            "go on beside unknown processes at the old peer URLs, or after a failed name lookup; with --join, give up data that the restore has not seen",
        ),
        WORK_DIR,
        // The rest is for the Helm chart; `unattended` has the rules.
        Flag::string(
            "once",
            "",
            "run unattended, unless this file exists; create it when the request is settled",
        )
        .hidden(),
        Flag::string("on", "", "with --once: the name of the only host that restores").hidden(),
        Flag { usage: "with --once: all hosts, as NAME=URL of their --listen-metrics-urls", ..HOSTS }
            .hidden(),
        Flag::new(
            "lost",
            Kind::Strings,
            "",
            "with --once: hosts that are gone for good, and need not answer",
        )
        .hidden(),
        Flag::new("survivor", Kind::Strings, "", "with --once: stopped survivors, as NAME=TERM:INDEX")
            .hidden(),
    ],
    action: Some(()),
    positional: Positional::Exactly(0),
    ..Command::NONE
};

/// # Errors
/// The command refuses, or fails.
pub fn run(mut run: Invocation<()>, _argv: &[Arg]) -> Outcome {
    check_mode(&run.flags)?;
    let host = settings::host(&mut run.flags)?;
    if run.flags.bool("copy") && host.peer_urls.is_empty() {
        return Err(bad_args("a copy takes no address of the original; give its own --peer-urls"));
    }

    let mut session = Session::open(&mut run)?;
    session.config.logger = ctl::SILENT_LOGGER;
    if session.wants_json()? {
        return Err(bad_args("this tool prints only text"));
    }
    let flags = run.flags;

    // Every step survives a kill, so a signal ends the command at once.
    follow::run_blocking(Duration::ZERO, move |interrupt| {
        let options = Options::parse(&flags);
        if host.directory.is_unfinished() && options.confirmation != Confirmation::DryRun {
            host.directory.finish().map_err(exit::with(exit::ERROR))?;
        }

        match &options.mode {
            Mode::Replace | Mode::Copy => first_host::run(host, &options, &session, &interrupt),
            Mode::Join => join::run(host, &options, &session),
            Mode::Unattended(request) => unattended::run(&host, request, &options, &session, &interrupt),
        }
    })
}
