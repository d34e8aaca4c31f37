//! Finds the settings that were given and set nothing, and the flag that each was meant to set: unknown and repeated keys,
//! unknown variables, and etcd's flags and variables beside a configuration file.
//! `protection` decides whether they stop the start.
//!
//! A value may be a password, so no message shows one.

use crate::{
    flags::{
        Flags, Value,
        environment::{ROOT_PASSWORD, ROOT_PASSWORD_FILE, Variables},
        table,
    },
    port::{CLIENT, PEER, Port},
    secret::{FILE, PASSWORD_FILE},
};
use std::fmt;
use strsim::damerau_levenshtein;

const BRAND: &str = "quorate";
/// A name with at most this many typing errors counts as a setting's.
const TYPOS_MAX: usize = 2;
/// A name with fewer letters allows one typing error only. Two would turn `peer-crl-file` into `peer-ca-file`.
const LONG_NAME_LETTERS_MIN: usize = 14;
/// The values that switch a setting off, in lower case.
const OFF: [&str; 7] = ["", "0", "f", "false", "n", "no", "off"];
/// The values that switch a setting on, in lower case.
const ON: [&str; 6] = ["1", "t", "true", "y", "yes", "on"];

/// The places from which a member reads its settings.
#[derive(Clone, Copy)]
pub(super) struct Sources<'a> {
    /// The command line, if a configuration file takes its place.
    pub beside_file: Option<&'a Flags>,
    pub variables: &'a Variables,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    UnknownKey,
    /// A key that a later duplicate of it, or of its section, has replaced.
    ReplacedKey,
    UnknownVariable,
    /// An unknown variable that a script around Go etcd may use for the root password, such as `ETCD_ROOT_PASSWD`.
    ForeignVariable,
    /// One of etcd's flags or variables, which a configuration file overrides.
    BesideFile,
}

pub(super) struct Ignored {
    /// The flag with its dashes, the variable, or the key's path.
    pub name: String,
    pub kind: Kind,
    /// The flag that the setting names or resembles.
    pub meant: Option<&'static str>,
    /// The items of the value. Empty if the value switches the setting off.
    pub values: Vec<String>,
}

impl Ignored {
    pub(super) fn find(flags: &Flags, sources: Sources<'_>) -> Vec<Ignored> {
        let mut found = Vec::new();
        for (kind, keys) in
            [(Kind::UnknownKey, &flags.unknown_keys), (Kind::ReplacedKey, &flags.replaced_keys)]
        {
            found.extend(
                keys.iter().map(|(path, values)| Ignored::new(path, kind, meant_by_key(path), values)),
            );
        }

        for (name, value) in sources.variables.iter().filter(|(_, value)| !value.is_empty()) {
            if let Some((kind, meant)) = meant_by_variable(name)
                && meant.is_none_or(|flag| fits(flag, value))
            {
                found.push(Ignored::new(name, kind, meant, &[value]));
            }
        }

        let Some(given) = sources.beside_file else { return found };
        for flag in [CLIENT, PEER].iter().flat_map(Port::demands) {
            let name = format!("--{flag}");
            found.push(Ignored::new(&name, Kind::BesideFile, Some(flag), &given.items(flag)));

            let variable = table::variable_of(flag);
            for (name, value) in sources.variables.iter().filter(|(name, _)| *name == variable) {
                found.push(Ignored::new(name, Kind::BesideFile, Some(flag), &[value]));
            }
        }
        found
    }

    fn new(name: &str, kind: Kind, meant: Option<&'static str>, values: &[impl AsRef<str>]) -> Ignored {
        let values = values
            .iter()
            .flat_map(|value| notation::items(value.as_ref()))
            .filter(|item| !OFF.contains(&item.to_lowercase().as_str()))
            .map(str::to_owned)
            .collect();
        Ignored { name: name.to_owned(), kind, meant, values }
    }
}

impl fmt::Display for Ignored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        match self.kind {
            Kind::UnknownKey => write!(f, "the key {name} is unknown, and has no effect"),
            Kind::UnknownVariable | Kind::ForeignVariable => {
                write!(f, "the variable {name} is unknown, and has no effect")
            }
            Kind::ReplacedKey => {
                write!(f, "the key {name} has no effect, because it or its section is repeated")
            }
            Kind::BesideFile => write!(f, "{name} has no effect beside a configuration file"),
        }
    }
}

