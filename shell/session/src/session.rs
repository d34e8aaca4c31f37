//! Builds the client configuration from global flags and `ETCDCTL_*` variables.
//!
//! Commands that need no server open no session, and so ignore these variables. Setting both a flag and its variable is
//! a fatal error.
//!
//! Go's etcdctl lacks `--secret-file`. This one has it, because the doctor's commands and the AWS hook call `etcdctl`.
//! Between it, its variable and the certificate files, the command line wins.

use cobra::complain;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use client::{CallOptions, Client, Config, Login, Tls};
use tls::{
    KeyPairFiles, Settings,
    secret::{self, Identity, Keyring, Port, Usage},
};

use crate::discovery;
use crate::{hints, logging, prompt};
use cobra::exit::{self, Failure};
use cobra::flag::Flags;
use cobra::format::Format;
use cobra::resolve::Invocation;
use zap::Level;

/// The environment variable that supplies the key for `watch`. No other command accepts it.
pub const WATCH_KEY: &str = "ETCDCTL_WATCH_KEY";
/// The environment variable that supplies the range end for `watch`. No other command accepts it.
pub const WATCH_END: &str = "ETCDCTL_WATCH_RANGE_END";
const SECRET_FILE: &str = "secret-file";
/// The flags that `--secret-file` stands in for.
const CERTIFICATE_FILES: [&str; 3] = ["cacert", "cert", "key"];

/// The client configuration and output settings of a command.
#[derive(Debug, Clone)]
pub struct Session {
    pub config: Config,
    pub format: Format,
    /// True if keys, values and IDs are printed in hexadecimal.
    pub hex: bool,
    /// `--endpoints` as given, without trimming.
    pub raw_endpoints: Vec<String>,
    command_timeout: Duration,
    secret_file: PathBuf,
}

impl Session {
    /// Reads and validates flags and environment variables, without connecting.
    ///
    /// # Errors
    /// A flag conflicts with its variable, or a value is invalid.
    pub fn open<A>(run: &mut Invocation<A>) -> Result<Session, Failure> {
        read_environment(run)?;
        let flags = &run.flags;
        // This precedes `--debug`, which prints the values of the flags.
        refuse_secrets(flags)?;

        logging::install(if flags.bool("debug") { Level::Debug } else { environment_level() });
        if flags.bool("debug") {
            print_flags(run);
        }
        refuse_empty(flags)?;

        let raw_endpoints: Vec<String> =
            flags.strings("endpoints").iter().map(|url| without_logins(url)).collect();
        let login = login(flags)?;
        let tls = load_tls(flags, "", flags.bool("insecure-skip-tls-verify"))?;
        let mut endpoints = discovery::endpoints(flags, tls.is_some())?;
        if endpoints.is_empty() {
            endpoints = raw_endpoints.iter().map(|endpoint| endpoint.trim().to_owned()).collect();
        }

        let config = Config {
            endpoints,
            dial_timeout: flags.duration("dial-timeout").to_std(),
            keepalive_time: flags.duration("keepalive-time").to_std(),
            keepalive_timeout: flags.duration("keepalive-timeout").to_std(),
            max_send_bytes: size(flags.int("max-request-bytes")),
            max_recv_bytes: size(flags.int("max-recv-bytes")),
            login,
            tls,
            ..Config::default()
        };
        hints::remember(&config);

        let format = Format::of(flags)?;
        let command_timeout = flags.duration("command-timeout").to_std();
        let secret_file = flags.string(SECRET_FILE).into();
        Ok(Session { config, format, hex: flags.bool("hex"), raw_endpoints, command_timeout, secret_file })
    }

    /// # Errors
    /// The configuration or the login was refused.
    pub async fn client(&self) -> Result<Client, Failure> {
        Client::connect(self.config.clone()).await.map_err(exit::with(exit::BAD_CONNECTION))
    }

