//! The writer's [`Host`] on a real machine.

use std::{
    ffi::OsString,
    fs,
    os::unix::{fs::MetadataExt as _, process::CommandExt as _},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread,
    time::{Duration, Instant, UNIX_EPOCH},
};

use data_dir::{Layout, Marker};
use follow::{Log, Position, Tail};
use jiff::Timestamp;
use member::restart::recover::{Fate, RecoveryPoint};
use notation::os_error;

use super::{exits::DAMAGED, writer_options::WriterOptions};
use crate::{
    flags::INSTANCE,
    format::name::{Object, token},
    writer::{Host, Recovery, Verification},
};

/// A verification yields the processor to the member, and is the first process that the kernel kills for memory.
const CHILD_NICENESS: i32 = 10;
const CHILD_OOM_SCORE: &str = "1000";

fn verify_arguments(options: &WriterOptions<'_>) -> Vec<OsString> {
    let mut arguments: Vec<OsString> = ["backup", "verify", "--from", options.url].map(OsString::from).into();
    arguments.extend(["--work-dir".into(), options.settings.work_dir.clone().into()]);
    for file in &options.access.identity_files {
        arguments.extend(["--identity", file].map(OsString::from));
    }
    if options.access.may_ask_instance {
        arguments.push(format!("--{}", INSTANCE.name).into());
    }
    arguments
}

/// A restore or a new member makes `member/snap` anew, and a recovery moves it aside.
fn identify(data_dir: &Path) -> Option<u64> {
    let dir = fs::metadata(data_dir.join("member/snap")).ok()?;
    let created = dir.created().ok()?.duration_since(UNIX_EPOCH).ok().filter(|created| !created.is_zero())?;
    Some(token(&format!("{} {}", dir.ino(), created.as_nanos())))
}

pub struct Machine {
    started: Instant,
    data_dir: PathBuf,
    log: Log,
    verify_arguments: Vec<OsString>,
}

impl Machine {
    pub fn new(options: &WriterOptions<'_>, started: Instant) -> Machine {
        Machine {
            started,
            data_dir: options.data_dir.into(),
            log: options.log.clone(),
            verify_arguments: verify_arguments(options),
        }
    }

    /// Finds the directory whose log holds the point's entry. A restore also sets aside data that it has not used.
    fn recovery(&self, point: &RecoveryPoint) -> Option<Recovery> {
        let last = Position { index: point.last.index, term: point.last.term, request: 0 };
        let is_source = |entry: &fs::DirEntry| {
            let log = Log { dir: entry.path().join("member/wal"), ..self.log.clone() };
            entry.file_name().to_string_lossy().starts_with("before-recovery-")
                && log.metadata().is_ok_and(|ids| ids.cluster_id() == point.cluster_id)
                && Tail::after(&log, last).is_ok()
        };

        let source = fs::read_dir(self.data_dir.join("aside")).ok()?.flatten().find(is_source)?;
        Some(Recovery { directory: identify(&source.path())?, last, revision: point.old_revision })
    }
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

    fn directory(&self) -> Option<u64> {
        identify(&self.data_dir)
    }

    fn recoveries(&self) -> Vec<Recovery> {
        // The copies of a recovery outlive the recovered data, but this file does not.
        let lines = fs::read_to_string(Layout::new(&self.data_dir, None).marker(Marker::RecoveredAt))
            .unwrap_or_default();
        let points = lines.lines().filter_map(|line| serde_json::from_str::<RecoveryPoint>(line).ok());
        points.filter(|point| point.fate == Fate::Kept).filter_map(|point| self.recovery(&point)).collect()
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
                    if platform::filter::SET_PRIORITY.check().is_ok() {
                        let _as_before = rustix::process::setpriority_process(
                            Some(rustix::process::Pid::from_child(&child)),
                            CHILD_NICENESS,
                        );
                    }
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
