//! One member: its settings, its process and its log.

use crate::{
    Certificates, Error, Metrics, Process, Result, Signal,
    error::About,
    http::Endpoint,
    layout::{self, Layout},
    process::SHELL,
    usage, wait,
};
use std::{
    env,
    ffi::{OsStr, OsString},
    fmt::Display,
    fs::{self, File, OpenOptions},
    io::{self, Read, Seek, SeekFrom},
    path::{Path, PathBuf},
    process::{Command, ExitStatus, Stdio},
};

/// The number of log lines in a failure message.
const TAIL_LINES: usize = 12;

/// The election timeout of [`Timing::Patient`], in milliseconds. No busy machine delays a process for so long, and an
/// election that a test has not foreseen still ends well within [`wait::PATIENCE`].
const PATIENT_ELECTION_MS: &str = "10000";

/// A member's election timeout. An `--election-timeout` among its flags or variables overrides either kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Timing {
    /// Ten seconds, so that a busy machine causes no election and no timeout of a request. Quorate still replaces a
    /// killed leader at once. All that a member counts in election timeouts takes ten times as long, and a lease lasts
    /// at least 15 seconds.
    #[default]
    Patient,
    /// The program's default of one second: for a test that waits for an election or a timer, that measures, or that
    /// compares with Go etcd.
    Etcd,
}

/// A member that runs or not. Dropping it kills the process, and keeps the data and the log.
///
/// The public fields apply at the next start: to swap the program, set `program` and call [`Member::restart`].
#[derive(Debug)]
pub struct Member {
    pub program: PathBuf,
    pub name: String,
    pub data: PathBuf,
    /// The file to which stdout and stderr are appended.
    pub log: PathBuf,
    /// The member listens on all of these URLs, and advertises the first.
    pub client_urls: Vec<String>,
    /// The member listens on all of these URLs, and advertises the first.
    pub peer_urls: Vec<String>,
    /// The `NAME=URL` entries of `--initial-cluster`. If empty, the member founds a cluster alone.
    pub initial_cluster: Vec<String>,
    pub timing: Timing,
    pub layout: Layout,
    /// More flags. They follow those of the fields above, and so override them.
    pub flags: Vec<String>,
    /// More variables. One such as `ETCD_DATA_DIR` replaces the flag of its field, because etcd refuses to get both.
    pub environment: Vec<(String, String)>,
    /// The limit on file descriptors, soft and hard.
    pub descriptors: Option<usize>,
    /// A command that prepares the process and then executes its arguments, such as [`crate::network::enter`].
    pub wrapper: Vec<OsString>,
    /// The base of relative paths in flags and `unix://` URLs. By default it is that of this process.
    pub working_directory: Option<PathBuf>,
    /// The files with which [`Member::endpoint`] calls an `https` URL.
    pub certificates: Option<Certificates>,
    process: Option<Process>,
}

impl Member {
    /// Describes a member with the data directory `data`, and the log `data.log` beside it. Starts nothing.
    pub fn new(program: &Path, name: &str, data: &Path, client_url: String, peer_url: String) -> Member {
        let mut log = data.as_os_str().to_owned();
        log.push(".log");
        Member {
            program: program.to_owned(),
            name: name.to_owned(),
            data: data.to_owned(),
            log: log.into(),
            client_urls: vec![client_url],
            peer_urls: vec![peer_url],
            initial_cluster: Vec::new(),
            timing: Timing::default(),
            layout: Layout::default(),
            flags: Vec::new(),
            environment: Vec::new(),
            descriptors: None,
            wrapper: Vec::new(),
            working_directory: None,
            certificates: None,
            process: None,
        }
    }

    /// Like [`Member::new`], with plain HTTP for clients on `port`, and for peers on the next port.
    pub fn on_loopback(program: &Path, name: &str, data: &Path, port: u16) -> Member {
        let [client, peer] = [port, port + 1].map(|port| format!("http://127.0.0.1:{port}"));
        Member::new(program, name, data, client, peer)
    }

