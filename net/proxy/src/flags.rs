//! Defines the flags of both proxies and parses them into settings.
//!
//! A flag for an unimplemented feature is rejected, unless its value asks for what the proxy does anyway.

use crate::{
    discovery::Discovery,
    failure::Failure,
    l4,
    l7::{self, Files, Namespace, file},
};
use cobra::{
    flag::{Flag, Flags, Kind},
    help::{help, usage},
    parse::Arg,
    resolve::{Invocation, Path, Resolved, resolve},
    spec::{Command, Program},
};
use notation::GoDuration;

/// The result of parsing a command line.
#[derive(Debug)]
pub enum Parsed {
    Text(String),
    Gateway(l4::Settings),
    GrpcProxy { settings: Box<l7::Settings>, debug: bool },
}

/// The proxy that a `start` command runs.
#[derive(Clone, Copy, Debug)]
pub enum Start {
    Gateway,
    GrpcProxy,
}

/// The proxies' commands and flags.
pub static PROGRAM: Program<Start> = Program {
    root: &Command {
        usage: "etcd",
        children: &[
            Command {
                usage: "gateway <subcommand>",
                short: "TCP proxy in front of members",
                children: &[Command {
                    usage: "start",
                    short: "Starts the gateway",
                    flags: &GATEWAY,
                    action: Some(Start::Gateway),
                    ..Command::NONE
                }],
                ..Command::NONE
            },
            Command {
                usage: "grpc-proxy <subcommand>",
                short: "Proxy for etcd's API in front of members",
                children: &[Command {
                    usage: "start",
                    short: "Starts the proxy",
                    flags: &GRPC_PROXY,
                    action: Some(Start::GrpcProxy),
                    ..Command::NONE
                }],
                ..Command::NONE
            },
        ],
        ..Command::NONE
    },
    groups: &[],
    // Any hint, even an empty one, makes each help text start with the command's description.
    flags_hint: Some(""),
    repeats_usage_errors: false,
};

/// Parses a command line that starts with the program's name.
///
/// # Errors
/// The command line is invalid or requests an unsupported feature.
pub fn read(arguments: &[String]) -> Result<Parsed, Failure> {
    let words: Vec<Arg> = arguments.iter().skip(1).map(|word| word.as_bytes().to_vec()).collect();
    match resolve(PROGRAM.root, &words) {
        // Unlike the subcommands of etcdctl and etcdutl, `start` cannot be abbreviated.
        Resolved::Run(Invocation { path, .. }) if !words.iter().any(|word| word == b"start") => {
            let parent = Path { commands: path.commands[..path.commands.len() - 1].to_vec() };
            Ok(Parsed::Text(help(&PROGRAM, &parent)))
        }
        Resolved::Run(Invocation { path, flags, .. }) => match path.command().action {
            Some(Start::GrpcProxy) => {
                let streams = flags.uint(STREAMS);
                if u32::try_from(streams).is_err() {
                    let reason = format!("strconv.ParseUint: parsing \"{streams}\": value out of range");
                    let error = format!("invalid argument \"{streams}\" for \"--{STREAMS}\" flag: {reason}");
                    return Err(usage_error(&path, &error));
                }

                let debug = flags.bool("debug");
                Ok(Parsed::GrpcProxy { settings: Box::new(grpc_proxy(&flags)?), debug })
            }
            _ => Ok(Parsed::Gateway(gateway(&flags)?)),
        },
        Resolved::Help(path) => Ok(Parsed::Text(help(&PROGRAM, &path))),
        Resolved::BadUsage(path, error) | Resolved::UnknownCommand(path, error) => {
            Err(usage_error(&path, &error))
        }
    }
}

/// Builds a usage error. As in etcd, the message appears both before and after the usage, with no final newline.
fn usage_error(path: &Path<Start>, error: &str) -> Failure {
    Failure::Usage(format!("Error: {error}\n{}\n{error}", usage(&PROGRAM, path)))
}

