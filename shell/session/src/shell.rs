//! Writes commands that connect as the caller did, and run as printed in the caller's shell.

use std::collections::BTreeSet;

use cobra::flag::Flags;
use terminal::argument;

use crate::session::{exported_variables, variable, without_logins};

/// The default connects without TLS and without a user.
#[derive(Clone, Debug, Default)]
pub struct Shell {
    /// The connection flags other than the endpoints, quoted, each with a space before it.
    flags: String,
    /// The flags that have named the cluster, with their values. Empty for the default address.
    cluster: Vec<(&'static str, String)>,
    /// The names of the exported variables. `etcdctl` refuses a flag beside its variable.
    variables: BTreeSet<String>,
}

impl Shell {
    /// The shell that has started this process.
    #[must_use]
    pub fn of_caller(given: &Flags) -> Shell {
        Shell::new(given, exported_variables(given))
    }

    /// Takes the connection flags that no variable has set. A password or a token is never copied.
    #[must_use]
    pub fn new(given: &Flags, variables: BTreeSet<String>) -> Shell {
        let names = [
            "secret-file",
            "cacert",
            "cert",
            "key",
            "insecure-skip-tls-verify",
            "insecure-transport",
            "dial-timeout",
            "user",
            "auth-jwt-token",
        ];

        let mut flags = String::new();
        for name in names {
            if !given.changed(name) || variables.contains(&variable(name)) {
                continue;
            }

            let text = given.text(name);
            flags += &match name {
                "auth-jwt-token" => format!(" --{name} \"$TOKEN\""),
                "user" => user_flags(&text, given.string("password"), &variables),
                "insecure-skip-tls-verify" | "insecure-transport" => format!(" --{name}={text}"),
                _ => format!(" --{name} {}", argument(text)),
            };
        }

        let value = |name| {
            if name == "endpoints" {
                without_logins(&given.strings(name).join(","))
            } else {
                given.text(name)
            }
        };
        let names = ["endpoints", "discovery-srv", "discovery-srv-name"].into_iter();
        let cluster = names.filter(|name| given.changed(name)).map(|name| (name, value(name))).collect();
        Shell { flags, cluster, variables }
    }

    /// `words` begins with the program, and is already quoted. `options` are further connection flags.
    #[must_use]
    pub fn line(&self, words: &str, endpoints: &[&str], options: &[(&str, &str)]) -> String {
        let mut line = words.to_owned();
        let endpoints = endpoints.join(",");
        for (flag, value) in options.iter().chain(&[("endpoints", endpoints.as_str())]) {
            line = match variable(flag) {
                _ if value.is_empty() => line,
                // The flag would conflict with its exported variable, so the line overrides the variable.
                name if self.variables.contains(&name) => format!("{name}={} {line}", argument(value)),
                _ => format!("{line} --{flag} {}", argument(value)),
            };
        }
        line + &self.flags
    }

    /// Like [`Shell::line`], for the endpoints of the caller. Their variable is repeated, since it may have been set for
    /// this one call.
    #[must_use]
    pub fn again(&self, words: &str) -> String {
        let options: Vec<(&str, &str)> =
            self.cluster.iter().map(|(name, value)| (*name, value.as_str())).collect();
        self.line(words, &[], &options)
    }
}

/// The flags that log in as the same user, without a copy of the password.
fn user_flags(user: &str, password: &str, variables: &BTreeSet<String>) -> String {
    let Some((name, _)) = user.split_once(':') else { return format!(" --user {}", argument(user)) };
    if password.is_empty() {
        return format!(" --user {}", argument(name));
    }

    // The colon belongs to the name, and does so only beside a password. But the operator may have meant a second password.
    let password = if variables.contains(&variable("password")) { "" } else { " --password \"$PASSWORD\"" };
    format!(" --user \"$USER_NAME\"{password}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(given: &[(&str, &str)], variables: &[&str]) -> String {
        let mut flags = Flags::new(&crate::GLOBAL);
        for (name, value) in given {
            flags.set(flags.lookup(name).unwrap(), value).unwrap();
        }
        Shell::new(&flags, variables.iter().map(|name| (*name).into()).collect()).line(
            "x",
            &["a:1", "b;"],
            &[],
        )
    }

    #[test]
    fn secrets_stay_out_and_the_rest_is_quoted() {
        let given = [("user", "root:secret"), ("cacert", "my ca")];
        assert_eq!(line(&given, &[]), "x --endpoints 'a:1,b;' --cacert 'my ca' --user root");
        assert!(line(&[("auth-jwt-token", "secret")], &[]).ends_with(" --auth-jwt-token \"$TOKEN\""));
    }

    #[test]
    fn a_name_with_a_colon_is_neither_cut_nor_shown() {
        for (password, variables, end) in [
            ("secret", &[][..], r#" --user "$USER_NAME" --password "$PASSWORD""#),
            ("secret", &["ETCDCTL_PASSWORD"], r#" --user "$USER_NAME""#),
        ] {
            let line = line(&[("user", "a:b"), ("password", password)], variables);
            assert!(line.ends_with(end), "{line}");
        }
    }

    #[test]
    fn no_flag_meets_its_variable() {
        let variables = ["ETCDCTL_ENDPOINTS", "ETCDCTL_CERT"];
        assert_eq!(line(&[("cert", "c"), ("key", "k")], &variables), "ETCDCTL_ENDPOINTS='a:1,b;' x --key k");
    }
}
