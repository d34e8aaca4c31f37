//! `backup run`: checks the settings, and drives the writer on a real machine.

use std::{
    ffi::OsString,
    os::unix::process::CommandExt as _,
    process::{Command, Stdio},
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use cobra::{
    exit::{self, Failure, Outcome},
    flag::Flags,
};
use ctl::{Session, TOOL_LOGGER as LOGGER};
use follow::{Interrupt, Remote};
use jiff::{SignedDuration, Timestamp};
use notation::os_error;

use super::{
    exits::{DAMAGED, bad_args},
    metrics_page,
    table::Invocation,
};
use crate::{
    archive::Archive,
    flags::{IDENTITY, INSTANCE},
    format::name::Object,
    location::{self, Location},
    moment::parse_duration,
    retention::Retention,
    store::{Cause, Directory},
    writer::{Context, Host, Reports, Settings, Verification, Writer},
};

const STEP_PAUSE: Duration = Duration::from_millis(100);
/// The wait for the store after a signal.
const STOP_TIMEOUT: Duration = Duration::from_secs(9);
/// Small enough for one put, and for several to be in memory.
const OBJECT_BYTES: usize = 16 << 20;
/// A log of this size is replayed in a few minutes, so a small database needs no new base before it.
const LOG_BYTES_MIN: u64 = 1 << 30;
/// A chain needs some seconds to get its first hash.
const BASE_INTERVAL_MIN: SignedDuration = SignedDuration::from_secs(10);
/// A verification yields the processor to the member, and is the first process that the kernel kills for memory.
const CHILD_NICENESS: i32 = 10;
const CHILD_OOM_SCORE: &str = "1000";

pub fn run(run: &mut Invocation, interrupt: &Interrupt) -> Outcome {
    let session = Session::open(run)?;
    let flags = &run.flags;
    if !flags.bool("keep-trying") {
        follow::flags::check_data_dir(flags)?;
    }
    let (log, settings) = (follow::flags::log(flags), settings(flags)?);
    let archive = archive(flags, &settings)?;
    let host = Machine { started: Instant::now(), verify_arguments: verify_arguments(flags, &settings) };
    let member = Box::new(Remote::new(session, log.clone()));
    let cx = Arc::new(Context {
        host: Box::new(host),
        member,
        log,
        archive,
        settings,
        reports: Reports::default(),
    });
    let address = flags.string("listen-metrics");
    if !address.is_empty() {
        metrics_page::serve(address, cx.clone())
            .map_err(|error| bad_args(format!("--listen-metrics {address:?}: {}", os_error(&error))))?;
    }
    let (is_encrypted, verifies) = (cx.archive.keys.id().is_some(), cx.settings.verifies);
    log::info!(target: LOGGER, to = flags.string("to"), encrypted = is_encrypted, verifies; "started the backup");
    let mut writer = Writer::new(cx);
    while !interrupt.is_raised() {
        writer.step();
        thread::sleep(STEP_PAUSE);
    }
    writer.stop();
    let deadline = Instant::now() + STOP_TIMEOUT;
    while !writer.is_idle() {
        if Instant::now() > deadline {
            return Err(Failure::new(
                exit::ERROR,
                "stopped before the last entries were stored; the next writer ships them",
            ));
        }
        thread::sleep(STEP_PAUSE);
        writer.step();
    }
    log::info!(target: LOGGER, "stopped the backup");
    Ok(())
}

fn settings(flags: &Flags) -> Result<Settings, Failure> {
    let duration =
        |name| parse_duration(flags.string(name)).map_err(|reason| bad_args(format!("--{name}: {reason}")));
    let (base_interval, is_write_only) = (duration("base-interval")?, flags.bool("write-only"));
    if base_interval < BASE_INTERVAL_MIN {
        return Err(bad_args(format!("--base-interval must be at least {BASE_INTERVAL_MIN:#}")));
    }
    if flags.uint("keep-chains") == 0 {
        return Err(bad_args("--keep-chains must be at least 1"));
    }
    let needs_reading =
        ["keep-for", "keep-chains", "verify", IDENTITY.name].into_iter().find(|name| flags.changed(name));
    if let Some(name) = needs_reading.filter(|_| is_write_only) {
        return Err(bad_args(format!("--{name} needs to read the store, which --write-only forbids")));
    }
    let retention = match flags.string("keep-for") {
        "forever" => None,
        _ => Some(Retention { age: duration("keep-for")?, count: flags.uint("keep-chains") as usize }),
    };
    Ok(Settings {
        work_dir: follow::flags::work_dir(flags)?,
        base_interval,
        log_bytes_min: LOG_BYTES_MIN,
        object_bytes: OBJECT_BYTES,
        retention,
        verifies: flags.bool("verify") || flags.changed(IDENTITY.name) && !flags.changed("verify"),
        is_write_only,
    })
}

/// Opens the store. A mistake in its settings ends the start, but a store that is only away does not.
fn archive(flags: &Flags, settings: &Settings) -> Result<Archive, Failure> {
    let (location, mut keys) = (Location::parse(flags.string("to"))?, location::keys(flags)?);
    for recipient in flags.strings("recipient") {
        keys.add_recipient(recipient).map_err(bad_args)?;
    }
    let store = match (&location, keys.id(), flags.bool("unencrypted")) {
        _ if flags.changed("recipient") && keys.id().is_none() => Err(bad_args("--recipient is empty")),
        (_, Some(_), _) if settings.verifies && !flags.changed(IDENTITY.name) => {
            Err(bad_args("--verify needs the private key; pass --identity"))
        }
        (_, Some(_), true) => Err(bad_args("--unencrypted contradicts the key")),
        (Location::Bucket { .. }, None, false) => Err(bad_args(
            "a backup holds all secrets of the cluster: pass --recipient with a key from `quorate backup keygen`, \
             or --unencrypted",
        )),
        _ => location.open(flags),
    }?;
    if let Location::Directory(path) = location {
        Directory(path.into()).create().map_err(exit::with(exit::ERROR))?;
    }
    match if settings.is_write_only || flags.bool("keep-trying") { None } else { store.folders().err() } {
        Some(error) if error.cause != Cause::Failure => Err(Failure::new(exit::ERROR, error)),
        _ => Ok(Archive { store, keys }),
    }
}

fn verify_arguments(flags: &Flags, settings: &Settings) -> Vec<OsString> {
    let mut arguments: Vec<OsString> =
        ["backup", "verify", "--from", flags.string("to")].map(OsString::from).into();
    arguments.extend(["--work-dir".into(), settings.work_dir.clone().into()]);
    if flags.changed(IDENTITY.name) {
        arguments.extend(["--identity", flags.string(IDENTITY.name)].map(OsString::from));
    }
    arguments.extend(flags.bool(INSTANCE.name).then(|| format!("--{}", INSTANCE.name).into()));
    arguments
}

struct Machine {
    started: Instant,
    verify_arguments: Vec<OsString>,
}

impl Host for Machine {
    fn now(&self) -> Timestamp {
        Timestamp::now()
    }

    fn uptime(&self) -> Duration {
        self.started.elapsed()
    }

    fn random(&self) -> u32 {
        let mut random = [0; 4];
        aws_lc_rs::rand::fill(&mut random).expect("the system has random numbers");
        u32::from_be_bytes(random)
    }

    fn spawn(&self, work: Box<dyn FnOnce() + Send>) {
        thread::spawn(work);
    }

    /// A child process returns its memory when it ends, and can be killed alone.
    fn verify(&self, tip: Object) -> Verification {
        // This path still works after an upgrade has replaced the program.
        let mut command = Command::new("/proc/self/exe");
        command
            .arg0("quorate")
            .args(&self.verify_arguments)
            .arg(format!("--chain={}/{}", tip.chain, tip.digest));
        let ended =
            command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().and_then(
                |child| {
                    let _as_before = rustix::process::setpriority_process(
                        Some(rustix::process::Pid::from_child(&child)),
                        CHILD_NICENESS,
                    );
                    let _as_before =
                        std::fs::write(format!("/proc/{}/oom_score_adj", child.id()), CHILD_OOM_SCORE);
                    child.wait_with_output()
                },
            );
        match ended.map(|ended| (ended.status, String::from_utf8_lossy(&ended.stderr).trim().to_owned())) {
            Ok((status, _)) if status.success() => Verification::Passed,
            Ok((status, said)) if status.code() == Some(DAMAGED) => Verification::Damaged(said),
            Ok((status, said)) => Verification::Failed(format!("{said} ({status})")),
            Err(error) => {
                Verification::Failed(format!("cannot start the verification: {}", os_error(&error)))
            }
        }
    }
}