/// The default of `--grpc-keepalive-min-time`.
const MIN_PING_TIME: GoDuration = GoDuration(5_000_000_000);
/// Shorter intervals between pings to a client are raised to this, as in grpc-go.
const PING_INTERVAL_MIN: GoDuration = GoDuration::from_secs(1);
/// How long a ping may stay unanswered if `--grpc-keepalive-timeout` is not positive, as in grpc-go.
const PING_TIMEOUT_DEFAULT: GoDuration = GoDuration::from_secs(20);
/// The shortest interval that a flag may set for a periodic task: one millisecond, the resolution of the timers.
const INTERVAL_MIN: GoDuration = GoDuration(1_000_000);
const AUTO_SYNC: &str = "endpoints-auto-sync-interval";
/// The only flag whose value must fit into 32 bits.
const STREAMS: &str = "max-concurrent-streams";

const LISTEN_ADDR: Flag = Flag::string("listen-addr", "127.0.0.1:23790", "address to listen on");
const ENDPOINTS: Flag =
    Flag::new("endpoints", Kind::Strings, "127.0.0.1:2379", "members' client addresses, separated by commas");
const DISCOVERY_SRV: Flag = Flag::string("discovery-srv", "", "domain whose SRV records name the members");
const DISCOVERY_SRV_NAME: Flag =
    Flag::string("discovery-srv-name", "", "service name suffix that selects a cluster in that domain");
const INSECURE_DISCOVERY: Flag = Flag::bool("insecure-discovery", "use discovered members without TLS, too");

static GATEWAY: [Flag; 7] = [
    LISTEN_ADDR,
    ENDPOINTS,
    DISCOVERY_SRV,
    DISCOVERY_SRV_NAME,
    INSECURE_DISCOVERY,
    Flag::string("trusted-ca-file", "", "CA file for verifying discovered members"),
    Flag::new("retry-delay", Kind::Duration, "1m0s", "time between attempts to reach a lost member"),
];

static GRPC_PROXY: [Flag; 39] = [
    LISTEN_ADDR,
    ENDPOINTS,
    DISCOVERY_SRV,
    DISCOVERY_SRV_NAME,
    INSECURE_DISCOVERY,
    Flag::string("metrics-addr", "", "additional URL that serves health and metrics"),
    Flag::new(
        AUTO_SYNC,
        Kind::Duration,
        "0s",
        "interval for syncing the endpoints with the member list (0: never)",
    ),
    // Go's proxy sends no pings by default, so it never leaves a frozen member.
    Flag::new(
        "dial-keepalive-time",
        Kind::Duration,
        "10s",
        "idle time after which a member is pinged (0: never)",
    ),
    Flag::new("dial-keepalive-timeout", Kind::Duration, "5s", "time a member has to acknowledge a ping"),
    Flag::bool("permit-without-stream", "ping members also while there are no calls"),
    Flag::string("advertise-client-url", "127.0.0.1:23790", "address advertised to clients"),
    Flag::string("resolver-prefix", "", "key prefix under which proxies register"),
    Flag::int("resolver-ttl", "TTL of this proxy's registration, in seconds"),
    Flag::string("namespace", "", "prefix added to all keys"),
    Flag::bool("enable-pprof", "serve profiles under /debug/pprof/ (not in this build)"),
    Flag::string("data-dir", "default.proxy", "directory for certificates made by --auto-tls"),
    Flag::new("max-send-bytes", Kind::Int, "1572864", "maximum size of a request to a member"),
    Flag::new("max-recv-bytes", Kind::Int, "2147483647", "maximum size of a member's response"),
    Flag::new(
        "grpc-keepalive-min-time",
        Kind::Duration,
        "5s",
        "shortest time between pings of a client (at most the default in this build)",
    ),
    Flag::new(
        "grpc-keepalive-interval",
        Kind::Duration,
        "2h0m0s",
        "idle time after which a client is pinged (0: never)",
    ),
    Flag::new("grpc-keepalive-timeout", Kind::Duration, "20s", "time a client has to acknowledge a ping"),
    Flag::string("cert", "", "certificate presented to members"),
    Flag::string("key", "", "private key for --cert"),
    Flag::string("cacert", "", "CA file for verifying members"),
    Flag::bool("insecure-skip-tls-verify", "do not verify members' certificates (for tests only)"),
    Flag::string("cert-file", "", "certificate presented to clients"),
    Flag::string("key-file", "", "private key for --cert-file"),
    Flag::string("trusted-ca-file", "", "CA file for verifying clients"),
    Flag::new("listen-cipher-suites", Kind::Strings, "", "cipher suites for clients, separated by commas"),
    Flag::bool("auto-tls", "serve TLS with a generated certificate"),
    Flag::string("client-crl-file", "", "list of clients' revoked certificates"),
    Flag::new(
        "self-signed-cert-validity",
        Kind::Uint,
        "1",
        "years a certificate made by --auto-tls is valid",
    ),
    Flag::string("tls-min-version", "TLS1.2", "minimum TLS version for clients: TLS1.2 or TLS1.3"),
    Flag::string("tls-max-version", "", "maximum TLS version for clients: TLS1.2, TLS1.3, or the newest"),
    Flag::bool("experimental-serializable-ordering", "keep revisions of reads monotonic across members"),
    Flag::string(
        "experimental-leasing-prefix",
        "",
        "prefix for ownership keys; lets the proxy serve linearizable reads of keys it owns",
    ),
    Flag::bool("experimental-enable-grpc-logging", "log all requests and responses (not in this build)"),
    Flag::bool("debug", "enable debug logging"),
    Flag::new(
        "max-concurrent-streams",
        Kind::Uint,
        "4294967295",
        "maximum concurrent streams per client connection",
    ),
];

