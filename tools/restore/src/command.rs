//! The command line of `quorate restore`.

use std::time::Duration;

use backup::flags::{CHAIN, HOSTS, IDENTITY, INSTANCE, TO_REVISION, TO_TIME, UNENCRYPTED};
use cobra::{
    exit::{self, Outcome, bad_args},
    flag::{Flag, Kind, Values},
    parse::Arg,
    resolve::Invocation,
    spec::{Command, Positional},
};
use follow::flags::{WAL_DIR, WORK_DIR};
use session::Session;
use session::confirm::Confirmation;

use crate::{
    first_host, join,
    options::{Mode, Options, check_mode},
    settings, unattended,
};

pub static COMMAND: Command<()> = Command {
    usage: "restore [--data-dir DIR] [--from SOURCE]... [options]",
    short: "Restores a cluster from its surviving members, snapshots or backups",
    long: "Compares the sources, the data in DIR and the members that are still running. It then creates a new cluster of one member\n\
           from the source that contains the writes of all others. It asks first, moves the old data to DIR/aside, and prints the\n\
           next steps. If it was interrupted, or a flag was wrong, run it again.\n\n\
           A source is a continuous backup, a snapshot, a database file, or the data directory of a stopped member.\n\
           The member's settings come from the flags, from --config-file or ETCD_* variables, from /etc/default/etcd, or from the old\n\
           data. With --identity, the default of --from is in /etc/default/quorate-backup. --copy uses neither of these two files.\n",
    example: "  quorate restore --identity backup.key\n  \
              quorate restore --data-dir /var/lib/etcd/default --from s3://backups/etcd --identity backup.key\n  \
              quorate restore --data-dir /var/lib/etcd/default --join --endpoints 10.0.0.1:2379",
    flags: &[
        Flag::string("data-dir", "", "the member's data directory; it may be corrupted, empty or missing")
            .values(Values::Directories),
        WAL_DIR,
        Flag::new(
            "from",
            Kind::StringArray,
            "",
            "a source: a file, a directory, or s3://BUCKET/PREFIX; may be repeated",
        ),
        Flag::string(
            "use",
            "",
            "use this source instead of the newest one; give its name from the table of sources",
        )
        .overridable(),
        TO_TIME,
        TO_REVISION,
        CHAIN,
        IDENTITY,
        UNENCRYPTED,
        INSTANCE,
        Flag::bool(
            "skip-hash-check",
            "do not compare a continuous backup with the hashes that it has recorded",
        ),
        Flag::string("name", "", "the member's name"),
        Flag::string("peer-urls", "", "the member's advertised peer URLs"),
        Flag::string("config-file", "", "the member's configuration file"),
        Flag::bool("join", "make this host a member of the restored cluster at --endpoints"),
        Flag::bool("copy", "create a second cluster at --peer-urls, independent of the original"),
        Flag::bool("dry-run", "show what would happen, and change nothing"),
        Flag::bool("yes", "do not ask for confirmation").short('y'),
        Flag::bool(
            "force",
            "continue even if an unknown process listens at an old peer URL, or a name lookup fails; with --join, discard \
             data that the restore has not seen",
        ),
        WORK_DIR,
        // The rest is for the Helm chart; `unattended` has the rules.
        Flag::string(
            "once",
            "",
            "run unattended, and do nothing if this file exists; the command creates the file once it has \
             restored, or has found that no restore is needed here",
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
        return Err(bad_args(
            "a copy must not use an address of the original cluster; give the copy its own --peer-urls",
        ));
    }

    let mut session = Session::open(&mut run)?;
    session.config.logger = session::logging::SILENT;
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
            Mode::Unattended(request) => unattended::run_once(&host, request, &options, &session, &interrupt),
        }
    })
}
