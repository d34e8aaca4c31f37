//! Writes commands that connect as the caller did, and run as printed in the caller's shell.

use std::collections::BTreeSet;

use cobra::flag::Flags;
use terminal::argument;

use crate::report::Step;

/// The default connects without TLS and without a user.
#[derive(Clone, Debug, Default)]
pub struct Shell {
    /// The connection flags other than the endpoints, quoted, each with a space before it.
    flags: String,
    /// The names of the exported variables. `etcdctl` refuses a flag beside its variable.
    variables: BTreeSet<String>,
}

fn variable(flag: &str) -> String {
    format!("ETCDCTL_{}", flag.to_uppercase().replace('-', "_"))
}

impl Shell {
    /// The shell that has started this process.
    #[must_use]
    pub fn of_caller(given: &Flags) -> Shell {
        Shell::new(given, std::env::vars_os().map(|(name, _)| name.to_string_lossy().into()).collect())
    }

    /// Takes the connection flags that no variable has set. A password or a token is never copied.
    #[must_use]
    pub fn new(given: &Flags, variables: BTreeSet<String>) -> Shell {
        let mut flags = String::new();
        let names = [
            "cacert",
            "cert",
            "key",
            "insecure-skip-tls-verify",
            "insecure-transport",
            "user",
            "auth-jwt-token",
        ];
        for name in
            names.into_iter().filter(|name| given.changed(name) && !variables.contains(&variable(name)))
        {
            let text = given.text(name);
            flags += &match name {
                "auth-jwt-token" => format!(" --{name} \"$TOKEN\""),
                "user" if given.string("password").is_empty() => {
                    format!(" --user {}", argument(text.split(':').next().unwrap_or_default()))
                }
                "insecure-skip-tls-verify" | "insecure-transport" => format!(" --{name}={text}"),
                _ => format!(" --{name} {}", argument(text)),
            };
        }
        Shell { flags, variables }
    }

    /// `words` begins with the program, and is already quoted. `options` are further connection flags.
    #[must_use]
    pub fn line(&self, words: &str, endpoints: &[&str], options: &[(&str, &str)]) -> String {
        let (mut line, endpoints) = (words.to_owned(), endpoints.join(","));
        for (flag, value) in options.iter().chain(&[("endpoints", endpoints.as_str())]) {
            line = match variable(flag) {
                _ if value.is_empty() => line,
                name if self.variables.contains(&name) => format!("{name}={} {line}", argument(value)),
                _ => format!("{line} --{flag} {}", argument(value)),
            };
        }
        line + &self.flags
    }

    pub(crate) fn run(&self, words: &str, endpoints: &[&str]) -> Step {
        self.step(words, endpoints, &[])
    }

    /// For a command that reads or writes the whole database.
    pub(crate) fn run_long(&self, words: &str, endpoints: &[&str]) -> Step {
        self.step(words, endpoints, &[("command-timeout", "10m")])
    }

    /// Without endpoints, a command would act on whichever cluster is at the default address.
    fn step(&self, words: &str, endpoints: &[&str], options: &[(&str, &str)]) -> Step {
        let command = self.line(words, endpoints, options);
        if endpoints.is_empty() {
            Step::offer("With a voter of this cluster in --endpoints:", &command)
        } else {
            Step::Run { command }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(given: &[(&str, &str)], variables: &[&str]) -> String {
        let mut flags = Flags::new(&ctl::GLOBAL);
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
        assert!(line(&[("user", "a:b"), ("password", "secret")], &[]).ends_with("' --user a:b"));
        assert!(line(&[("auth-jwt-token", "secret")], &[]).ends_with(" --auth-jwt-token \"$TOKEN\""));
    }

    #[test]
    fn no_flag_meets_its_variable() {
        let variables = ["ETCDCTL_ENDPOINTS", "ETCDCTL_CERT"];
        assert_eq!(line(&[("cert", "c"), ("key", "k")], &variables), "ETCDCTL_ENDPOINTS='a:1,b;' x --key k");
    }
}