    /// Returns the configuration for a second cluster, whose TLS files and login have flags that begin with `dest-`.
    ///
    /// # Errors
    /// A file cannot be used, or a password cannot be read.
    pub fn destination(&self, flags: &Flags, endpoints: Vec<String>) -> Result<Config, Failure> {
        let login = password_login(flags, "dest-", "Destination Password: ")?;
        Ok(Config { endpoints, login, tls: load_tls(flags, "dest-", false)?, ..self.config.clone() })
    }

    #[must_use]
    pub fn has_secret(&self) -> bool {
        !self.secret_file.is_empty()
    }

    /// Returns a session for requests to peer URLs. With `--secret-file` it uses the peer CA, which differs from the
    /// client CA. Otherwise it keeps the client's TLS settings, since no others are known.
    #[must_use]
    pub fn for_peer_port(&self) -> Session {
        let mut session = self.clone();
        if let Ok(keyring) = Keyring::open(&self.secret_file) {
            let identity = Some(Identity::new(keyring, Port::Peer, Usage::Client { user: None }));
            session.config.tls = Tls::new(Settings { identity, ..Settings::default() }).ok();
        }
        session
    }

    /// Returns the configuration with `endpoint` as its only endpoint.
    #[must_use]
    pub fn config_for(&self, endpoint: &str) -> Config {
        Config { endpoints: vec![endpoint.to_owned()], ..self.config.clone() }
    }

    /// # Errors
    /// As [`Session::client`].
    pub async fn client_for(&self, endpoint: &str) -> Result<Client, Failure> {
        Client::connect(self.config_for(endpoint)).await.map_err(exit::with(exit::BAD_CONNECTION))
    }

    /// For a tool that prints either text or JSON.
    ///
    /// # Errors
    /// Another format is requested, or `--hex`.
    pub fn wants_json(&self) -> Result<bool, Failure> {
        match self.format {
            _ if self.hex => Err(Failure::new(
                exit::BAD_ARGS,
                "this tool does not take --hex; -w json has the exact bytes",
            )),
            Format::Simple | Format::Table => Ok(false),
            Format::Json => Ok(true),
            format => Err(format.unsupported()),
        }
    }

    #[must_use]
    pub fn command_timeout(&self) -> Duration {
        self.command_timeout
    }

    /// Returns call options with a deadline `--command-timeout` from now.
    #[must_use]
    pub fn call(&self) -> CallOptions {
        CallOptions::with_timeout(self.command_timeout)
    }
}

/// Returns the name of a flag's environment variable.
pub fn variable(flag: &str) -> String {
    format!("ETCDCTL_{}", flag.to_uppercase().replace('-', "_"))
}

/// Returns the names of the exported variables, whose flags a printed command must leave out. A variable that the command
/// line has overridden does not count, since the printed command must override it too.
pub fn exported_variables(flags: &Flags) -> BTreeSet<String> {
    std::env::vars_os()
        .filter(|(name, value)| *name != *variable(SECRET_FILE) || value == flags.string(SECRET_FILE))
        .map(|(name, _)| name.to_string_lossy().into())
        .collect()
}

/// True if the flags of the command line make the variable of `flag` void.
fn is_overridden(flag: &str, given: &[&str]) -> bool {
    let has_secret = given.contains(&SECRET_FILE);
    match flag {
        SECRET_FILE => has_secret || CERTIFICATE_FILES.iter().any(|name| given.contains(name)),
        "password" => given.contains(&"password-file"),
        _ => has_secret && CERTIFICATE_FILES.contains(&flag),
    }
}

