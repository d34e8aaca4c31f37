//! Go's messages for a child process that was killed or failed to start.

use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;

use notation::{os_error, quote};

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
    if program.contains(&b'/') {
        return format!("fork/exec {}: {}", String::from_utf8_lossy(program), os_error(error));
    }
    format!("exec: {}: executable file not found in $PATH", quote(program))
}
