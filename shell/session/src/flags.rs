//! The connection flags, which `etcdctl` and the tools share.

use cobra::{
    exit::{Outcome, write_line},
    flag::{Flag, Kind},
    format::WRITE_OUT,
    help,
};

/// Flags of every command; each has an environment variable.
pub static GLOBAL: [Flag; 22] = [
    Flag::new("endpoints", Kind::Strings, "127.0.0.1:2379", "addresses of the members to connect to"),
    Flag::bool("debug", "write the client's debug log to standard error"),
    WRITE_OUT,
    Flag::bool("hex", "print keys, values and IDs in hexadecimal"),
    Flag::new("dial-timeout", Kind::Duration, "2s", "timeout for connecting and logging in"),
    Flag::new(
        "command-timeout",
        Kind::Duration,
        "5s",
        "timeout for short commands, excluding the dial timeout",
    ),
    Flag::new("keepalive-time", Kind::Duration, "2s", "interval between pings of a connection in use"),
    Flag::new("keepalive-timeout", Kind::Duration, "6s", "timeout for the response to a ping"),
    Flag::int("max-request-bytes", "largest request to send, in bytes (0 means 2 MiB)"),
    Flag::int("max-recv-bytes", "largest response to accept, in bytes (0 means 2 GiB)"),
    Flag::new("insecure-transport", Kind::Bool, "true", "connect without TLS unless certificates are given"),
    Flag::new(
        "insecure-discovery",
        Kind::Bool,
        "true",
        "accept plaintext endpoints from DNS discovery, unless TLS flags are given",
    ),
    Flag::bool("insecure-skip-tls-verify", "accept any server certificate (for tests only)"),
    Flag::string("cert", "", "client TLS certificate file"),
    Flag::string("key", "", "client TLS key file"),
    Flag::string("cacert", "", "CA file for verifying servers"),
    Flag::string(
        "secret-file",
        "",
        "the cluster's secret, instead of --cert and --key, and the default CA; acts as root",
    ),
    Flag::string("auth-jwt-token", "", "token to authenticate with, instead of a user and password"),
    Flag::string("user", "", "name[:password] to authenticate with; prompts for a missing password"),
    Flag::string("password", "", "password to authenticate with; --user is then only the name"),
    Flag::string("discovery-srv", "", "domain whose SRV records name the endpoints").short('d'),
    Flag::string("discovery-srv-name", "", "suffix of the service name looked up in DNS"),
];

/// Prints the global flags. `commands` names the commands that take them.
///
/// # Errors
/// See [`cobra::exit::write_out`].
pub fn options(commands: &str) -> Outcome {
    let usages = help::flag_usages(&GLOBAL, "etcdctl");
    write_line(&format!("The following options can be passed to {commands}:\n\n{usages}"))
}
