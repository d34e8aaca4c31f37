//! Runs `quorate backup` beside the measured member, until it has stored a base.

use crate::{process::Setup, report::MIB, subject::Subject};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Finds `quorate` beside this program.
pub fn program() -> io::Result<PathBuf> {
    let path = std::env::current_exe()?.with_file_name("quorate");
    let missing = io::Error::other(format!("the backup needs {}: build it first", path.display()));
    path.is_file().then_some(path).ok_or(missing)
}

pub fn store_base(quorate: &Path, setup: &Setup, subject: &Subject, timeout: Duration) -> io::Result<()> {
    let store = setup.directory.join(format!("backup-{}", std::process::id()));
    fs::create_dir(&store)?;
    let mut writer = Command::new(quorate)
        .args(["backup", "run", "--endpoints", &subject.target().address.to_string()])
        .arg("--data-dir")
        .arg(&subject.leader().data)
        .arg("--to")
        .arg(&store)
        .arg("--work-dir")
        .arg(&setup.directory)
        .spawn()?;
    let outcome = wait_for_base(&mut writer, &store, Instant::now() + timeout);
    writer.kill()?;
    writer.wait()?;
    fs::remove_dir_all(&store).and(outcome)
}

fn wait_for_base(writer: &mut Child, store: &Path, deadline: Instant) -> io::Result<()> {
    while writer.try_wait()?.is_none() && Instant::now() < deadline {
        let objects = fs::read_dir(store)?.flatten().flat_map(|chain| fs::read_dir(chain.path())).flatten();
        let names: Vec<_> = objects.flatten().flat_map(|object| object.file_name().into_string()).collect();
        let mut totals =
            names.iter().filter_map(|name| name.strip_prefix("base-")?.split('-').nth(2)?.parse().ok());
        if totals.next() == Some(1 + totals.count()) {
            let peak = kit::usage::resident_peak(writer.id())? as f64 / MIB;
            eprintln!("  the backup's writer has taken up to {peak:.0} MiB");
            return Ok(());
        }
        thread::sleep(POLL_INTERVAL);
    }
    Err(io::Error::other("the backup has stored no base"))
}
