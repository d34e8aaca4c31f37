//! `backup run`: checks the settings, and drives the writer.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use cobra::exit::{self, Failure, Outcome, bad_args};
use follow::{
    Interrupt, Remote,
    flags::{DATA_DIR, WAL_DIR},
};
use notation::os_error;
use session::{Session, logging::TOOL as LOGGER};

use super::{machine::Machine, metrics_page, table::Invocation, writer_options::WriterOptions};
use crate::{
    archive::Archive,
    location::Location,
    store::{Cause, Directory},
    writer::{Activity, Context, Reports, SnapshotBackoff, Writer},
};

const STEP_PAUSE: Duration = Duration::from_millis(100);
/// The wait for the store after a signal.
const STOP_TIMEOUT: Duration = Duration::from_secs(9);
/// The steps that `--keep-trying` waits before it opens everything again.
const REOPEN_STEPS: usize = 20;

/// The state that outlasts a [`Context`].
struct Process {
    reports: Arc<Reports>,
    started: Instant,
    /// True once a store in a directory has been created. See [`Directory::create`].
    has_store: bool,
    backoff: SnapshotBackoff,
}

pub fn run(run: &Invocation, interrupt: &Interrupt) -> Outcome {
    // Each attempt parses the other flags, since `--keep-trying` outlasts their errors too.
    let address = run.flags.string("listen-metrics");
    let keeps_trying = run.flags.bool("keep-trying");

    let mut process = Process {
        reports: Arc::default(),
        started: Instant::now(),
        has_store: false,
        backoff: SnapshotBackoff::default(),
    };
    if !address.is_empty() {
        metrics_page::serve(address, process.reports.clone(), process.started)
            .map_err(|error| bad_args(format!("--listen-metrics {address:?}: {}", os_error(&error))))?;
    }

    while !interrupt.is_raised() {
        // A session adds the variables to the flags, and would refuse them a second time.
        let run = Invocation { path: run.path.clone(), flags: run.flags.clone(), args: Vec::new() };
        match open(run, &mut process).and_then(|cx| write(cx, &mut process, interrupt)) {
            Err(Failure { message, .. }) if keeps_trying && !interrupt.is_raised() => {
                process.reports.set_writing(false);
                process.reports.on_failure(
                    Activity::Start,
                    &message.unwrap_or_default(),
                    process.started.elapsed(),
                );
                for _ in 0..REOPEN_STEPS {
                    if interrupt.is_raised() {
                        break;
                    }
                    thread::sleep(STEP_PAUSE);
                }
            }
            outcome => return outcome,
        }
    }
    Ok(())
}

/// A mistake in the settings is an error, but a store or a member that is only away is not.
fn open(mut run: Invocation, process: &mut Process) -> Result<Arc<Context>, Failure> {
    let (session, password_file) = open_session(&mut run)?;
    let options = WriterOptions::parse(&run.flags)?;

    let archive = archive(&options)?;
    if let Location::Directory(path) = Location::parse(options.url)?
        && !process.has_store
    {
        check_apart(Path::new(path), &options)?;
        Directory(path.into()).create().map_err(exit::with(exit::ERROR))?;
        process.has_store = true;
    }

    let host = Box::new(Machine::new(&options, process.started));
    let WriterOptions { url, log, settings, .. } = options;
    let member = Box::new(Remote::new(session, log.clone()).with_password_file(password_file));
    let cx = Context { host, member, log, archive, settings, reports: process.reports.clone() };
    if !cx.settings.is_write_only
        && let Err(error) = cx.archive.newest_chain().and_then(|newest| cx.check_key(newest))
        && !matches!(error.store_cause(), Some(Cause::Failure | Cause::Full))
    {
        return Err(error.into());
    }

    cx.reports.on_success(Activity::Start);
    let is_encrypted = cx.archive.keys.id().is_some();
    let verifies = cx.settings.verifies;
    log::info!(target: LOGGER, to = url, encrypted = is_encrypted, verifies; "started the backup");
    Ok(Arc::new(cx))
}