fn discovery(flags: &Flags, authorities: &str) -> Discovery {
    Discovery {
        domain: flags.string("discovery-srv").to_owned(),
        service_name: flags.string("discovery-srv-name").to_owned(),
        insecure: flags.bool("insecure-discovery"),
        authorities: file(flags.string(authorities)),
    }
}

fn gateway(flags: &Flags) -> Result<l4::Settings, Failure> {
    Ok(l4::Settings {
        listen: flags.string("listen-addr").to_owned(),
        discovery: discovery(flags, "trusted-ca-file"),
        endpoints: flags.strings("endpoints").to_vec(),
        retry_delay: check_interval("retry-delay", flags.duration("retry-delay"))?,
    })
}

/// Refuses an interval below [`INTERVAL_MIN`], because a periodic task would then never pause. Zero is accepted:
/// depending on the flag, it selects a default or disables the task.
fn check_interval(flag: &str, given: GoDuration) -> Result<GoDuration, Failure> {
    if given.0 != 0 && given < INTERVAL_MIN {
        return Err(Failure::error(format!("--{flag} must be at least {INTERVAL_MIN} (set to {given})")));
    }
    Ok(given)
}

fn grpc_proxy(flags: &Flags) -> Result<l7::Settings, Failure> {
    let text = |name| flags.string(name).to_owned();
    let files = |authorities, certificate, key| Files {
        authorities: text(authorities),
        certificate: text(certificate),
        key: text(key),
    };

    // Client pings are not rate-limited, so a limit stricter than the default cannot be honoured.
    if flags.duration("grpc-keepalive-min-time") > MIN_PING_TIME {
        return Err(unsupported("grpc-keepalive-min-time"));
    }
    for name in ["enable-pprof", "experimental-enable-grpc-logging"] {
        if flags.bool(name) {
            return Err(unsupported(name));
        }
    }

    Ok(l7::Settings {
        listen_addr: text("listen-addr"),
        metrics_addr: text("metrics-addr"),
        endpoints: flags.strings("endpoints").to_vec(),
        discovery: discovery(flags, "cacert"),
        auto_sync_interval: match flags.duration(AUTO_SYNC) {
            GoDuration(..=0) => GoDuration(0),
            given => check_interval(AUTO_SYNC, given)?,
        },
        dial_keepalive_time: flags.duration("dial-keepalive-time"),
        dial_keepalive_timeout: flags.duration("dial-keepalive-timeout"),
        permit_without_stream: flags.bool("permit-without-stream"),
        max_send_bytes: flags.int("max-send-bytes"),
        max_recv_bytes: flags.int("max-recv-bytes"),
        members: files("cacert", "cert", "key"),
        insecure_skip_tls_verify: flags.bool("insecure-skip-tls-verify"),
        clients: files("trusted-ca-file", "cert-file", "key-file"),
        client_crl_file: text("client-crl-file"),
        auto_tls: flags.bool("auto-tls"),
        self_signed_cert_validity: flags.uint("self-signed-cert-validity"),
        listen_cipher_suites: flags.strings("listen-cipher-suites").to_vec(),
        tls_min_version: text("tls-min-version"),
        tls_max_version: text("tls-max-version"),
        data_dir: text("data-dir").into(),
        keepalive_interval: match flags.duration("grpc-keepalive-interval") {
            GoDuration(..=0) => GoDuration(0),
            given => given.max(PING_INTERVAL_MIN),
        },
        keepalive_timeout: match flags.duration("grpc-keepalive-timeout") {
            GoDuration(..=0) => PING_TIMEOUT_DEFAULT,
            given => given,
        },
        max_concurrent_streams: u32::try_from(flags.uint(STREAMS))
            .ok()
            .filter(|max| (1..u32::MAX).contains(max)),
        advertise_client_url: text("advertise-client-url"),
        resolver_prefix: text("resolver-prefix"),
        resolver_ttl: flags.int("resolver-ttl"),
        namespace: Namespace::new(text("namespace")),
        serializable_ordering: flags.bool("experimental-serializable-ordering"),
        leasing_prefix: Namespace::new(text("experimental-leasing-prefix")),
    })
}

