//! Go's messages for a child process that was killed or failed to start.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;

use notation::{os_error, quote};
use rustix::fs::{Access, access};

use cobra::parse::Arg;

/// Describes the terminating signal, for example `signal: killed`.
pub fn signal_text(status: ExitStatus) -> String {
    let name = match status.signal() {
        Some(1) => "hangup",
        Some(2) => "interrupt",
        Some(3) => "quit",
        Some(6) => "aborted",
        Some(9) => "killed",
        Some(11) => "segmentation fault",
        Some(13) => "broken pipe",
        Some(14) => "alarm clock",
        Some(15) => "terminated",
        other => return format!("signal: signal {}", other.unwrap_or(0)),
    };
    format!("signal: {name}")
}

/// Describes a failure to start a program.
pub fn spawn_text(program: &Arg, error: &std::io::Error) -> String {
    let name = Path::new(OsStr::from_bytes(program));
    let path = if program.contains(&b'/') { Some(name.to_owned()) } else { look_up(name) };
    match path {
        Some(path) => format!("fork/exec {}: {}", path.display(), os_error(error)),
        None => format!("exec: {}: executable file not found in $PATH", quote(program)),
    }
}

/// Finds a program as Go's `exec.LookPath` does.
fn look_up(name: &Path) -> Option<PathBuf> {
    std::env::split_paths(&std::env::var_os("PATH")?)
        .map(|directory| directory.join(name))
        .find(|path| path.is_file() && access(path, Access::EXEC_OK).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_missing_program_is_called_not_found() {
        let text = |program: &str| spawn_text(&program.into(), &rustix::io::Errno::TOOBIG.into());
        assert!(text("sh").ends_with("/sh: argument list too long"));
        assert_eq!(text("./x"), "fork/exec ./x: argument list too long");
        assert_eq!(text("no such"), "exec: \"no such\": executable file not found in $PATH");
    }
}