/// Also returns the path in `--password-file`.
fn open_session(run: &mut Invocation) -> Result<(Session, Option<PathBuf>), Failure> {
    if !run.flags.changed("password-file") {
        return Ok((local::open(run, local::Reach::Member)?, None));
    }
    if run.flags.changed("password") {
        return Err(bad_args("--password-file excludes --password"));
    }

    let path = PathBuf::from(run.flags.string("password-file"));
    let password = config::read_password_file(&path)
        .map_err(follow::Error::PasswordFile)
        .map_err(exit::with(exit::BAD_ARGS))?;
    // Without this flag, the session would prompt for the password.
    let flag = run.flags.lookup("password").expect("it is a connection flag");
    run.flags.set(flag, &password).map_err(bad_args)?;

    let session = local::open(run, local::Reach::Member)?;
    match &session.config.login {
        // A shell may export `ETCDCTL_USER=NAME:PASSWORD` for other commands, and Go etcd logs the name of a failed login.
        client::Login::Password { user, .. } if user.contains(':') => Err(bad_args(
            "beside --password-file, --user and ETCDCTL_USER take only a name, without a colon; for a name that has a \
             colon, set ETCDCTL_PASSWORD instead",
        )),
        client::Login::Password { .. } => Ok((session, Some(path))),
        _ => Err(bad_args("--password-file needs --user")),
    }
}

/// Returns after a signal, or when the writer is stuck.
fn write(cx: Arc<Context>, process: &mut Process, interrupt: &Interrupt) -> Outcome {
    let mut writer = Writer::new(cx.clone()).with_backoff(process.backoff);
    while !interrupt.is_raised() {
        writer.step();
        if let Some(reason) = cx.reports.take_stuck() {
            process.backoff = writer.backoff();
            return Err(Failure::new(exit::ERROR, format!("the backup cannot go on: {reason}")));
        }
        thread::sleep(STEP_PAUSE);
    }

    writer.stop();
    let deadline = Instant::now() + STOP_TIMEOUT;
    while !writer.is_idle() && Instant::now() < deadline {
        thread::sleep(STEP_PAUSE);
        writer.step();
    }

    if !writer.has_shipped_all() {
        return Err(Failure::new(
            exit::ERROR,
            "stopped before the last entries were stored; the next backup agent that runs will upload them",
        ));
    }
    log::info!(target: LOGGER, "stopped the backup");
    Ok(())
}

/// Refuses a store that would be lost, or moved away, with the member's data.
fn check_apart(store: &Path, options: &WriterOptions<'_>) -> Outcome {
    let real = |path: &Path| -> Option<PathBuf> {
        std::path::absolute(path).ok()?.ancestors().find_map(|dir| dir.canonicalize().ok())
    };
    let holds_store = |dir: &Path| {
        dir.canonicalize().is_ok_and(|dir| real(store).is_some_and(|store| store.starts_with(dir)))
    };

    for (name, dir) in [(DATA_DIR.name, options.data_dir), (WAL_DIR.name, options.wal_dir)] {
        if holds_store(dir) {
            return Err(bad_args(format!(
                "the backup location {store:?} is inside --{name}, and would be lost with that directory"
            )));
        }
    }
    Ok(())
}

fn archive(options: &WriterOptions<'_>) -> Result<Archive, Failure> {
    let WriterOptions { url, access, recipients, settings, .. } = options;
    let location = Location::parse(url)?;
    let mut keys = access.read_keys()?;
    for recipient in recipients.unwrap_or_default() {
        keys.add_recipient(recipient).map_err(bad_args)?;
    }

    let store = match (&location, keys.id(), settings.may_drop_key) {
        (_, None, _) if recipients.is_some() => Err(bad_args("--recipient is empty")),
        (_, Some(_), _) if settings.verifies && access.identity_files.is_empty() => {
            Err(bad_args("--verify needs the private key; pass --identity"))
        }
        (_, Some(_), true) => Err(bad_args("--unencrypted contradicts the key in --recipient or --identity")),
        (Location::Bucket { .. }, None, false) => Err(bad_args(
            "a backup holds all secrets of the cluster: pass --recipient with a key from `quorate backup keygen`, \
             or --unencrypted",
        )),
        _ => location.open(access),
    }?;
    Ok(Archive { store, keys })
}