/// Sets inherited flags from the environment, ignoring values that do not parse.
fn read_environment<A>(run: &mut Invocation<A>) -> Result<(), Failure> {
    let given: Vec<&str> = run.flags.given().collect();
    let mut used = Vec::new();
    let mut shadowed = Vec::new();
    if run.path.command().name() == "watch" {
        used.extend([WATCH_KEY, WATCH_END].map(String::from));
    }
    for flag in run.path.inherited_flags() {
        let name = variable(flag.name);
        if is_overridden(flag.name, &given) {
            used.push(name);
        } else if run.flags.changed(flag.name) {
            shadowed.push(name);
        } else if let Some(value) = std::env::var(&name).ok().filter(|value| !value.is_empty()) {
            let _unparsable = run.flags.set(flag, &value);
            used.push(name);
        }
    }

    for (name, _) in std::env::vars_os() {
        let name = name.to_string_lossy();
        if used.iter().any(|used| *used == name) {
            continue;
        }

        if shadowed.iter().any(|shadowed| *shadowed == name) {
            let message = "conflicting environment variable is shadowed by corresponding command-line flag \
                           (either unset environment variable or disable flag))";
            logging::line(
                Level::Fatal,
                None,
                "etcdctl/session.rs",
                message,
                &[("environment-variable", &name)],
            );
            return Err(Failure::silent(run.path.command().usage_code));
        }

        if name.starts_with("ETCDCTL_") {
            // Go's etcdctl logs the value too, which may be a password.
            let pair = format!("{name}=<hidden>");
            let fields = [("environment-variable", pair.as_str())];
            logging::line(
                Level::Warn,
                None,
                "etcdctl/session.rs",
                "unrecognized environment variable",
                &fields,
            );
        }
    }
    Ok(())
}

/// For `--debug`, prints each inherited flag as the environment variable that would set it.
fn print_flags<A>(run: &Invocation<A>) {
    let mut names: Vec<&str> = run.path.inherited_flags().map(|flag| flag.name).collect();
    // Go's etcdctl lacks this flag.
    names.retain(|name| *name != SECRET_FILE || run.flags.changed(name));
    names.sort_unstable();
    for name in names {
        let text = run.flags.text(name);
        let shown = match (name, text.split_once(':')) {
            ("password" | "auth-jwt-token", _) if !text.is_empty() => "<hidden>".to_owned(),
            ("user", Some((user, _))) => format!("{user}:<hidden>"),
            ("endpoints", _) => without_logins(&text),
            _ => text,
        };
        complain!("{}={shown}", variable(name));
    }
}

/// Reads the client's log level from `ETCD_CLIENT_DEBUG`.
fn environment_level() -> Level {
    Level::parse(&std::env::var("ETCD_CLIENT_DEBUG").unwrap_or_default()).unwrap_or(Level::Info)
}

/// # Errors
/// A flag's value contains a cluster's secret or a key, which an error would repeat, or a member's URL contains a
/// password, which the member list would repeat. A password may be any text.
pub fn refuse_secrets(flags: &Flags) -> Result<(), Failure> {
    for name in flags.given().filter(|name| !name.ends_with("user") && !name.ends_with("password")) {
        let refused = |error| Failure::new(exit::BAD_ARGS, format!("--{name}: {error}"));
        let text = flags.text(name);
        secret::refuse_as_argument(&text).map_err(refused)?;
        if name.ends_with("-urls") && notation::has_url_password(&text) {
            return Err(refused(
                "a URL contains a password, which has no effect; remove USER:PASSWORD@ from it".into(),
            ));
        }
    }
    Ok(())
}

/// Refuses TLS file flags that are explicitly set to an empty string.
fn refuse_empty(flags: &Flags) -> Result<(), Failure> {
    for name in ["cert", "key", "cacert", SECRET_FILE] {
        if flags.changed(name) && flags.string(name).is_empty() {
            return Err(Failure::new(exit::BAD_ARGS, format!("empty string is passed to --{name} option")));
        }
    }
    Ok(())
}

