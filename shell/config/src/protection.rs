//! The check that each protection that was asked for is enforced: the demand for certificates, allowed names, revocation
//! lists, the secret and the root password. It reads the final settings, and no file, so the doctor can run it too.
//!
//! Three things stay unprotected on purpose:
//! - An `http` URL on loopback and a Unix socket, which only this host can reach.
//! - An `http` URL beside an `https` URL in the same list, through which clients move to TLS.
//! - A port with a secret and automatic TLS, through which a cluster converts. The secret alone also allows `http` for clients.

use crate::{
    flags::{
        Flags,
        environment::{ROOT_PASSWORD, ROOT_PASSWORD_FILE},
        table::{self, Group},
    },
    ignored::{Ignored, Kind, Sources},
    invalid::Unprotected,
    port::{CLIENT, Certificate, PEER, Port, Verification},
    secret::{self, FILE, PASSWORD_FILE, PlainPeer},
};
use notation::{Scheme, Url};
use std::{collections::BTreeSet, path::Path};

/// Also logs a warning for each unknown setting that does not stop the start.
pub(super) fn check(flags: &Flags, sources: Sources<'_>) -> Result<(), Unprotected> {
    let settings = Settings { flags, sources };
    settings.check_empty_paths()?;
    Ignored::find(flags, sources).iter().try_for_each(|ignored| settings.check_ignored(ignored))?;

    settings.check_secret()?;
    settings.check_port(&CLIENT, &[CLIENT.listen, "listen-client-http-urls"], &["listen-metrics-urls"])?;
    settings.check_port(&PEER, &[PEER.listen], &[])
}

struct Settings<'a> {
    flags: &'a Flags,
    sources: Sources<'a>,
}