fn unsupported(name: &str) -> Failure {
    Failure::error(format!("--{name} is not supported by this build"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flags_of_earlier_releases_are_all_there() {
        for (command, flags) in [("gateway\t", &GATEWAY[..]), ("grpc-proxy\t", &GRPC_PROXY[..])] {
            let lines = include_str!("../../../contract/flags-earlier.tsv").lines();
            let earlier: Vec<_> =
                lines.filter_map(|line| line.strip_prefix(command)?.split('\t').next()).collect();
            assert!(!earlier.is_empty());
            for name in earlier {
                assert!(flags.iter().any(|flag| flag.name == name), "{command}--{name}");
            }
        }
    }

    #[test]
    fn a_ca_or_a_revocation_list_must_apply_to_the_clients() {
        for (flags, removed) in [
            ("--listen-addr=:1 --client-crl-file=a", Some("--client-crl-file")),
            ("--listen-addr=:1 --client-crl-file=a --auto-tls", Some("--client-crl-file")),
            ("--listen-addr=:1 --client-crl-file=a --cert-file=b --key-file=c", Some("--client-crl-file")),
            ("--trusted-ca-file=a --auto-tls", Some("--trusted-ca-file")),
            ("--listen-addr=:1 --client-crl-file=a --cert-file=b --key-file=c --trusted-ca-file=d", None),
            ("--listen-addr=localhost:1 --client-crl-file=a --auto-tls", None),
        ] {
            let line: Vec<_> =
                format!("etcd grpc-proxy start {flags}").split(' ').map(String::from).collect();
            let Ok(Parsed::GrpcProxy { settings, .. }) = read(&line) else { panic!("{flags}") };
            let error = settings.check().err().map(|error| format!("{error:?}"));
            assert_eq!(error.is_some(), removed.is_some(), "{flags}");
            if let Some((error, flag)) = error.zip(removed) {
                assert!(error.contains(&format!("or remove {flag}")), "{error}");
            }
        }
    }

    #[test]
    fn members_are_pinged_by_default() {
        let line = ["etcd", "grpc-proxy", "start"].map(String::from);
        let Ok(Parsed::GrpcProxy { settings, .. }) = read(&line) else { panic!("refused") };
        assert_eq!(
            [settings.dial_keepalive_time, settings.dial_keepalive_timeout],
            [10, 5].map(GoDuration::from_secs)
        );
    }

    #[test]
    fn pings_have_a_minimum_interval_and_a_default_timeout() {
        let line =
            ["etcd", "grpc-proxy", "start", "--grpc-keepalive-interval=1ns", "--grpc-keepalive-timeout=0"];
        let Ok(Parsed::GrpcProxy { settings, .. }) = read(&line.map(String::from)) else { panic!("refused") };
        assert_eq!(
            [settings.keepalive_interval, settings.keepalive_timeout],
            [1, 20].map(GoDuration::from_secs)
        );
    }
}
