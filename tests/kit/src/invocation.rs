//! Runs a program with an exact command line, for tests whose subject is that line, the environment or the output.

use crate::{Process, Result, error::About};
use std::{
    ffi::OsStr,
    fs::File,
    io::{Read, Seek},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};
use tempfile::TempDir;

/// A command line with a clean environment. The kit adds no flag to it. It can be started any number of times.
#[derive(Debug)]
pub struct Invocation {
    /// The working directory.
    pub dir: PathBuf,
    pub command: Command,
    /// Removes `dir` on drop, if the invocation has created it.
    _temporary: Option<TempDir>,
}

/// The exit code and the output of a process.
#[derive(Clone, Debug)]
pub struct Finished {
    /// `None` if a signal ended the process.
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

impl Invocation {
    /// Prepares `line`, split at white space, in a new, empty directory.
    pub fn new(program: impl AsRef<OsStr>, line: &str) -> Invocation {
        let temporary = TempDir::new().expect("a temporary directory");
        let invocation = Invocation::in_directory(program, temporary.path(), line);
        Invocation { _temporary: Some(temporary), ..invocation }
    }

    /// Prepares `line`, split at white space, in a directory that exists.
    pub fn in_directory(program: impl AsRef<OsStr>, dir: &Path, line: &str) -> Invocation {
        let mut command = Command::new(program);
        command.current_dir(dir).env_clear().args(line.split_whitespace()).stdin(Stdio::null());
        Invocation { dir: dir.to_owned(), command, _temporary: None }
    }

    pub fn env(mut self, key: &str, value: &str) -> Invocation {
        self.command.env(key, value);
        self
    }

    /// Starts the program with the given outputs.
    pub fn spawn(&mut self, stdout: impl Into<Stdio>, stderr: impl Into<Stdio>) -> Result<Process> {
        let process = Process::spawn(self.command.stdout(stdout).stderr(stderr));
        // The command would keep its copies open, and their reader would never see the end.
        self.command.stdout(Stdio::null()).stderr(Stdio::null());
        process
    }

    /// Runs the program until it exits by itself.
    ///
    /// # Panics
    /// It does not start, does not exit within [`crate::wait::PATIENCE`], or prints something other than UTF-8.
    #[track_caller]
    pub fn run(&mut self) -> Finished {
        let [stdout, stderr] = [(); 2].map(|()| tempfile::tempfile().expect("a temporary file"));
        let copy = |file: &File| file.try_clone().expect("a file descriptor");
        let status = self.spawn(copy(&stdout), copy(&stderr)).and_then(|mut process| process.wait());
        let [stdout, stderr] = [stdout, stderr].map(|mut file| {
            let mut text = String::new();
            file.rewind().and_then(|()| file.read_to_string(&mut text)).expect("the output is text");
            text
        });
        let status =
            status.about(format_args!("{:?}\n{stdout}{stderr}", self.command)).expect("it runs and exits");
        Finished { code: status.code(), stdout, stderr }
    }
}
