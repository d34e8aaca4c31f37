//! The command line of `quorate doctor`.

use std::time::Duration;

use backup::{Source, flags::INSTANCE};
use cobra::{
    exit::{self, Failure, Outcome, write_line, write_out},
    flag::{Flag, Flags, Kind},
    parse::Arg,
    resolve::Invocation,
    spec::{Command, Positional},
};
use session::Session;
use terminal::{Palette, Progress};

use crate::{
    checks::{diagnose, require_hashes},
    collect::{Depth, LoginRefused, Observer, Options},
    migrate::plan_migration,
    print,
    report::Report,
    settings::{Process, check_host},
    shell::Shell,
    survey::Backup,
};

pub const ACCEPT: Flag = Flag::string(
    "accept",
    "",
    "the IDs of findings that you accept, separated by commas; they are reported only as notes",
);
/// A store that responds has this many times `--command-timeout` for its listing. The chain of one day takes 18 requests.
const LISTING_TIMEOUTS: u32 = 24;
/// These findings describe a choice, and no failure.
const ACCEPTABLE: [&str; 9] = [
    "open-client-port",
    "open-peer-port",
    "even-voters",
    "learner-waiting",
    "mixed-versions",
    "no-compaction",
    "audit-gaps",
    "backup-forked",
    "certificate-expiry",
];

/// The time that `--compare` gives the hashes, and again the keys. It suffices for 8 GB at 15 MB a second.
const COMPARE_TIMEOUT: Duration = Duration::from_secs(600);

pub static COMMAND: Command<()> = Command {
    usage: "doctor [HOST:PORT...] [options] [-- MEMBER'S FLAGS]",
    short: "Finds what is wrong with a cluster, and prints how to fix it",
    long: "Checks all members, and prints each problem (a finding) with its fix, the most severe first. It changes no keys, users\n\
           or settings, but its login and its test requests add entries to the raft log. It also works without a leader, and with\n\
           Go etcd 3.4 or newer. If authentication is enabled, comparing the hashes needs the role root.\n\
           The exit code is 0 without findings, 1 with warnings, and 2 with a critical finding or if no member answers.\n\
           With --accept certificate-expiry, a certificate is reported only in the last quarter of its lifetime.\n",
    example: "  quorate doctor --backup s3://backups/etcd\n  quorate doctor --compare\n  quorate doctor --migrate\n  quorate doctor --migrate --pid $(pidof etcd)\n  \
              quorate doctor --migrate -- --config-file /etc/etcd.yaml",
    flags: &[
        Flag::string(
            "backup",
            "",
            "also check what this backup would restore: a directory, or s3://BUCKET/PREFIX",
        ),
        INSTANCE,
        ACCEPT,
        Flag::bool(
            "compare",
            "compare the members' keys however large the database is, and warn if that fails; Go members may pause meanwhile",
        ),
        Flag::bool(
            "migrate",
            "check the Go members' settings, and print the next step of a migration to Quorate",
        ),
        Flag::new(
            "pid",
            Kind::Uint,
            "0",
            "with --migrate: check only the settings and key files of this process",
        ),
        Flag::new(
            "observe",
            Kind::DurationWithDays,
            "500ms",
            "time between the two readings that show growth, lag and slow syncs",
        ),
        Flag::new(
            "hash-bytes-max",
            Kind::Uint,
            "100000000",
            "compare the hashes only of databases up to this size",
        ),
    ],
    action: Some(()),
    positional: Positional::Any,
    usage_code: exit::BAD_ARGS,
    ..Command::NONE
};

/// The thing that the command line asks to check.
enum Subject {
    /// The settings of one member on this host.
    Host(Process),
    Cluster(Box<ClusterArgs>),
}

struct ClusterArgs {
    options: Options,
    store: Option<Store>,
    compares: bool,
    migrates: bool,
    shell: Shell,
}

/// The store that `--backup` names.
struct Store {
    source: Source,
    url: String,
    uses_instance_credentials: bool,
}

impl Subject {
    fn parse(run: &Invocation<()>) -> Result<Subject, Failure> {
        Ok(match process(run)? {
            Some(process) => Subject::Host(process),
            None => Subject::Cluster(Box::new(ClusterArgs::parse(&run.flags)?)),
        })
    }
}

