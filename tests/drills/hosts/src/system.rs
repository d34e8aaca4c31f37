//! The sandbox, and the system's programs that work on mounts and on the files of a volume.

use kit::sandbox;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::{fs, io};

/// Runs this program again in the kit's sandbox, and calls `test` there. The exit code is 1 if that fails.
pub fn in_sandbox(test: impl FnOnce() -> io::Result<()>) -> ExitCode {
    let missing = ["/dev/fuse", "/dev/loop-control"].into_iter().find(|path| !Path::new(path).exists());
    let outcome = if let Some(path) = missing {
        Err(io::Error::other(format!("no {path} here")))
    } else if sandbox::is_inside() {
        run(Command::new("ip").args(["link", "set", "lo", "up"]))
            .and_then(|_| test())
            .map(|()| ExitCode::SUCCESS)
    } else {
        sandbox::enter().map_err(io::Error::from)
    };
    outcome.inspect_err(|error| eprintln!("FAILED: {error}")).unwrap_or(ExitCode::FAILURE)
}

/// Creates `directory`, and keeps its files in memory until the sandbox ends.
pub fn mount_memory(directory: &Path) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    run(mount()?.args(["-t", "tmpfs", "none"]).arg(directory)).map(drop)
}

/// Copies a directory. `to` must not exist.
pub fn copy(from: &Path, to: &Path) -> io::Result<()> {
    run(Command::new("cp").arg("-a").args([from, to])).map(drop)
}

/// The names in a directory.
pub fn list(directory: &Path) -> io::Result<Vec<String>> {
    Ok(run(Command::new("ls").arg(directory))?.lines().map(str::to_owned).collect())
}

/// The space that the files under `directory` take, including blocks that are allocated beyond their ends.
pub fn occupied_bytes(directory: &Path) -> io::Result<u64> {
    let line = run(Command::new("du").args(["-s", "-B1"]).arg(directory))?;
    line.split('\t').next().unwrap_or_default().parse().map_err(io::Error::other)
}

pub(crate) fn mount() -> io::Result<Command> {
    if !sandbox::is_inside() {
        return Err(io::Error::other("a mount outside the sandbox would change the host"));
    }
    Ok(Command::new("mount"))
}

/// Returns the command's output, trimmed.
pub(crate) fn run(command: &mut Command) -> io::Result<String> {
    let error = match command.output() {
        Ok(output) if output.status.success() => {
            return Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned());
        }
        Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        Err(error) => error.to_string(),
    };
    Err(io::Error::other(format!("{command:?}: {error}")))
}
