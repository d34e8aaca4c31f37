//! Reads etcd's flags either from a configuration file alone, or from the command line and then the environment. Quorate's
//! own flags count in all three places. Applies etcd's adjustments before validation.

use super::{
    Config, Invalid, RootPassword, Unprotected,
    flags::{Flags, environment, file, former, table},
    ignored::Sources,
    protection, validate,
};
use notation::{GoDuration, os_error};
use std::{
    fs::File,
    io::{self, Read},
};

/// Shorter timeouts for connections between members are raised to this.
const RAFT_TIMEOUT_MIN: GoDuration = GoDuration::from_secs(5);
const RAFT_TIMEOUTS: [&str; 2] = ["raft-read-timeout", "raft-write-timeout"];

/// Deprecated flags and etcd's warning for each.
const DEPRECATED: [(&str, &str); 2] = [
    ("max-snapshots", "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8."),
    (
        "v2-deprecation",
        "--v2-deprecation is deprecated and scheduled for removal in v3.8. The default value is enforced, ignoring \
         user input.",
    ),
];

/// Builds the configuration from the configuration file, if one is named. Otherwise builds it from the command-line
/// flags (`given`) and the environment. A `Shadowed` error is already logged; the caller must report an [`Invalid`]
/// one.
pub fn configure(
    given: Flags,
    variables: &environment::Variables,
) -> Result<Result<Config, Invalid>, environment::Shadowed> {
    match file_path(&given, variables) {
        Some(path) => Ok(from_file(&path, &given, variables)),
        None => from_command_line(given, variables),
    }
}

/// Validates the final flags, and then checks that they enforce each protection that the `sources` ask for.
fn complete(flags: Flags, logging: logging::Settings, sources: Sources<'_>) -> Result<Config, Invalid> {
    let mut config = Config::new(flags, logging)?;
    protection::check(&config.flags, sources)?;

    if config.auth.root_password.is_none() {
        config.auth.root_password = RootPassword::from_variables(sources.variables);
    }
    Ok(config)
}

/// Checks the protections of another process, when only its command line can be seen. The flags need not be complete.
/// A configuration file counts as empty.
pub fn check_protections(given: &Flags) -> Result<(), Unprotected> {
    match file_path(given, &[]) {
        Some(_) => protection::check(&Flags::default(), Sources { beside_file: Some(given), variables: &[] }),
        None => protection::check(given, Sources { beside_file: None, variables: &[] }),
    }
}

/// Another process's settings, which can be read and ask for no removed feature.
#[derive(Debug)]
pub struct Inspection {
    /// One warning for each setting of etcd 3.4 to 3.6 that has a successor, or no effect.
    pub former: Vec<String>,
    /// True with `--enable-v2`, which Quorate ignores, and Go etcd up to 3.5 does not.
    pub serves_v2: bool,
    pub config: Result<Config, Invalid>,
}

/// Reads another process's settings as [`configure`] does, but opens no log output. `locate` turns that process's path
/// of a configuration file into one of this process.
pub fn inspect(
    given: Flags,
    variables: &environment::Variables,
    locate: impl Fn(&str) -> String,
) -> Result<Inspection, Invalid> {
    let path = file_path(&given, variables);
    let sources = Sources { beside_file: path.is_some().then_some(&given), variables };
    let mut flags = given.clone();
    if let Some(path) = path {
        flags = file::parse(&read(&locate(&path)).map_err(Invalid::Flag)?)?;
        add_own_flags(&mut flags, given.clone(), variables)?;
    } else {
        environment::apply(&mut flags, variables).map_err(shadowed)?.map_err(Invalid::Flag)?;
        clear_conflicting_defaults(&mut flags);
    }

    raise_raft_timeouts(&mut flags);
    let serves_v2 = flags.bool("enable-v2");
    let former = former::translate(&mut flags).map_err(Invalid::Flag)?;
    let config = validate::logging_settings(&flags).and_then(|logging| complete(flags, logging, sources));
    Ok(Inspection { former, serves_v2, config })
}

pub(super) fn file_path(given: &Flags, variables: &environment::Variables) -> Option<String> {
    let variable = table::find("config-file").variable();
    let from_variable = || variables.iter().find(|(key, _)| *key == variable).map(|(_, path)| path.clone());
    let path =
        Some(given.text("config-file").to_string()).filter(|path| !path.is_empty()).or_else(from_variable);
    path.filter(|path| !path.is_empty())
}

fn shadowed(_: environment::Shadowed) -> Invalid {
    Invalid::Flag("a setting is given both as a flag and as a variable".into())
}