fn meant_by_key(path: &str) -> Option<&'static str> {
    let (section, key) = path.rsplit_once('.').unwrap_or(("", path));
    let section = letters(section);
    let word = letters(key);
    let word = word.trim_start_matches("etcd");

    let own = misspelled_own(word).or_else(|| unbranded(word)).or_else(|| password_variable(word));
    if own.is_some() {
        return own;
    }
    if letters(path).contains(BRAND) {
        return guessed(word);
    }
    // The files in this section are for connections to the discovery service.
    if section.starts_with("discovery") {
        return None;
    }

    let distance = |port: &Port| damerau_levenshtein(&letters(port.section), &section);
    let is_peers = section.contains("peer") || distance(&PEER) <= TYPOS_MAX;
    let is_in_section = is_peers || distance(&CLIENT) <= TYPOS_MAX;
    let port = if is_peers { &PEER } else { &CLIENT };
    match word {
        // Up to etcd 3.3, this key demanded certificates.
        "cafile" if is_in_section => Some(port.ca_file),
        _ => demand(word, port),
    }
}

/// Returns `None` for a known variable, and for one of another program. The environment is shared, so a name must be
/// closer than a key's.
fn meant_by_variable(name: &str) -> Option<(Kind, Option<&'static str>)> {
    if [ROOT_PASSWORD, ROOT_PASSWORD_FILE].contains(&name) || table::flags().any(|row| row.variable() == name)
    {
        return None;
    }

    let rest = name
        .split_once('_')
        .filter(|(prefix, _)| damerau_levenshtein(&letters(prefix), "etcd") <= 1)
        .map(|(_, rest)| letters(rest));
    let Some(word) = rest else {
        return misspelled_own(&letters(name)).map(|flag| (Kind::UnknownVariable, Some(flag)));
    };

    if word.starts_with(BRAND) {
        return Some((Kind::UnknownVariable, misspelled_own(&word).or_else(|| guessed(&word))));
    }
    if let Some(flag) = password_variable(&word) {
        return Some((Kind::ForeignVariable, Some(flag)));
    }

    // Bitnami's image copies each `ETCD_CFG_` variable into a configuration file.
    let word = word.trim_start_matches("cfg");
    let flag = misspelled_own(word).or_else(|| unbranded(word)).or_else(|| demand(word, &CLIENT))?;
    Some((Kind::UnknownVariable, Some(flag)))
}

/// False if `flag` is a switch, and `value` is not a boolean. The variable is then another program's, such as
/// `ETCD_CLIENT_CERT_PATH`.
fn fits(flag: &str, value: &str) -> bool {
    let value = value.trim().to_lowercase();
    !matches!(table::find(flag).kind.empty(), Value::Bool(_))
        || ON.iter().chain(&OFF).any(|word| *word == value)
}

/// Gives a flag, its key and its variable one spelling.
fn letters(name: &str) -> String {
    name.to_lowercase().chars().filter(char::is_ascii_alphanumeric).collect()
}

/// Returns the flag that demands certificates, names or a revocation list, if `word` resembles it more than any other
/// flag. `port` applies unless `word` names the peers.
fn demand(word: &str, port: &Port) -> Option<&'static str> {
    let mut spellings = Vec::new();
    for (prefix, port) in [("", port), ("client", port), ("peer", &PEER), ("peerclient", &PEER)] {
        for (stem, flag) in [
            ("certauth", port.cert_auth),
            ("certauthentication", port.cert_auth),
            ("trustedca", port.ca_file),
            ("trustedcafile", port.ca_file),
            ("allowedcn", port.allowed_cn),
            ("certallowedcn", port.allowed_cn),
            ("allowedhostname", port.allowed_hostname),
            ("certallowedhostname", port.allowed_hostname),
            ("crlfile", port.crl_file),
        ] {
            let spelling = format!("{prefix}{stem}");
            let typos = damerau_levenshtein(&spelling, word);
            if typos <= if spelling.len() < LONG_NAME_LETTERS_MIN { 1 } else { TYPOS_MAX } {
                spellings.push((typos, flag));
            }
        }
    }

    let (typos, flag) = spellings.into_iter().min()?;
    let is_demand = |name: &str| [CLIENT, PEER].iter().any(|port| port.demands().contains(&name));
    let mut others = table::rows().filter(|row| !is_demand(row.name));
    others.all(|row| damerau_levenshtein(&letters(row.name), word) > typos).then_some(flag)
}

fn own_flags() -> impl Iterator<Item = &'static str> {
    table::flags().filter(|row| row.is_own()).map(|row| row.name)
}

