//! Finds the unknown keys and variables that were meant as settings of Quorate. etcd ignores unknown ones, and so must we.

use crate::{
    flags::{
        environment::{ROOT_PASSWORD, ROOT_PASSWORD_FILE, Variables},
        table,
    },
    secret::{FILE, PASSWORD_FILE},
};
use std::fmt;
use strsim::damerau_levenshtein;

const BRAND: &str = "quorate";
/// A name with at most this many typing errors counts as the setting's.
const TYPOS_MAX: usize = 2;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Misplaced {
    name: String,
    is_variable: bool,
    /// True for a variable without Quorate's name. A script around Go etcd may use it, so it stops no member.
    pub(super) may_be_foreign: bool,
    /// The flag that it resembles.
    pub(super) meant: Option<&'static str>,
}

impl Misplaced {
    /// `path` is that of an unknown key in the configuration file.
    pub(super) fn key(path: &str) -> Option<Misplaced> {
        let word = letters(path.rsplit('.').next()?);
        let is_branded = letters(path).contains(BRAND);
        let mut meant = misspelled(&word).or(unbranded(&word));
        if meant.is_none() && is_branded {
            meant = guessed(&word);
        }

        (is_branded || meant.is_some()).then(|| Misplaced {
            name: path.into(),
            is_variable: false,
            may_be_foreign: false,
            meant,
        })
    }

    pub(super) fn variables(variables: &Variables) -> impl Iterator<Item = Misplaced> {
        variables
            .iter()
            .filter(|(_, value)| !value.is_empty())
            .filter_map(|(name, _)| Misplaced::variable(name))
    }

    /// The environment is shared with other programs, so a name must be closer than a key's.
    fn variable(name: &str) -> Option<Misplaced> {
        let is_known = [ROOT_PASSWORD, ROOT_PASSWORD_FILE].contains(&name)
            || own_flags().any(|flag| table::variable_of(flag) == name);
        if is_known {
            return None;
        }

        let word = letters(name);
        let is_branded = name.starts_with("ETCD_QUORATE_");
        let mut meant = misspelled(&word);
        if meant.is_none() && is_branded {
            meant = guessed(&word);
        }

        let may_be_foreign = meant.is_none();
        if may_be_foreign && name.starts_with("ETCD_") {
            meant = unbranded(&word);
        }

        (is_branded || meant.is_some()).then(|| Misplaced {
            name: name.into(),
            is_variable: true,
            may_be_foreign,
            meant,
        })
    }
}

fn own_flags() -> impl Iterator<Item = &'static str> {
    table::flags().filter(|row| row.is_own()).map(|row| row.name)
}

/// Gives a flag, its key and its variable one spelling.
fn letters(name: &str) -> String {
    let letters: String = name.to_lowercase().chars().filter(char::is_ascii_alphanumeric).collect();
    letters.trim_start_matches("etcd").to_owned()
}

fn misspelled(word: &str) -> Option<&'static str> {
    let (typos, flag) = own_flags().map(|flag| (damerau_levenshtein(&letters(flag), word), flag)).min()?;
    (typos <= TYPOS_MAX).then_some(flag)
}

/// Returns the flag that `word` names without the prefix `quorate`. A word that resembles a variable of the root
/// password gives that password's flag.
fn unbranded(word: &str) -> Option<&'static str> {
    let is_near = |name: &&str| damerau_levenshtein(&letters(name), word) <= TYPOS_MAX;
    let password = [ROOT_PASSWORD, ROOT_PASSWORD_FILE].iter().any(is_near).then_some(PASSWORD_FILE);
    password.or_else(|| own_flags().find(|flag| letters(flag)[BRAND.len()..] == *word))
}

/// The protecting flag behind an invented name, such as `quorate-secret-path`.
fn guessed(word: &str) -> Option<&'static str> {
    [("passw", PASSWORD_FILE), ("secret", FILE)]
        .into_iter()
        .find(|(part, _)| word.contains(part))
        .map(|(_, flag)| flag)
}

impl fmt::Display for Misplaced {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.is_variable { "variable" } else { "key" };
        write!(f, "the {kind} {} is unknown, and has no effect; ", self.name)?;
        match self.meant {
            Some(flag) if self.is_variable => write!(f, "set {}", table::variable_of(flag)),
            Some(flag) => write!(f, "set {flag} at the top level of the configuration file"),
            None => f.write_str("`etcd --help` lists the settings"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::flags::file;

    #[test]
    fn keys_of_ours_are_found_anywhere_in_the_file() {
        for (text, meant) in [
            ("client-transport-security: {quorate-secret-file: a}", &[Some(FILE)][..]),
            ("quorate: {secret-file: a, root-password: b}", &[Some(PASSWORD_FILE), Some(FILE)]),
            ("extra: [{qourate_secret_file: a}]", &[Some(FILE)]),
            ("ETCD_QUORATE_SECRET_FILE: a", &[Some(FILE)]),
            ("--quorate-secret: a", &[Some(FILE)]),
            ("quorate-secret-host: [a, b]", &[Some("quorate-secret-hosts")]),
            ("cluster-version-max: '3.5'", &[Some("quorate-cluster-version-max")]),
            ("ETCD_ROOT_PASSWORD: a", &[Some(PASSWORD_FILE)]),
            ("quorate-turbo: true", &[None]),
            ("Quorate-Secret-File: a\nvault: {secret: a, password: b}\nproxy-mode: c", &[]),
        ] {
            let flags = file::parse(text).unwrap();
            let found = flags.unknown_keys.iter().filter_map(|path| Misplaced::key(path));
            assert_eq!(found.map(|it| it.meant).collect::<Vec<_>>(), meant, "{text}");
        }
    }

    #[test]
    fn variables_of_other_programs_are_left_alone() {
        for (name, meant) in [
            ("QUORATE_SECRET_FILE", Some(Some(FILE))),
            ("ETCD_QUORATE_ROOT_PASSWORD", Some(Some(PASSWORD_FILE))),
            ("ETCD_QUORATE_SERVICE_HOST", Some(None)),
            ("ETCD_QUORATE_SECRET_FILE", None),
            ("ETCD_ROOT_PASSWORD_FILE", None),
            ("ETCDCTL_SECRET_FILE", None),
            ("QUORATE_SECRET_ARN", None),
        ] {
            assert_eq!(Misplaced::variable(name).map(|it| it.meant), meant, "{name}");
        }
        for (name, may_be_foreign) in
            [("ETCD_ROOT_PASWORD", true), ("ETCD_SECRET_FILE", true), ("QUORATE_SECRET_FILE", false)]
        {
            assert_eq!(Misplaced::variable(name).unwrap().may_be_foreign, may_be_foreign, "{name}");
        }
    }
}
