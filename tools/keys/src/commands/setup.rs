//! The flags, the connection and the exit codes that the commands share.

use std::ops::ControlFlow;

use cobra::{
    exit::{self, Failure, bad_args},
    flag::{Flag, Flags},
    parse::Arg,
};
use serde::Serialize;
use session::Session;
use terminal::{Progress, Raw, line};

use crate::{cluster::Cluster, error::Error, value::Reveal};

pub const SHOW_SECRETS: Flag = Flag::bool("show-secrets", "print the values of Kubernetes' Secrets");
pub const SHOW_MANAGED: Flag =
    Flag::bool("show-managed-fields", "print the managedFields of Kubernetes' objects");
pub const AFTER: Flag = Flag::string("after", "", "begin after this key or folder").overridable();
pub const REV: Flag = Flag::int("rev", "read at this revision; by default, the current one");
pub const HIDDEN_NOTE: &str = "The values of Secrets are hidden; --show-secrets prints them.";

/// Adds the key to a result in JSON.
#[derive(Serialize)]
pub struct Keyed<T> {
    pub key: Raw,
    #[serde(flatten)]
    pub result: T,
}

pub async fn connect(session: &Session, flags: &Flags) -> Result<Cluster, Failure> {
    let mut config = session.config.clone();
    // These commands expect some refusals, and explain the others.
    if !flags.bool("debug") {
        config.logger = session::logging::SILENT;
    }
    let refused = |error: client::Error| Failure::new(exit::BAD_CONNECTION, line(error.to_string()));
    Cluster::connect(config, flags.duration("command-timeout").to_std()).await.map_err(refused)
}

pub fn reveal(flags: &Flags) -> Reveal {
    Reveal { secrets: flags.bool(SHOW_SECRETS.name), managed_fields: flags.bool(SHOW_MANAGED.name) }
}

pub fn not_negative(flags: &Flags, name: &str) -> Result<i64, Failure> {
    let value = flags.int(name);
    if value < 0 { Err(bad_args(format!("--{name} must not be negative"))) } else { Ok(value) }
}

/// Reads `--limit`, where 0 stands for none.
pub fn limit(flags: &Flags) -> Result<Option<usize>, Failure> {
    Ok(usize::try_from(not_negative(flags, "limit")?).ok().filter(|limit| *limit > 0))
}

/// Returns a callback that shows the progress until it is dropped, and that stops the work once `is_interrupted`.
pub fn progress(
    label: &'static str,
    is_interrupted: impl Fn() -> bool + Send,
) -> impl FnMut(u64, u64) -> ControlFlow<()> + Send {
    let mut progress = Progress::count(label, 0);
    move |done, total| {
        progress.set(done, total);
        if is_interrupted() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}

/// Finds the flag's bytes in the command line, because the parsed flag has lost those that are not UTF-8.
pub fn after(flags: &Flags, argv: &[Arg]) -> Option<Vec<u8>> {
    let text = Some(flags.string(AFTER.name)).filter(|text| !text.is_empty())?;
    let mut values = argv.windows(2).filter_map(|pair| match pair[1].strip_prefix(b"--after=") {
        None if pair[0] == b"--after" => Some(&pair[1][..]),
        value => value,
    });
    Some(values.rfind(|value| String::from_utf8_lossy(value) == text).unwrap_or(text.as_bytes()).to_vec())
}

/// Converts the error of a command that reads a whole prefix.
pub fn of_prefix(error: Error) -> Failure {
    if error.is_denied() {
        Failure::new(exit::ERROR, format!("{error}; give a prefix of which this user may read all keys"))
    } else {
        error.into()
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        if error.reported().is_some_and(|cause| cause.is(client::EtcdError::NotForLearner)) {
            return Failure::new(exit::ERROR, format!("{error}; give a voter in --endpoints"));
        }

        let code = match error {
            Error::EmptyKey => exit::BAD_ARGS,
            Error::Interrupted => exit::INTERRUPTED,
            _ => exit::ERROR,
        };
        Failure::new(code, error)
    }
}