impl Settings<'_> {
    /// An empty path usually comes from a shell variable that is not set.
    fn check_empty_paths(&self) -> Result<(), Unprotected> {
        for flag in [FILE, PASSWORD_FILE].into_iter().filter(|flag| !self.flags.is_on(flag)) {
            let variable = table::variable_of(flag);
            let setting = match self.variable(&variable) {
                _ if self.flags.is_given(flag) => self.name(flag),
                Some(_) => variable,
                None => continue,
            };
            return refuse(&setting, format!("{setting} is empty"), "give a path".into());
        }
        Ok(())
    }

    fn check_ignored(&self, ignored: &Ignored) -> Result<(), Unprotected> {
        let remedy = match ignored.kind {
            Kind::ReplacedKey => Some("give each key and each section only once".to_owned()),
            _ => ignored.meant.map(|flag| self.way_to_set(flag)),
        };
        match (ignored.meant, remedy) {
            (Some(flag), Some(remedy)) if self.is_lost(ignored, flag) => {
                let setting = ignored.name.clone();
                return Err(Unprotected { setting, cause: ignored.to_string(), remedy, lacks_setting: true });
            }
            _ if ignored.kind == Kind::BesideFile => {}
            (_, Some(remedy)) => log::warn!("{ignored}; {remedy}"),
            (_, None) => log::warn!("{ignored}; `etcd --help` lists the settings"),
        }
        Ok(())
    }

    /// True if `ignored` asks for the protection of `flag`, and the settings in force do not give it.
    fn is_lost(&self, ignored: &Ignored, flag: &str) -> bool {
        if ignored.values.is_empty() || ignored.kind == Kind::ForeignVariable {
            return false;
        }

        let is_on = |flag| self.flags.is_on(flag);
        let has = |variable| self.variable(variable).is_some_and(|value| !value.is_empty());
        let Some(port) = [&CLIENT, &PEER].into_iter().find(|port| port.demands().contains(&flag)) else {
            return match flag {
                FILE => !is_on(FILE),
                PASSWORD_FILE => !(is_on(PASSWORD_FILE) || has(ROOT_PASSWORD) || has(ROOT_PASSWORD_FILE)),
                _ => false,
            };
        };

        if flag == port.cert_auth {
            // With a secret alone, a client may log in with a password instead.
            let is_by_secret =
                port.verification(self.flags) == Verification::Secret { accepts_passwords: false };
            let is_by_ca = is_on(port.ca_file) && !self.flags.is_given(flag);
            return !(is_on(flag) || is_by_ca || is_by_secret);
        }
        // A script may keep its own copy of a path in an unknown variable, and a later key may correct an earlier one.
        if matches!(ignored.kind, Kind::UnknownVariable | Kind::ReplacedKey) {
            return !is_on(flag);
        }

        let in_force = self.flags.items(flag);
        let asked: BTreeSet<&Path> = ignored.values.iter().map(Path::new).collect();
        in_force.is_empty()
            || !in_force.iter().flat_map(|it| notation::items(it)).all(|it| asked.contains(Path::new(it)))
    }

    /// Refuses the settings that contradict the secret.
    fn check_secret(&self) -> Result<(), Unprotected> {
        let secret = self.name(FILE);
        for port in [&CLIENT, &PEER] {
            if port.certificate(self.flags) == Certificate::Secret && self.flags.is_on(port.ca_file) {
                let ca = self.name(port.ca_file);
                let remedy = format!("add {} and {}", self.name(port.cert_file), self.name(port.key_file));
                return refuse(&ca, format!("{secret} brings its own CA, so {ca} has no effect"), remedy);
            }
        }

        if CLIENT.verification(self.flags) == (Verification::Secret { accepts_passwords: true })
            && let Some(names) = self.names_of(&[CLIENT.allowed_cn, CLIENT.allowed_hostname])
        {
            let cause =
                format!("with {secret}, a client with a password needs no certificate, and bypasses {names}");
            return refuse(&names, cause, format!("add {}", self.name(CLIENT.cert_auth)));
        }

        if PEER.certificate(self.flags) != Certificate::Secret {
            return Ok(());
        }
        if let Some(names) = self.names_of(&[PEER.allowed_cn]) {
            let cause = format!("the members' certificates from {secret} have no common name for {names}");
            return refuse(&names, cause, format!("use {}", self.name(PEER.allowed_hostname)));
        }

        let urls = self.flags.urls(PEER.listen).iter().chain(self.flags.urls(PEER.advertise)).cloned();
        let Some(PlainPeer(url)) =
            PlainPeer::find(urls.chain(secret::peers_url(self.flags)).map(|url| url.to_string()))
        else {
            return Ok(());
        };
        let remedy = "use https:// for every member (docs/secret.md#convert-a-running-cluster converts a running cluster)";
        refuse(&secret, format!("{secret} cannot protect the peer URL {url}"), remedy.into())
    }

    /// `lists` are the flags with the URLs that serve the data. `further` have URLs that only share the TLS settings.
    fn check_port(&self, port: &Port, lists: &[&str], further: &[&str]) -> Result<(), Unprotected> {
        let demands = self.names_of(&port.demands());
        // Generated settings, such as Karmada's, name a CA file and say that no certificate is required.
        let is_declined = self.flags.is_given(port.cert_auth) && demands == self.names_of(&[port.ca_file]);

        for list in lists {
            let urls = self.flags.urls(list);
            if let Some(demands) = &demands
                && !is_declined
                && let Some(url) = urls.iter().find(|url| is_exposed(url))
                && !urls.iter().any(|url| url.scheme() == Scheme::Https)
            {
                let cause = format!("{url} has no TLS, so {demands} cannot apply");
                return refuse(demands, cause, format!("give {} an https URL", self.name(list)));
            }
        }

        let mut urls = lists.iter().chain(further).flat_map(|list| self.flags.urls(list));
        if urls.any(|url| url.scheme().is_tls()) { self.check_verification(port, demands) } else { Ok(()) }
    }

    /// Requires that a port with TLS verifies certificates against a CA that the operator has chosen.
    fn check_verification(&self, port: &Port, demands: Option<String>) -> Result<(), Unprotected> {
        let ca = self.name(port.ca_file);
        let auto_tls = self.name(port.auto_tls);
        let cert_file = self.name(port.cert_file);
        let lacks_ca = |setting: String, cause: String| {
            Err(Unprotected { setting, cause, remedy: format!("name your CA in {ca}"), lacks_setting: true })
        };

        match port.verification(self.flags) {
            Verification::CaFile { .. } | Verification::Secret { .. } => return Ok(()),
            Verification::SystemRoots => {
                let cause = format!(
                    "{} would accept a certificate from any CA of the system",
                    self.name(port.cert_auth)
                );
                return lacks_ca(demands.unwrap_or_default(), cause);
            }
            Verification::Off => {}
        }

        match (port.certificate(self.flags), demands) {
            (Certificate::Automatic, Some(demands)) => {
                let remedy = match self.flags.is_on(FILE) {
                    true => format!("drop {auto_tls}"),
                    false => {
                        format!("replace {auto_tls} by {cert_file}, {} and {ca}", self.name(port.key_file))
                    }
                };
                refuse(
                    &demands,
                    format!("{auto_tls} verifies no certificate, so {demands} cannot apply"),
                    remedy,
                )
            }
            (Certificate::Files, Some(demands)) => lacks_ca(
                demands.clone(),
                format!("the port asks for no certificate, so {demands} cannot apply"),
            ),
            (Certificate::Files, None) if self.flags.is_on(FILE) && !self.flags.is_on(port.auto_tls) => {
                let cause =
                    format!("{cert_file} takes the peer port from {}, and verifies nobody", self.name(FILE));
                lacks_ca(cert_file, cause)
            }
            // A TLS URL without a certificate fails later, with etcd's error.
            _ => Ok(()),
        }
    }

    fn variable(&self, name: &str) -> Option<&str> {
        self.sources.variables.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Returns a flag's name as the operator writes it: as a key, as a variable or as a flag.
    fn name(&self, flag: &str) -> String {
        let row = table::find(flag);
        let variable = row.variable();
        match row.yaml {
            Some(key) if self.sources.beside_file.is_some() && !row.is_own() => key.to_owned(),
            _ if self.variable(&variable).is_some_and(|value| !value.is_empty()) => variable,
            _ => format!("--{flag}"),
        }
    }

    /// Names those of `flags` that are on. Returns `None` if none is.
    fn names_of(&self, flags: &[&str]) -> Option<String> {
        let names: Vec<String> =
            flags.iter().filter(|flag| self.flags.is_on(flag)).map(|flag| self.name(flag)).collect();
        (!names.is_empty()).then(|| names.join(" and "))
    }

    /// Says how to give a flag so that it takes effect.
    fn way_to_set(&self, flag: &str) -> String {
        let row = table::find(flag);
        if self.sources.beside_file.is_none() && row.group != Group::FileOnly {
            return format!("set {}", row.variable());
        }

        match row.yaml.map(|path| (path, path.split_once('.'))) {
            Some((_, Some((section, key)))) => format!("set {key} under {section} in the configuration file"),
            Some((key, None)) => format!("set {key} at the top level of the configuration file"),
            None => format!(
                "use flags or variables in place of the configuration file, which has no key for --{flag}"
            ),
        }
    }
}

fn refuse(setting: &str, cause: String, remedy: String) -> Result<(), Unprotected> {
    Err(Unprotected { setting: setting.to_owned(), cause, remedy, lacks_setting: false })
}

/// True if other hosts can reach the URL without TLS.
fn is_exposed(url: &Url) -> bool {
    url.scheme() == Scheme::Http && !notation::is_loopback(url.host())
}

#[cfg(test)]
mod tests;
