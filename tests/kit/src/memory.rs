//! Shows a member less memory than the machine has. Nothing enforces that size.

use crate::{Result, error::About, process::SHELL};
use std::{ffi::OsString, fs, path::Path};

const MEMINFO: &str = "/proc/meminfo";

/// Returns a [`crate::Member::wrapper`] under which `/proc/meminfo` reports a total of `bytes`. It needs root, for a mount
/// namespace. The replacement is written to `file`.
pub fn wrapper(file: &Path, bytes: u64) -> Result<Vec<OsString>> {
    let real = fs::read_to_string(MEMINFO).about(MEMINFO)?;
    let total = format!("MemTotal: {} kB", bytes >> 10);
    let lines = real.lines().map(|line| if line.starts_with("MemTotal:") { &total } else { line });
    file.parent().map_or(Ok(()), fs::create_dir_all).about(file.display())?;
    fs::write(file, Vec::from_iter(lines).join("\n") + "\n").about(file.display())?;

    let script = format!(r#"mount --bind "$0" {MEMINFO} && exec "$@""#);
    let mut words = Vec::from(["unshare", "--mount", SHELL, "-c", &script].map(OsString::from));
    words.push(file.into());
    Ok(words)
}