fn misspelled_own(word: &str) -> Option<&'static str> {
    let (typos, flag) = own_flags().map(|flag| (damerau_levenshtein(&letters(flag), word), flag)).min()?;
    (typos <= TYPOS_MAX).then_some(flag)
}

/// Returns the flag that `word` names without the prefix `quorate`.
fn unbranded(word: &str) -> Option<&'static str> {
    own_flags().find(|flag| letters(flag)[BRAND.len()..] == *word)
}

/// Returns the root password's flag if `word` resembles one of that password's variables.
fn password_variable(word: &str) -> Option<&'static str> {
    let is_near =
        |name: &&str| damerau_levenshtein(letters(name).trim_start_matches("etcd"), word) <= TYPOS_MAX;
    [ROOT_PASSWORD, ROOT_PASSWORD_FILE].iter().any(is_near).then_some(PASSWORD_FILE)
}

/// The protecting flag behind an invented name, such as `quorate-secret-path`.
fn guessed(word: &str) -> Option<&'static str> {
    [("passw", PASSWORD_FILE), ("secret", FILE)]
        .into_iter()
        .find(|(part, _)| word.contains(part))
        .map(|(_, flag)| flag)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_recognized_anywhere_in_the_file() {
        for (path, meant) in [
            ("client-transport-security.quorate-secret-file", Some(FILE)),
            ("quorate.secret-file", Some(FILE)),
            ("quorate.root-password", Some(PASSWORD_FILE)),
            ("extra.qourate_secret_file", Some(FILE)),
            ("ETCD_QUORATE_SECRET_FILE", Some(FILE)),
            ("--quorate-secret", Some(FILE)),
            ("quorate-secret-host", Some("quorate-secret-hosts")),
            ("cluster-version-max", Some("quorate-cluster-version-max")),
            ("ETCD_ROOT_PASSWORD", Some(PASSWORD_FILE)),
            ("client-cert-auth", Some("client-cert-auth")),
            ("ETCD_PEER_CLIENT_CERT_AUTH", Some("peer-client-cert-auth")),
            ("clientTransportSecurity.clientCertAuth", Some("client-cert-auth")),
            ("per-transport-security.client-cert-auth", Some("peer-client-cert-auth")),
            ("peer-transport-security.clinet-cert-auth", Some("peer-client-cert-auth")),
            ("peer-transport-security.ca-file", Some("peer-trusted-ca-file")),
            ("peer-transport-security.crl-file", Some("peer-crl-file")),
            ("client-transport-security.peer-cert-allowed-cn", Some("peer-cert-allowed-cn")),
            ("client-transport-security.allowed-hostnames", Some("client-cert-allowed-hostname")),
            ("client-transport-security.crt-file", None),
            ("discovery-config.client.secure.trusted-ca-file", None),
            ("peer-cert-file", None),
            ("quorate-turbo", None),
            ("vault.secret", None),
            ("vault.ca-file", None),
        ] {
            assert_eq!(meant_by_key(path), meant, "{path}");
        }
    }

    #[test]
    fn variables_of_other_programs_are_left_alone() {
        let unknown = |flag| Some((Kind::UnknownVariable, Some(flag)));
        for (name, meant) in [
            ("QUORATE_SECRET_FILE", unknown(FILE)),
            ("ETCD_SECRET_FILE", unknown(FILE)),
            ("ETCD_QUORATE_ROOT_PASSWORD", unknown(PASSWORD_FILE)),
            ("ECTD_CLIENT_CERT_AUTH", unknown("client-cert-auth")),
            ("ETCD_PEER_CERT_AUTH", unknown("peer-client-cert-auth")),
            ("ETCD_CFG_TRUSTED_CA_FILE", unknown("trusted-ca-file")),
            ("ETCD_CLIENT_CERT_ALLOWED_CN", unknown("client-cert-allowed-cn")),
            ("ETCD_ROOT_PASWORD", Some((Kind::ForeignVariable, Some(PASSWORD_FILE)))),
            ("ETCD_QUORATE_SERVICE_HOST", Some((Kind::UnknownVariable, None))),
            ("ETCD_QUORATE_SECRET_FILE", None),
            ("ETCD_ROOT_PASSWORD_FILE", None),
            ("ETCD_CA_FILE", None),
            ("ETCD_PEER_CA_FILE", None),
            ("ETCD_CLIENT_CRT_FILE", None),
            ("ETCDCTL_SECRET_FILE", None),
            ("QUORATE_SECRET_ARN", None),
            ("TRUSTED_CA_FILE", None),
        ] {
            assert_eq!(meant_by_variable(name), meant, "{name}");
        }
    }
}