    pub fn client_url(&self) -> &str {
        &self.client_urls[0]
    }

    pub fn peer_url(&self) -> &str {
        &self.peer_urls[0]
    }

    /// This member's entry in `--initial-cluster`.
    pub fn entry(&self) -> String {
        format!("{}={}", self.name, self.peer_url())
    }

    /// Removes the data directory and the log, if they exist. The member must not run.
    pub fn erase(&self) -> Result<()> {
        for (path, removed) in
            [(&self.data, fs::remove_dir_all(&self.data)), (&self.log, fs::remove_file(&self.log))]
        {
            if removed.as_ref().is_err_and(|error| error.kind() != io::ErrorKind::NotFound) {
                return removed.about(path.display());
            }
        }
        Ok(())
    }

    /// Starts the process on the data that exists. Does not wait until the member serves.
    pub fn start(&mut self) -> Result<()> {
        if self.is_running() {
            return Err(Error(format!("member {} runs already", self.name)));
        }
        let open = || {
            self.log.parent().map_or(Ok(()), fs::create_dir_all)?;
            let log = OpenOptions::new().create(true).append(true).open(&self.log)?;
            io::Result::Ok((log.try_clone()?, log))
        };
        let (stdout, stderr) = open().about(self.log.display())?;
        let process = Process::spawn(self.command().stdin(Stdio::null()).stdout(stdout).stderr(stderr));
        self.process = Some(self.named(process)?);
        Ok(())
    }

    fn command(&self) -> Command {
        let mut words = self.wrapper.clone();
        if let Some(limit) = self.descriptors {
            words.extend(
                [SHELL, "-c", &format!(r#"ulimit -n {limit} && exec "$0" "$@""#)].map(OsString::from),
            );
        }
        words.push(self.program.clone().into());
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]);
        let initial =
            if self.initial_cluster.is_empty() { self.entry() } else { self.initial_cluster.join(",") };
        let settings: [(&str, OsString); 7] = [
            ("name", self.name.clone().into()),
            ("data-dir", self.data.clone().into()),
            ("listen-client-urls", self.client_urls.join(",").into()),
            ("advertise-client-urls", self.client_url().into()),
            ("listen-peer-urls", self.peer_urls.join(",").into()),
            ("initial-advertise-peer-urls", self.peer_url().into()),
            ("initial-cluster", initial.into()),
        ];
        let timeout =
            (self.timing == Timing::Patient).then(|| ("election-timeout", PATIENT_ELECTION_MS.into()));
        for (flag, value) in settings.into_iter().chain(timeout) {
            let variable = format!("ETCD_{}", flag.to_uppercase().replace('-', "_"));
            if self.environment.iter().all(|(name, _)| *name != variable) {
                command.arg(format!("--{flag}")).arg(value);
            }
        }
        command.args(&self.flags);
        command.env_clear().envs(env::vars_os().filter(|(name, _)| is_inherited(name)));
        if !self.flags.iter().any(|flag| flag.starts_with(layout::FLAG)) {
            command.envs(self.layout.setting().map(|threads| (layout::VARIABLE, threads)));
        }
        command.envs(self.environment.iter().cloned());
        if let Some(directory) = &self.working_directory {
            command.current_dir(directory);
        }
        command
    }

    /// The ID of the last process that was started.
    pub fn pid(&self) -> Result<u32> {
        self.started().map(Process::id)
    }

    pub fn is_running(&mut self) -> bool {
        self.process.as_mut().is_some_and(|process| process.exited().is_none())
    }

    /// Returns the exit status if the last process has exited, without blocking.
    pub fn exited(&mut self) -> Option<ExitStatus> {
        self.process.as_mut()?.exited()
    }

    /// See [`Process::signal`].
    pub fn signal(&self, signal: Signal) -> Result<()> {
        self.named(self.started()?.signal(signal))
    }