/// Adds Quorate's own flags and variables to the settings of a file. Returns a warning for each that the file overrides.
fn add_own_flags(
    file: &mut Flags,
    mut given: Flags,
    variables: &environment::Variables,
) -> Result<Vec<String>, Invalid> {
    let rows = || table::flags().filter(|row| row.is_own());
    let own: Vec<_> =
        variables.iter().filter(|(key, _)| rows().any(|row| row.variable() == *key)).cloned().collect();
    environment::apply(&mut given, &own).map_err(shadowed)?.map_err(Invalid::Flag)?;

    let mut warnings = Vec::new();
    for name in rows().map(|row| row.name).filter(|name| given.is_given(name)) {
        if !file.is_given(name) {
            file.take_from(&given, name);
        } else if file.value(name) != given.value(name) {
            warnings.push(format!("{name} in the configuration file overrides its flag or variable"));
        }
    }
    Ok(warnings)
}

/// Builds the configuration from a file. etcd's command-line flags (`given`) are ignored, except for the two raft
/// timeouts, which have no key in the file.
fn from_file(path: &str, given: &Flags, variables: &environment::Variables) -> Result<Config, Invalid> {
    let mut flags = file::parse(&read(path).map_err(Invalid::Flag)?)?;
    let mut warnings = add_own_flags(&mut flags, given.clone(), variables)?;
    for name in RAFT_TIMEOUTS {
        flags.take_from(given, name);
    }
    raise_raft_timeouts(&mut flags);
    warnings.extend(former::translate(&mut flags).map_err(Invalid::Flag)?);

    let sources = Sources { beside_file: Some(given), variables };
    let config = validate::set_up_log(&flags).and_then(|logging| complete(flags, logging, sources));
    match &config {
        Ok(config) => {
            log::info!(
                path;
                "loaded server configuration, other configuration command line flags and environment variables will \
                 be ignored if provided"
            );
            warn_deprecated(&config.flags, &warnings);
        }
        // The invalid file's logging settings may be installed already. Restore the defaults.
        Err(_) => logging::install(&logging::Settings::default()).unwrap_or_default(),
    }
    config
}

/// Reads the whole file. Errors use Go's wording.
pub(super) fn read(path: &str) -> Result<String, String> {
    let failed = |call: &str, error: &io::Error| format!("{call} {path}: {}", os_error(error));
    let file = File::open(path).map_err(|error| failed("open", &error))?;
    let mut bytes = Vec::new();
    // One byte beyond the limit reveals a file that is too long.
    let read = file.take(file::BYTES_MAX as u64 + 1).read_to_end(&mut bytes);
    read.map_err(|error| failed("read", &error))?;

    if bytes.len() > file::BYTES_MAX {
        return Err(format!("read {path}: more than {} bytes", file::BYTES_MAX));
    }
    notation::text::decode(&bytes).map_err(|error| format!("read {path}: {error}"))
}

/// Environment variables set the flags that the command line omits.
fn from_command_line(
    mut flags: Flags,
    variables: &environment::Variables,
) -> Result<Result<Config, Invalid>, environment::Shadowed> {
    if let Err(error) = environment::apply(&mut flags, variables)? {
        return Ok(Err(Invalid::Flag(error)));
    }

    raise_raft_timeouts(&mut flags);
    clear_conflicting_defaults(&mut flags);
    let warnings = match former::translate(&mut flags) {
        Ok(warnings) => warnings,
        Err(error) => return Ok(Err(Invalid::Flag(error))),
    };

    let logging = match validate::set_up_log(&flags) {
        Ok(logging) => logging,
        Err(error) => return Ok(Err(error)),
    };

    let deprecated = flags.clone();
    let outcome = complete(flags, logging, Sources { beside_file: None, variables });
    warn_deprecated(&deprecated, &warnings);
    // The refusal is logged as a warning, which `--log-level=error` would hide.
    if let Err(Invalid::Unprotected(_)) = outcome {
        logging::install(&logging::Settings::default()).unwrap_or_default();
    }
    Ok(outcome)
}

/// Clears the defaults that would conflict with the given flags.
fn clear_conflicting_defaults(flags: &mut Flags) {
    if flags.is_given("listen-client-urls") && !flags.is_given("advertise-client-urls") {
        flags.clear("advertise-client-urls");
    }

    let discovery = !flags.text("discovery").is_empty()
        || !flags.text("discovery-srv").is_empty()
        || !flags.text("discovery-srv-name").is_empty()
        || !flags.texts("discovery-endpoints").is_empty();
    if discovery && !flags.is_given("initial-cluster") {
        flags.clear("initial-cluster");
    }
}

fn raise_raft_timeouts(flags: &mut Flags) {
    for name in RAFT_TIMEOUTS {
        if flags.duration(name) < RAFT_TIMEOUT_MIN {
            flags.reset(name);
            log::info!("{name} increased to minimum value: {RAFT_TIMEOUT_MIN}");
        }
    }
}

/// Logs the `warnings`, then those about flags that etcd 3.7 deprecates.
fn warn_deprecated(flags: &Flags, warnings: &[String]) {
    for text in warnings {
        log::warn!("{text}");
    }
    for (_, text) in DEPRECATED.iter().filter(|(flag, _)| flags.is_given(flag)) {
        log::warn!("{text}");
    }
}
