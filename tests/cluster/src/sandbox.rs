//! Runs this program again inside new network, mount and PID namespaces.
//!
//! The new (inner) process is PID 1 of its namespace. When it exits, for any reason, the kernel kills all its
//! descendants and removes their networks and mounts. If the original (outer) process dies, `setpriv --pdeathsig` and
//! `unshare --kill-child` kill the inner one.

use std::path::Path;
use std::process::ExitCode;
use tokio::process::Command;
use tokio::signal::unix::{SignalKind, signal};

/// The environment variable that marks the inner program.
const INSIDE: &str = "CLUSTER_SANDBOX";
/// The external programs that the plans need.
const TOOLS: [&str; 8] = ["ip", "tc", "nft", "mount", "umount", "sh", "unshare", "setpriv"];
/// The exit code when the prerequisites are missing.
const SKIPPED: u8 = 3;

pub fn is_inside() -> bool {
    std::env::var_os(INSIDE).is_some()
}

/// Runs this program with the arguments `line` inside the sandbox.
pub async fn enter(line: &[String]) -> ExitCode {
    if let Some(reason) = missing_prerequisite() {
        println!("cluster: SKIPPED: {reason}");
        return ExitCode::from(SKIPPED);
    }
    let program = std::env::current_exe().expect("the program's path");
    let mut command = Command::new("setpriv");
    // The host's HTTP proxy is unreachable from the sandbox.
    command.env("NO_PROXY", "*");
    command.args([
        "--pdeathsig",
        "KILL",
        "unshare",
        "--net",
        "--mount",
        "--pid",
        "--fork",
        "--kill-child=KILL",
    ]);
    command.args(["--mount-proc", "--propagation", "private"]).arg(program).args(line).env(INSIDE, "1");
    let mut child = match command.kill_on_drop(true).spawn() {
        Ok(child) => child,
        Err(error) => {
            println!("cluster: setpriv: {error}");
            return ExitCode::FAILURE;
        }
    };
    let mut interrupted = signal(SignalKind::interrupt()).expect("a handler of SIGINT");
    let mut terminated = signal(SignalKind::terminate()).expect("a handler of SIGTERM");
    tokio::select! {
        status = child.wait() => match status.ok().and_then(|status| status.code()) {
            Some(code) => u8::try_from(code).map_or(ExitCode::FAILURE, ExitCode::from),
            None => ExitCode::FAILURE,
        },
        _ = interrupted.recv() => end(child).await,
        _ = terminated.recv() => end(child).await,
    }
}

async fn end(mut child: tokio::process::Child) -> ExitCode {
    println!("cluster: interrupted");
    // An error means that the child has exited already.
    let _ = child.kill().await;
    ExitCode::FAILURE
}

/// Describes a missing prerequisite, if there is one.
fn missing_prerequisite() -> Option<String> {
    if !nix::unistd::geteuid().is_root() {
        return Some("network namespaces need root".to_owned());
    }
    let path = std::env::var("PATH").unwrap_or_default();
    let missing: Vec<&str> = TOOLS
        .into_iter()
        .filter(|tool| !path.split(':').any(|directory| Path::new(directory).join(tool).exists()))
        .collect();
    if missing.is_empty() {
        return None;
    }
    Some(format!("no {} here (Debian: iproute2, nftables, util-linux)", missing.join(", ")))
}