    /// Sends SIGTERM and waits for the exit, if the member runs.
    pub fn stop(&mut self) -> Result<()> {
        let stopped = self.process.as_mut().map(Process::stop).transpose();
        self.named(stopped).map(drop)
    }

    /// Sends SIGKILL and waits for the exit, if the member runs.
    pub fn kill(&mut self) {
        self.process.as_mut().map(Process::kill);
    }

    /// Stops the member if it runs, and starts it with the current fields.
    pub fn restart(&mut self) -> Result<()> {
        self.stop()?;
        self.start()
    }

    /// See [`Process::pause`].
    pub fn pause(&self) -> Result<()> {
        self.named(self.started()?.pause())
    }

    pub fn resume(&self) -> Result<()> {
        self.signal(Signal::SIGCONT)
    }

    /// See [`Process::is_paused`].
    pub fn is_paused(&self) -> bool {
        self.process.as_ref().is_some_and(Process::is_paused)
    }

    /// Waits until the process exits by itself.
    pub fn wait_for_exit(&mut self) -> Result<ExitStatus> {
        self.started()?;
        let status = wait::until(|| self.exited().ok_or("the process does not exit"));
        self.named(status)
    }

    /// Like [`wait::until`], but fails as soon as the member does not run.
    pub fn wait_for<T, E: Display>(
        &mut self,
        mut attempt: impl FnMut(&Member) -> std::result::Result<T, E>,
    ) -> Result<T> {
        self.started()?;
        let outcome = wait::until(|| {
            // The attempt follows, so that it sees everything that the member did before its exit.
            let exited = self.exited();
            match (attempt(self), exited) {
                (Err(missing), Some(status)) => Ok(Err(Error(format!("ended with {status}: {missing}")))),
                (result, _) => result.map(Ok),
            }
        });
        self.named(outcome.and_then(|result| result))
    }