impl ClusterArgs {
    fn parse(flags: &Flags) -> Result<ClusterArgs, Failure> {
        let timeout = flags.duration("command-timeout").to_std();
        if timeout.is_zero() {
            return Err(Failure::new(exit::BAD_ARGS, "--command-timeout must be positive"));
        }

        let compares = flags.bool("compare");
        let (compare_timeout, hash_bytes_max) = if compares {
            (COMPARE_TIMEOUT.max(timeout / 3), u64::MAX)
        } else {
            (timeout / 3, flags.uint("hash-bytes-max"))
        };
        let options =
            Options { timeout, compare_timeout, observe: flags.duration("observe").to_std(), hash_bytes_max };

        let store = if flags.changed("backup") {
            let url = flags.string("backup");
            let source = Source::open(url, flags)?;
            Some(Store { source, url: url.into(), uses_instance_credentials: flags.bool(INSTANCE.name) })
        } else {
            None
        };

        Ok(ClusterArgs {
            options,
            store,
            compares,
            migrates: flags.bool("migrate"),
            shell: Shell::of_caller(flags),
        })
    }
}

/// # Errors
/// The command line or the password is wrong, or there is a finding.
pub fn run(mut run: Invocation<()>, _argv: &[Arg]) -> Outcome {
    take_endpoints(&mut run)?;
    validate(&run)?;
    let is_about_cluster = !run.flags.changed("pid") && run.args.is_empty();
    let data_dir = is_about_cluster.then(|| use_host_settings(&mut run.flags)).flatten();
    let accepted = accepted(&run.flags)?;

    session::block_on(async {
        // A failed lookup or prompt leaves the doctor without an answer, and must not look like a warning.
        let session = Session::open(&mut run).map_err(|failure| match failure.code {
            exit::ERROR => Failure { code: exit::BAD_CONNECTION, ..failure },
            _ => failure,
        })?;
        let wants_json = session.wants_json()?;
        let mut report = match Subject::parse(&run)? {
            Subject::Host(process) => check_host(&process, jiff::Timestamp::now().as_second()),
            Subject::Cluster(args) => with_progress(examine(&session, *args, data_dir)).await?,
        };
        report.accept(&accepted);

        if wants_json {
            write_line(&terminal::json(&report))
        } else {
            write_out(print::text(&report, Palette::of_stdout()).as_bytes())
        }?;
        report.worst().map_or(Ok(()), |severity| Err(Failure::silent(severity as i32)))
    })
}

/// Fills the connection flags and `--backup` from this host's settings. Returns the member's data directory if they apply.
pub fn use_host_settings(flags: &mut Flags) -> Option<String> {
    let member = local::connect(flags, local::Reach::Cluster)?;
    if let Some(agent) = local::Agent::of_host().filter(|_| !flags.changed("backup")) {
        // The agent may have its credentials elsewhere, which must not keep the members from being checked.
        agent.announce();
        match Source::open(agent.url, flags) {
            Ok(_) => agent.fill(flags, "backup"),
            Err(failure) => {
                cobra::complain!("The backup is not checked: {}.", failure.message.unwrap_or_default())
            }
        }
    }
    Some(member.settings.data_dir)
}

/// Reads [`ACCEPT`].
///
/// # Errors
/// It names a finding that is never intended.
pub fn accepted(flags: &Flags) -> Result<Vec<String>, Failure> {
    let ids: Vec<String> = flags.string(ACCEPT.name).split_terminator(',').map(str::to_owned).collect();
    match ids.iter().find(|id| !ACCEPTABLE.contains(&id.as_str())) {
        Some(id) => Err(Failure::new(
            exit::BAD_ARGS,
            format!("--accept takes {}, and not {id:?}", ACCEPTABLE.join(", ")),
        )),
        None => Ok(ids),
    }
}

/// Moves arguments that are addresses into `--endpoints`.
fn take_endpoints(Invocation { flags, args, .. }: &mut Invocation<()>) -> Outcome {
    if args.is_empty() || !args.iter().all(|word| !word.starts_with(b"-") && word.contains(&b':')) {
        return Ok(());
    } else if flags.changed("endpoints") || std::env::var_os("ETCDCTL_ENDPOINTS").is_some() {
        return Err(Failure::new(
            exit::BAD_ARGS,
            "give the endpoints once: as arguments, in --endpoints or in ETCDCTL_ENDPOINTS",
        ));
    }

    let flag = flags.lookup("endpoints").expect("a connection flag");
    let list = std::mem::take(args).join(&b',');
    flags.set(flag, &String::from_utf8_lossy(&list)).map_err(exit::with(exit::BAD_ARGS))
}