/// Loads the TLS configuration from the flags whose names begin with `prefix`. Returns `None` if no flag enables TLS.
fn load_tls(flags: &Flags, prefix: &str, trust_anybody: bool) -> Result<Option<Tls>, Failure> {
    let file = |name: &str| {
        let path = flags.string(&format!("{prefix}{name}"));
        (!path.is_empty()).then(|| PathBuf::from(path))
    };
    let certificate = file("cert");
    let key = file("key");
    let authorities = file("cacert");

    let has_pair = certificate.is_some() || key.is_some();
    let identity = identity(flags, prefix)?;
    if has_pair && identity.is_some() {
        return Err(Failure::new(
            exit::BAD_ARGS,
            format!("give either --{prefix}secret-file, or --{prefix}cert and --{prefix}key"),
        ));
    }

    // Only the discovered endpoints are verified against the discovery domain. A second cluster, whose flags have
    // the prefix `dest-`, is not.
    let server_name = if prefix.is_empty() { discovery::server_name(flags) } else { None };
    let given = has_pair || authorities.is_some() || identity.is_some() || server_name.is_some();
    if !given && text(flags, prefix, "insecure-transport") != "false" && !trust_anybody {
        return Ok(None);
    }

    let pair = has_pair
        .then(|| KeyPairFiles { certificate: certificate.unwrap_or_default(), key: key.unwrap_or_default() });
    let settings = Settings {
        identity,
        certificate: pair,
        ca_file: authorities,
        insecure_skip_verify: trust_anybody,
        server_name,
        ..Settings::default()
    };
    Tls::new(settings).map(Some).map_err(exit::with(exit::BAD_ARGS))
}

/// The certificate names `root`, unless the caller logs in.
fn identity(flags: &Flags, prefix: &str) -> Result<Option<Arc<Identity>>, Failure> {
    let path = text(flags, prefix, SECRET_FILE);
    if path.is_empty() {
        return Ok(None);
    }

    let keyring = Keyring::open(path.as_ref()).map_err(exit::with(exit::BAD_ARGS))?;
    let logs_in = ["user", "auth-jwt-token"].iter().any(|name| !text(flags, prefix, name).is_empty());
    let user = (!logs_in).then(|| state::auth::ROOT.to_owned());
    Ok(Some(Identity::new(keyring, Port::Client, Usage::Client { user })))
}

/// The value of a flag whose name begins with `prefix`. It is empty if the command has no such flag.
fn text(flags: &Flags, prefix: &str, name: &str) -> String {
    flags.lookup(&format!("{prefix}{name}")).map(|flag| flags.text(flag.name)).unwrap_or_default()
}

fn login(flags: &Flags) -> Result<Login, Failure> {
    match flags.string("auth-jwt-token") {
        "" => password_login(flags, "", "Password: "),
        token => Ok(Login::Token(token.to_owned())),
    }
}

fn password_login(flags: &Flags, prefix: &str, question: &str) -> Result<Login, Failure> {
    let user = flags.string(&format!("{prefix}user"));
    let password = flags.string(&format!("{prefix}password"));
    if user.is_empty() {
        return Ok(Login::Anonymous);
    }

    // Beside `--password`, a colon belongs to the name, as in Go's etcdctl.
    let (user, password) = match (password, user.split_once(':')) {
        ("", Some((user, password))) => (user, password.to_owned()),
        ("", None) => (user, prompt::password(question).map_err(exit::with(exit::ERROR))?),
        (password, _) => (user, password.to_owned()),
    };
    Ok(Login::Password { user: user.to_owned(), password })
}

/// Removes `user:password@` from a list of endpoints. It has no effect there, and errors repeat an endpoint.
pub fn without_logins(endpoints: &str) -> String {
    let urls = endpoints.split(',').map(|url| match url.rsplit_once('@') {
        Some((login, address)) if !url.trim_start_matches([' ', '[']).starts_with("unix") => {
            let scheme = login.find("://").map_or("", |at| &login[..at + 3]);
            format!("{scheme}{address}")
        }
        _ => url.to_owned(),
    });
    urls.collect::<Vec<_>>().join(",")
}

/// Converts a size flag. A negative value becomes 0, which selects the default.
fn size(bytes: i64) -> usize {
    usize::try_from(bytes).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::variable;

    #[test]
    fn variables() {
        assert_eq!(variable("insecure-skip-tls-verify"), "ETCDCTL_INSECURE_SKIP_TLS_VERIFY");
    }
}