    /// Waits until `/health` reports a leader and no alarm, and the answer comes from this member's process.
    pub fn wait_healthy(&mut self) -> Result<()> {
        self.wait_for(|member| {
            member.check_owns_port()?;
            let response = member.endpoint()?.request("GET /health")?;
            let is_healthy = response.text().contains(r#""health":"true""#);
            is_healthy.then_some(()).ok_or(Error(format!("/health: {response:?}")))
        })
    }

    /// Checks that the client port, if it is a TCP port, belongs to this member and not to some other process.
    pub fn check_owns_port(&self) -> Result<()> {
        let url = self.client_url();
        if !url.starts_with("http") {
            return Ok(());
        }

        let port = url.rsplit(':').next().and_then(|port| port.parse().ok());
        match port {
            Some(port) if !usage::listens_on(self.pid()?, port) => {
                Err(Error(format!("the member's process does not listen on port {port}")))
            }
            _ => Ok(()),
        }
    }

    /// The advertised client URL, for HTTP requests.
    pub fn endpoint(&self) -> Result<Endpoint> {
        self.endpoint_at(self.client_url())
    }

    /// The advertised peer URL, for HTTP requests.
    pub fn peer_endpoint(&self) -> Result<Endpoint> {
        self.endpoint_at(self.peer_url())
    }

    fn endpoint_at(&self, url: &str) -> Result<Endpoint> {
        let directory = self.working_directory.as_deref().unwrap_or(Path::new("."));
        match (url.split_once("://"), &self.certificates) {
            (Some(("http", address)), _) => Ok(Endpoint::new(address)),
            (Some(("https", address)), Some(files)) => Endpoint::new(address).with_certificates(files),
            (Some(("unix", name)), _) => Ok(Endpoint::unix(directory, name)),
            _ => Err(Error(format!("{url}: neither http, nor unix, nor https with certificates"))),
        }
    }

    pub fn metrics(&self) -> Result<Metrics> {
        self.endpoint()?.metrics()
    }

    /// Waits until the log, of this start or an earlier one, contains `text`.
    pub fn wait_for_log(&mut self, text: &str) -> Result<()> {
        self.wait_for(|member| {
            member.has_logged(text).then_some(()).ok_or(format!("{text:?} is not in the log"))
        })
    }

    pub fn has_logged(&self, text: &str) -> bool {
        self.logged_from(0).contains(text)
    }

    /// Returns the log from byte `offset` on.
    pub fn logged_from(&self, offset: usize) -> String {
        let mut bytes = Vec::new();
        // A member that has never started has no log.
        _ = File::open(&self.log).and_then(|mut log| {
            log.seek(SeekFrom::Start(offset as u64))?;
            log.read_to_end(&mut bytes)
        });
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Returns the last lines of the log.
    pub fn tail(&self) -> String {
        let text = self.logged_from(0);
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
    }

    fn started(&self) -> Result<&Process> {
        self.process.as_ref().ok_or_else(|| Error(format!("member {} has not been started", self.name)))
    }

    /// Adds the member's name and the end of its log to an error.
    fn named<T>(&self, result: Result<T>) -> Result<T> {
        let log = self.log.display();
        result.map_err(|error| {
            Error(format!("member {}: {error}\n{log} ends with:\n{}", self.name, self.tail()))
        })
    }
}

/// Whether a member gets this variable of its owner. Variables of runtimes and profilers pass. Settings of etcd, the
/// socket of an init system and HTTP proxies do not: they are meant for something else than a test's members.
fn is_inherited(name: &OsStr) -> bool {
    let name = name.to_string_lossy().to_uppercase();
    let is_setting = name.starts_with("ETCD_") && name != "ETCD_UNSUPPORTED_ARCH";
    !(is_setting || name == "NOTIFY_SOCKET" || name.starts_with("WATCHDOG_") || name.ends_with("_PROXY"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a member whose program is a shell script.
    fn scripted(directory: &Path, script: &str) -> Member {
        let mut member = Member::on_loopback(Path::new("program"), "a", &directory.join("a"), 1);
        member.wrapper = [SHELL, "-c", script].map(OsString::from).into();
        member
    }

    #[test]
    fn a_variable_replaces_its_flag_and_more_flags_come_last() {
        let directory = tempfile::tempdir().unwrap();
        let mut member = scripted(directory.path(), r#"echo "$ETCD_DATA_DIR" "$@""#);
        member.environment.push(("ETCD_DATA_DIR".into(), "elsewhere".into()));
        member.client_urls.push("unix://b:1".into());
        member.flags.push("--name=b".into());
        member.start().unwrap();
        assert!(member.wait_for_exit().unwrap().success());
        let expected = "elsewhere --name a --listen-client-urls http://127.0.0.1:1,unix://b:1 \
            --advertise-client-urls http://127.0.0.1:1 --listen-peer-urls http://127.0.0.1:2 \
            --initial-advertise-peer-urls http://127.0.0.1:2 --initial-cluster a=http://127.0.0.1:2 \
            --election-timeout 10000 --name=b";
        assert_eq!(member.tail(), expected);
    }

    #[test]
    fn the_long_election_timeout_gives_way_to_a_variable_and_to_etcds_timing() {
        let directory = tempfile::tempdir().unwrap();
        for (timing, variable) in [(Timing::Patient, "ETCD_ELECTION_TIMEOUT"), (Timing::Etcd, "OTHER")] {
            let mut member = scripted(directory.path(), r#"echo "$@""#);
            member.timing = timing;
            member.environment.push((variable.into(), "500".into()));
            member.start().and_then(|()| member.wait_for_exit()).unwrap();
            assert!(member.has_logged("--name") && !member.has_logged("--election-timeout"));
        }
    }

    #[test]
    fn a_wait_for_a_member_that_has_ended_shows_its_log() {
        let directory = tempfile::tempdir().unwrap();
        let mut member = scripted(directory.path(), "echo no such flag >&2; exit 2");
        member.start().unwrap();
        let error = member.wait_healthy().unwrap_err().to_string();
        assert!(error.contains("exit status: 2") && error.ends_with("no such flag"), "{error}");
        member.wait_for_log("no such flag").unwrap();
    }
}
