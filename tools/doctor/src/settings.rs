//! Checks whether Quorate can start with a Go member's settings, by Quorate's own parser and TLS code.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use config::{
    Config, Inspection,
    flags::{Flags, ParseError, parse},
};
use tls::{Acceptor, Connector, ExpiryMonitor, Settings};

use crate::{
    checks::security::expiry,
    report::{Finding, Migration, Report, Severity, Stage, Step},
    survey::Member,
};

/// A member's settings, and the way to its files.
#[derive(Clone, Debug, Default)]
pub struct Process {
    /// Without the program's name.
    pub arguments: Vec<String>,
    pub variables: Vec<(String, String)>,
    /// The process's folder in `/proc`, through which its paths are resolved. `None` takes them as they are.
    pub folder: Option<PathBuf>,
}

#[derive(Debug, thiserror::Error)]
pub enum ProcessError {
    #[error("no process has the ID {0}")]
    Missing(u64),
    #[error("cannot read {}: {}; run this as root or as the member's user", .0.display(), notation::os_error(.1))]
    Unreadable(PathBuf, io::Error),
    #[error("process {0} is {1}, which does not look like etcd; give its flags after -- if it is")]
    Other(u64, String),
}

impl Process {
    /// Reads a running member on this host. It may be in a container.
    ///
    /// # Errors
    /// The process does not exist, belongs to another user, or runs another program.
    pub fn read(pid: u64) -> Result<Process, ProcessError> {
        let folder = PathBuf::from(format!("/proc/{pid}"));
        let words = |file: &str| match fs::read(folder.join(file)) {
            Ok(bytes) => Ok(String::from_utf8_lossy(&bytes)
                .split_terminator('\0')
                .map(str::to_owned)
                .collect::<Vec<_>>()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err(ProcessError::Missing(pid)),
            Err(error) => Err(ProcessError::Unreadable(folder.join(file), error)),
        };

        let mut arguments = words("cmdline")?.into_iter();
        let program = arguments.next().unwrap_or_default();
        if !program.rsplit('/').next().is_some_and(|name| name.contains("etcd") || name.contains("quorate")) {
            return Err(ProcessError::Other(pid, terminal::name(program)));
        }

        let variables = words("environ")?
            .iter()
            .filter_map(|it| it.split_once('='))
            .map(|(a, b)| (a.into(), b.into()))
            .collect();
        Ok(Process { arguments: arguments.collect(), variables, folder: Some(folder) })
    }

    fn locate(&self, path: &Path) -> PathBuf {
        match (&self.folder, path.strip_prefix("/")) {
            (Some(folder), Ok(rest)) => folder.join("root").join(rest),
            (Some(folder), Err(_)) if !path.is_empty() => folder.join("cwd").join(path),
            _ => path.to_owned(),
        }
    }

    fn flags(&self) -> Result<Flags, String> {
        let parsed = parse(&self.arguments).map_err(|error| match error {
            ParseError::Help => "--help starts no member".to_owned(),
            ParseError::Invalid(text) => text,
        })?;
        if let Some(word) = parsed.positional.first() {
            return Err(format!("{} is not a flag", notation::quote(word)));
        }
        Ok(parsed.flags)
    }

    fn inspect(&self) -> Result<Inspection, String> {
        config::flags::hidden::refuse_secrets(&self.arguments, &self.variables)?;
        let locate = |path: &str| self.locate(path.as_ref()).to_string_lossy().into_owned();
        config::inspect(self.flags()?, &self.variables, locate).map_err(|error| error.to_string())
    }

    fn with_own_paths(&self, settings: &Settings) -> Settings {
        let mut settings = settings.clone();
        let pairs = settings.certificate.iter_mut().chain(&mut settings.client_certificate);
        let paths = pairs.flat_map(|pair| [&mut pair.certificate, &mut pair.key]);
        for path in paths.chain(&mut settings.ca_file).chain(&mut settings.crl_file) {
            *path = self.locate(path);
        }
        settings
    }
}

fn refusal(whose: &str, error: &str) -> Finding {
    let advice = "Change that setting, and restart the member with it, before you migrate or upgrade (docs/migrate.md#flags).";
    Finding::new("migrate-setting", Severity::Critical, format!("Quorate refuses {whose} settings: {error}"))
        .fix([Step::note(advice)])
}

pub(crate) fn unsupported_tls(place: &str, error: &str) -> Finding {
    let advice = "Replace the certificate or the TLS setting before you migrate (docs/tls.md#which-certificates-are-accepted).";
    Finding::new(
        "migrate-certificate",
        Severity::Critical,
        format!("Quorate cannot use the TLS of {place}: {error}"),
    )
    .fix([Step::note(advice)])
}

/// Quorate ignores `--enable-v2`, so it matters only while a member runs Go etcd.
fn check_v2_api(inspection: &Inspection, whose: &str) -> Option<Finding> {
    let advice = "Before you migrate any member, remove the v2 data, and restart every Go member without --enable-v2 \
                  (docs/migrate.md#v2-data).";
    let message = format!(
        "{whose} settings enable the v2 API; one write through it to a Go member stops every Quorate member"
    );
    inspection
        .serves_v2
        .then(|| Finding::new("migrate-setting", Severity::Warning, message).fix([Step::note(advice)]))
}

fn former_notes(inspection: &Inspection) -> Vec<Step> {
    let note = |text| {
        Step::note(format!(
            "Keep this setting for as long as you may want to roll back, although Quorate will log the \
             following: {text}"
        ))
    };
    // The v2 API must go first. The notes come with the next check.
    inspection.former.iter().filter(|_| !inspection.serves_v2).map(note).collect()
}

/// Checks a Go member's command line from outside. Returns notes on its old flags.
pub(crate) fn check_command_line(member: &Member, report: &mut Report) -> Vec<Step> {
    const ON_HOST: &str = "on the host, run `quorate doctor --migrate --pid PID`";
    report.skip(
        "settings",
        Some(member),
        format!("variables, a configuration file and key files cannot be seen from here; {ON_HOST}"),
    );

    let Some(arguments) = member.arguments() else { return Vec::new() };
    let process = Process { arguments: arguments.0.clone(), ..Process::default() };
    let whose = format!("{}'s", member.label());
    let protections = process.flags().map_or(Ok(()), |flags| config::check_protections(&flags));
    match &protections {
        Ok(()) => {}
        Err(error) if error.lacks_setting => {
            let message = format!(
                "Quorate refuses {whose} settings, unless its variables or its configuration file complete them: {error}"
            );
            let advice =
                Step::note(format!("To see all settings before you migrate this member, {ON_HOST}."));
            report.add(
                Finding::new("migrate-setting", Severity::Warning, message).about([member]).fix([advice]),
            );
        }
        Err(error) => report.add(refusal(&whose, &error.to_string()).about([member])),
    }

    if arguments.names_file() {
        return Vec::new();
    }
    match process.inspect() {
        Err(error) => report.add(refusal(&whose, &error).about([member])),
        Ok(inspection) => {
            if let Some(finding) = check_v2_api(&inspection, &whose) {
                report.add(finding.about([member]));
            }
            // The member runs, so variables may well complete these flags.
            match (&inspection.config, protections) {
                (Err(error), Ok(())) => {
                    report.skip("settings", Some(member), format!("the flags alone are not valid: {error}"));
                }
                (Err(_), Err(_)) => {}
                (Ok(config), _) => {
                    if let Err(error) = config.compaction.auto() {
                        report.add(refusal(&whose, &error.to_string()).about([member]));
                    }
                }
            }
            return former_notes(&inspection);
        }
    }
    Vec::new()
}

/// Checks a member's flags, variables, configuration file, certificates and keys. It opens no connection.
#[must_use]
pub fn check_host(process: &Process, now: i64) -> Report {
    let mut report = Report::default();
    let mut next = Vec::new();
    match process.inspect().and_then(|inspection| {
        next = former_notes(&inspection);
        if let Some(finding) = check_v2_api(&inspection, "these") {
            report.add(finding);
        }
        let config = inspection.config.map_err(|error| error.to_string())?;
        config.compaction.auto().map_err(|error| error.to_string())?;
        Ok(config)
    }) {
        Ok(config) => {
            check_files(process, &config, now, &mut report);
            check_root_password(&config, &mut report);
        }
        Err(error) => report.add(refusal("these", &error)),
    }

    report.skip("v2-data", None, "if a client ever wrote through the v2 API, see docs/migrate.md#v2-data");

    let (stage, summary) = match report.worst() {
        Some(Severity::Critical) => (Stage::Blocked, "fix the critical findings first"),
        _ => (
            Stage::Ready,
            "Quorate accepts these settings; `quorate doctor --migrate` names the member that is next",
        ),
    };
    report.migration = Some(Migration { stage, member: None, summary: summary.into(), next });
    report
}

/// The settings do not show whether authentication was ever enabled, so the operator must look.
fn check_root_password(config: &Config, report: &mut Report) {
    let Some(source) = config.auth.root_password.as_ref().filter(|it| it.refuses_open_cluster()) else {
        return;
    };
    let message =
        format!("Quorate does not start with {source:?} if the cluster has never enabled authentication");
    let advice = "Run `etcdctl auth status`. If it says false, enable authentication, or keep the cluster open with \
                  ALLOW_NONE_AUTHENTICATION=yes (docs/users.md#give-the-password-in-a-variable).";
    report.add(Finding::new("migrate-setting", Severity::Warning, message).fix([Step::note(advice)]));
}

fn check_files(process: &Process, config: &Config, now: i64, report: &mut Report) {
    let [clients, peers] =
        [&config.security.clients, &config.security.members].map(|it| process.with_own_paths(&it.settings));
    let peer_host = config
        .advertise
        .peer_urls
        .iter()
        .find(|url| url.scheme().is_tls() && !url.scheme().is_unix())
        .map(|url| url.host());
    for (place, settings, host) in [("the client port", &clients, None), ("the peer port", &peers, peer_host)]
    {
        if let Err(error) = check_side(settings, host) {
            report.add(unsupported_tls(place, &error));
        }
    }

    let mut monitor = ExpiryMonitor::new([&clients, &peers]);
    monitor.check(now);
    for (path, left) in monitor.time_left(now) {
        if let Some(finding) = expiry(&format!("the certificate {}", path.display()), left) {
            report.add(finding.fix([Step::note("Renew it (docs/tls.md#renewal).")]));
        }
    }
}

/// Loads the files of one port. With a `host`, the member also connects to itself, as each of its peers will.
fn check_side(settings: &Settings, host: Option<&str>) -> Result<(), String> {
    let weak = tls::check_cipher_suites(&settings.cipher_suites)?;
    if !weak.is_empty() && weak.len() == settings.cipher_suites.len() {
        return Err(format!(
            "every one of the cipher suites is broken or lacks forward secrecy: {}",
            weak.join(",")
        ));
    }

    if settings.certificate.is_none() {
        return Ok(());
    }
    let acceptor = Acceptor::new(settings.clone())?;
    if let Some(list) = &settings.crl_file
        && !acceptor.refresh(std::time::Instant::now())
    {
        return Err(format!("the revocation list {} is missing or corrupted", list.display()));
    }

    let Some(host) = host else { return Ok(()) };
    let connector = Connector::new(settings.clone(), &[])?;
    shake_hands(&acceptor, &connector, host).map_err(|error| match error.downcast_ref() {
        Some(error) => tls::error_text(error),
        None => error.to_string(),
    })
}

/// Runs a handshake in memory.
fn shake_hands(
    acceptor: &Acceptor,
    connector: &Connector,
    host: &str,
) -> Result<(), Box<dyn std::error::Error>> {
    let mut sender = rustls::Connection::from(rustls::ClientConnection::new(
        connector.config(),
        connector.name_of(host)?,
    )?);

    let mut greeting = rustls::server::Acceptor::default();
    let mut bytes = Vec::new();
    sender.write_tls(&mut bytes)?;
    greeting.read_tls(&mut &bytes[..])?;
    let accepted = greeting.accept().map_err(|(error, _)| error)?.ok_or("the greeting is incomplete")?;
    let config = acceptor.config(&accepted.client_hello());
    let mut receiver =
        rustls::Connection::from(accepted.into_connection(config).map_err(|(error, _)| error)?);

    while sender.wants_write() || receiver.wants_write() {
        std::mem::swap(&mut sender, &mut receiver);
        bytes.clear();
        sender.write_tls(&mut bytes)?;
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            receiver.read_tls(&mut rest)?;
            receiver.process_new_packets()?;
        }
    }
    Ok(())
}
