//! Runs this program again inside new network, mount and PID namespaces.
//!
//! The new (inner) process is PID 1 of its namespace. When it exits, for any reason, the kernel kills all its
//! descendants and removes their networks and mounts. If the original (outer) process dies, `unshare` ends with it, as
//! every [`Process`] does, and `--kill-child` kills the inner one.

use crate::{Error, Process, Result, error::About};
use std::{
    env, fs,
    os::unix::fs::MetadataExt,
    process::{Command, ExitCode},
};

/// The environment variable that marks the inner program.
const INSIDE: &str = "QUORATE_SANDBOX";
/// The external programs that the sandbox and its network need.
const TOOLS: [&str; 7] = ["ip", "tc", "nft", "mount", "umount", "sh", "unshare"];

pub fn is_inside() -> bool {
    env::var_os(INSIDE).is_some()
}

/// Runs this program with the same arguments inside the sandbox, and returns its exit code.
pub fn enter() -> Result<ExitCode> {
    if let Some(missing) = missing_prerequisite() {
        return Err(Error(missing));
    }

    let mut command = Command::new("unshare");
    command.args(["--net", "--mount", "--pid", "--fork", "--kill-child=KILL"]);
    command.args(["--mount-proc", "--propagation", "private"]);
    command.arg(env::current_exe().about("the program's path")?).args(env::args_os().skip(1));
    // The host's HTTP proxy is unreachable from the sandbox.
    command.env("NO_PROXY", "*").env(INSIDE, "1");
    let code = Process::spawn(&mut command)?.join().code().and_then(|code| u8::try_from(code).ok());
    Ok(code.map_or(ExitCode::FAILURE, ExitCode::from))
}

/// Describes a missing prerequisite, if there is one.
fn missing_prerequisite() -> Option<String> {
    // A process's directory belongs to its effective user.
    if !fs::metadata("/proc/self").is_ok_and(|own| own.uid() == 0) {
        return Some("network namespaces need root".to_owned());
    }
    let path = env::var_os("PATH").unwrap_or_default();
    let is_missing = |tool: &&str| !env::split_paths(&path).any(|directory| directory.join(tool).exists());
    let missing: Vec<&str> = TOOLS.into_iter().filter(is_missing).collect();
    (!missing.is_empty())
        .then(|| format!("no {} here (Debian: iproute2, nftables, util-linux)", missing.join(", ")))
}