fn validate(Invocation { flags, args, .. }: &Invocation<()>) -> Outcome {
    let is_local = flags.changed("pid") || !args.is_empty();
    let mistakes = [
        (
            is_local && !flags.bool("migrate"),
            "an endpoint is HOST:PORT; --pid and a member's flags need --migrate",
        ),
        (flags.changed("pid") && !args.is_empty(), "give --pid or a member's flags, not both"),
        (
            is_local
                && ["backup", "compare", "observe", "hash-bytes-max"].iter().any(|name| flags.changed(name)),
            "--backup, --compare, --observe and --hash-bytes-max need a cluster, and this checks only one member's settings",
        ),
        (
            flags.bool("compare") && flags.changed("hash-bytes-max"),
            "give --compare or --hash-bytes-max, not both",
        ),
        (flags.bool(INSTANCE.name) && !flags.changed("backup"), "--instance-credentials needs --backup"),
        (flags.duration("observe").0 <= 0, "--observe must be positive"),
    ];
    mistakes
        .iter()
        .find(|(is_made, _)| *is_made)
        .map_or(Ok(()), |(_, text)| Err(Failure::new(exit::BAD_ARGS, text)))
}

fn variables() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os().map(|(name, value)| (name.to_string_lossy().into(), value.to_string_lossy().into()))
}

/// Returns the member on this host that the command line names, if any.
fn process(run: &Invocation<()>) -> Result<Option<Process>, Failure> {
    if run.flags.changed("pid") {
        return Process::read(run.flags.uint("pid")).map(Some).map_err(exit::with(exit::BAD_ARGS));
    }
    // The flags may follow the program's name.
    let has_program = run.args.first().is_some_and(|word| !word.starts_with(b"-"));
    let arguments =
        run.args.iter().skip(has_program.into()).map(|word| String::from_utf8_lossy(word).into()).collect();
    Ok((!run.args.is_empty()).then(|| Process { arguments, variables: variables().collect(), folder: None }))
}

async fn with_progress<T>(work: impl Future<Output = T>) -> T {
    let mut progress = Progress::count("Asking the members, seconds", 0);
    let mut work = std::pin::pin!(work);
    loop {
        match tokio::time::timeout(Duration::from_secs(1), &mut work).await {
            Ok(outcome) => return outcome,
            Err(_) => progress.add(1),
        }
    }
}

async fn read_backup(store: Store, timeout: Duration) -> Backup {
    let Store { source, url, uses_instance_credentials } = store;
    let prospect = match ask_store(timeout, move || source.ping().map(|()| source)).await {
        Ok(source) => ask_store(timeout.saturating_mul(LISTING_TIMEOUTS), move || source.prospect()).await,
        Err(error) => Err(error),
    };
    Backup { url, uses_instance_credentials, prospect }
}

async fn ask_store<T: Send + 'static>(
    timeout: Duration,
    request: impl FnOnce() -> Result<T, backup::Error> + Send + 'static,
) -> Result<T, String> {
    match tokio::time::timeout(timeout, tokio::task::spawn_blocking(request)).await {
        Ok(Ok(outcome)) => outcome.map_err(|error| error.to_string()),
        Ok(Err(panic)) => Err(panic.to_string()),
        Err(_) => Err("the backup location does not answer within --command-timeout".into()),
    }
}

async fn examine(session: &Session, args: ClusterArgs, data_dir: Option<String>) -> Result<Report, Failure> {
    // The listing comes first, so that the backup of a busy cluster is not ahead of the survey.
    let backup = match args.store {
        Some(store) => Some(read_backup(store, args.options.timeout).await),
        None => None,
    };

    let refused = |error: LoginRefused| Failure::new(exit::BAD_CONNECTION, terminal::line(error.to_string()));
    let mut observer = Observer::new(&session.config, args.options);
    let mut survey = observer.survey(Depth::Thorough).await.map_err(refused)?;
    if args.migrates {
        observer.add_roles(&mut survey).await;
    }
    survey.backup = backup;
    survey.local_data_dir = data_dir;

    let mut report =
        if args.migrates { plan_migration(&survey, &args.shell) } else { diagnose(&survey, &args.shell) };
    if args.compares {
        require_hashes(&survey, &mut report);
    }
    Ok(report)
}
