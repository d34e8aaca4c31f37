//! Sets flags from `ETCD_*` variables. Setting both a variable and its command-line flag is an error, even if the
//! variable is empty. Only Quorate's own flags win over their variables.

use super::{Flags, hidden::shown_value, table};
use notation::quote;
use std::collections::BTreeSet;

const PREFIX: &str = "ETCD_";
/// The variable that would set `--version`. etcd logs a warning and ignores it.
const SPECIAL: &str = "ETCD_VERSION";
/// These two belong to no flag, and apply beside a configuration file too.
pub(crate) const ROOT_PASSWORD: &str = "ETCD_ROOT_PASSWORD";
pub(crate) const ROOT_PASSWORD_FILE: &str = "ETCD_ROOT_PASSWORD_FILE";

/// The environment variables as (name, value) pairs, in the order in which the operating system lists them.
pub type Variables = [(String, String)];

/// A variable and its flag are both set, so the process must not start. The error is already logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shadowed;

/// Sets flags from their variables, and logs the used and unknown variables. The inner error reports an invalid value.
/// If several values are invalid, it reports the flag whose name sorts last.
pub fn apply(flags: &mut Flags, variables: &Variables) -> Result<Result<(), String>, Shadowed> {
    if let Some((key, value)) = variables.iter().find(|(key, value)| key == SPECIAL && !value.is_empty()) {
        log::warn!(key:%, value:%; "cannot set special environment variable");
    }

    let given: BTreeSet<String> = flags.given().map(table::variable_of).collect();
    let mut rows: Vec<_> =
        table::flags().filter(|row| !given.contains(&table::variable_of(row.name))).collect();
    rows.sort_by_key(|row| row.name);

    let mut used = BTreeSet::new();
    let mut outcome = Ok(());
    for row in rows {
        let name = table::variable_of(row.name);
        let found = variables.iter().find(|(key, _)| *key == name && key != SPECIAL);
        let Some((_, value)) = found.filter(|(_, value)| !value.is_empty()) else { continue };

        let logged = shown_value(row.name, value);
        match flags.set(row, value) {
            Ok(()) => log::info!(
                "variable-name":% = name, "variable-value":% = logged;
                "recognized and used environment variable"
            ),
            Err(reason) => outcome = Err(format!("invalid value {} for {name}: {reason}", quote(value))),
        }
        used.insert(name);
    }

    // An empty name takes back the unit's default, in favour of the listed one.
    if flags.bool("quorate-advertise-listed") && !flags.is_given("name") {
        used.insert(table::variable_of("name"));
    }

    verify(variables, &given, &used)?;
    Ok(outcome)
}

fn verify(variables: &Variables, given: &BTreeSet<String>, used: &BTreeSet<String>) -> Result<(), Shadowed> {
    let unused =
        variables.iter().filter(|(key, value)| !used.contains(key) && (key != SPECIAL || value.is_empty()));
    for (key, _) in unused {
        if given.contains(key) {
            if table::flags().any(|row| row.is_own() && row.variable() == *key) {
                log::info!("environment-variable":% = key; "a flag overrides this environment variable");
                continue;
            }

            logging::fatal!(
                "environment-variable":% = key;
                "conflicting environment variable is shadowed by corresponding command-line flag \
                 (either unset environment variable or disable flag))"
            );
            return Err(Shadowed);
        }

        if key.starts_with(PREFIX) && key != ROOT_PASSWORD && key != ROOT_PASSWORD_FILE {
            // Go etcd logs the value too, which may be a password.
            let variable = format!("{key}=<hidden>");
            log::warn!("environment-variable":% = variable; "unrecognized environment variable");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn applied(
        arguments: &[&str],
        variables: &[(&str, &str)],
    ) -> (Flags, Result<Result<(), String>, Shadowed>) {
        let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
        let variables: Vec<_> = variables.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect();
        let mut flags = super::super::parse(&arguments).expect("valid").flags;
        let outcome = apply(&mut flags, &variables);
        (flags, outcome)
    }

    #[test]
    fn variables_fill_what_the_command_line_left() {
        let (flags, outcome) = applied(
            &["--max-wals=3"],
            &[
                ("ETCD_NAME", "zed"),
                ("ETCD_DATA_DIR", ""),
                ("ETCD_FOO", "1"),
                ("HOME", "/"),
                ("ETCD_VERSION", "1"),
            ],
        );
        assert_eq!(outcome, Ok(Ok(())));
        assert_eq!((flags.text("name"), flags.text("data-dir"), flags.bool("version")), ("zed", "", false));
        assert_eq!(flags.given().collect::<Vec<_>>(), ["max-wals", "name"]);
    }

    #[test]
    fn a_variable_beside_its_flag_is_fatal_even_if_empty() {
        for value in ["x", ""] {
            assert_eq!(applied(&["--name=a"], &[("ETCD_NAME", value)]).1, Err(Shadowed));
        }
    }

    #[test]
    fn our_own_flag_wins_over_its_variable() {
        for value in ["5", "", "invalid"] {
            let (flags, outcome) =
                applied(&["--quorate-cluster-size=3"], &[("ETCD_QUORATE_CLUSTER_SIZE", value)]);
            assert_eq!(outcome, Ok(Ok(())));
            assert_eq!(flags.uint("quorate-cluster-size"), 3);
        }
    }

    #[test]
    fn the_last_bad_value_is_reported() {
        let (flags, outcome) = applied(
            &[],
            &[
                ("ETCD_HEARTBEAT_INTERVAL", "x"),
                ("ETCD_ELECTION_TIMEOUT", "y"),
                ("ETCD_MAX_CONCURRENT_STREAMS", "5"),
            ],
        );
        let error = "invalid value \"x\" for ETCD_HEARTBEAT_INTERVAL: parse error".to_string();
        assert_eq!(outcome, Ok(Err(error)));
        assert_eq!(flags.uint("max-concurrent-streams"), 5);
    }
}
