//! Settings that start, and settings that are refused.

use crate::{Invalid, flags, inspect};
use std::io::Write;

const OPEN: &str = "--listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls=http://10.0.0.1:2379";
const OPEN_PEERS: &str = "--listen-peer-urls=http://10.0.0.1:2380";
const TLS: &str = "--listen-client-urls=https://0.0.0.0:2379 --advertise-client-urls=https://10.0.0.1:2379";
const TLS_PEERS: &str =
    "--listen-peer-urls=https://10.0.0.1:2380 --initial-advertise-peer-urls=https://10.0.0.1:2380";
const PAIR: &str = "--cert-file=a --key-file=b";
const PEER_PAIR: &str = "--peer-cert-file=a --peer-key-file=b";
const MUTUAL: &str = "--cert-file=a --key-file=b --trusted-ca-file=ca --client-cert-auth";
const MUTUAL_PEERS: &str =
    "--peer-cert-file=a --peer-key-file=b --peer-trusted-ca-file=ca --peer-client-cert-auth";
const SECRET: &str = "--quorate-secret-file=secret";

const CLIENT_DEMANDS: [&str; 4] = [
    "--client-cert-auth",
    "--trusted-ca-file=ca",
    "--client-cert-allowed-hostname=a",
    "--client-crl-file=crl",
];
const PEER_DEMANDS: [&str; 5] = [
    "--peer-client-cert-auth",
    "--peer-trusted-ca-file=ca",
    "--peer-cert-allowed-cn=a",
    "--peer-cert-allowed-hostname=a",
    "--peer-crl-file=crl",
];

/// A word of `parts` that begins with `-` is a flag, and any other is a variable. An empty `file` is not given.
fn outcome(parts: &[&str], file: &str) -> Result<(), Invalid> {
    let words = parts.iter().flat_map(|part| part.split_whitespace()).map(str::to_owned);
    let (mut arguments, variables): (Vec<_>, Vec<_>) = words.partition(|word| word.starts_with('-'));
    let variables: Vec<_> =
        variables.iter().map(|it| it.split_once('=').unwrap()).map(|(a, b)| (a.into(), b.into())).collect();

    let mut stored = tempfile::NamedTempFile::new().unwrap();
    if !file.is_empty() {
        stored.write_all(file.as_bytes()).unwrap();
        arguments.push(format!("--config-file={}", stored.path().display()));
    }
    inspect(flags::parse(&arguments).unwrap().flags, &variables, str::to_owned)?.config.map(drop)
}

#[track_caller]
fn starts(parts: &[&str], file: &str) {
    assert_eq!(outcome(parts, file), Ok(()), "{parts:?} {file}");
}

/// The error must advise `remedy`, or to remove `setting`.
#[track_caller]
fn is_refused(parts: &[&str], file: &str, setting: &str, remedy: &str) {
    let found = outcome(parts, file);
    let Err(Invalid::Unprotected(error)) = found else { panic!("{parts:?} {file}: {found:?}") };
    assert_eq!(error.setting, setting, "{error}");
    assert!(error.remedy.contains(remedy), "{error}");
}

fn name(setting: &str) -> &str {
    setting.split('=').next().unwrap()
}

fn as_variable(flag: &str) -> String {
    let (name, value) = flag.split_once('=').unwrap_or((flag, "true"));
    format!("{}={value}", flags::table::variable_of(&name[2..]))
}

#[test]
fn a_demand_needs_an_https_url() {
    for demand in CLIENT_DEMANDS.into_iter().flat_map(|flag| [flag.to_owned(), as_variable(flag)]) {
        is_refused(&[OPEN, PAIR, &demand], "", name(&demand), "give --listen-client-urls an https URL");
    }
    for demand in PEER_DEMANDS {
        is_refused(
            &[OPEN_PEERS, PEER_PAIR, demand],
            "",
            name(demand),
            "give --listen-peer-urls an https URL",
        );
    }

    let both = "--client-cert-auth and --trusted-ca-file";
    is_refused(
        &[TLS, MUTUAL, "--listen-client-http-urls=http://[::]:2382"],
        "",
        both,
        "--listen-client-http-urls",
    );
    is_refused(
        &[OPEN, MUTUAL, "--listen-client-http-urls=https://[::]:2382"],
        "",
        both,
        "--listen-client-urls",
    );
    is_refused(&[OPEN, SECRET, "--client-cert-auth"], "", "--client-cert-auth", "https");
    let file = "listen-client-urls: http://0.0.0.0:2379\nclient-transport-security: {allowed-cn: [a]}";
    is_refused(&[], file, "client-transport-security.allowed-cn", "give listen-client-urls an https URL");
}

#[test]
fn automatic_tls_enforces_no_demand() {
    for demand in CLIENT_DEMANDS {
        is_refused(&[TLS, "--auto-tls", demand], "", name(demand), "replace --auto-tls by --cert-file");
        is_refused(&[TLS, "--auto-tls", SECRET, demand], "", name(demand), "drop --auto-tls");
    }
    for demand in PEER_DEMANDS {
        is_refused(&[TLS_PEERS, "--peer-auto-tls", demand], "", name(demand), "replace --peer-auto-tls");
    }

    let metrics = "--listen-metrics-urls=https://0.0.0.0:2381 --auto-tls --client-cert-auth";
    is_refused(&[metrics], "", "--client-cert-auth", "replace --auto-tls");
    // Certificate files take precedence.
    starts(&[TLS, TLS_PEERS, MUTUAL, MUTUAL_PEERS, "--auto-tls --peer-auto-tls"], "");
}

#[test]
fn a_demand_needs_a_ca() {
    for (port, demands, ca) in [
        ([TLS, PAIR].join(" "), &CLIENT_DEMANDS[..], "--trusted-ca-file=ca"),
        ([TLS_PEERS, PEER_PAIR].join(" "), &PEER_DEMANDS, "--peer-trusted-ca-file=ca"),
    ] {
        for demand in demands.iter().filter(|demand| **demand != ca) {
            is_refused(&[&port, demand], "", name(demand), name(ca));
            starts(&[&port, demand, ca], "");
        }
    }
}

#[test]
fn a_demand_beside_a_file_must_be_in_the_file_too() {
    for flag in CLIENT_DEMANDS.into_iter().chain(PEER_DEMANDS) {
        let remedy = if flag.contains("crl") { "has no key for" } else { "-transport-security in the" };
        for demand in [flag, &as_variable(flag)] {
            is_refused(&[demand], "name: a", name(demand), remedy);
        }
    }

    let file = "client-transport-security: {trusted-ca-file: /etc//ca, allowed-hostname: [a, b]}";
    starts(&["--client-cert-auth --trusted-ca-file=/etc/ca ETCD_CLIENT_CERT_ALLOWED_HOSTNAME=b,a"], file);
    is_refused(&["--trusted-ca-file=other"], file, "--trusted-ca-file", "set trusted-ca-file under client-");
    is_refused(&["--client-cert-allowed-hostname=a"], file, "--client-cert-allowed-hostname", "set allowed-");
}

#[test]
fn a_misplaced_misspelled_or_repeated_setting_is_refused() {
    for (file, setting, remedy) in [
        (
            "client-cert-auth: true",
            "client-cert-auth",
            "set client-cert-auth under client-transport-security",
        ),
        ("peer-cert-allowed-cn: [a]", "peer-cert-allowed-cn", "set allowed-cn under peer-transport-security"),
        ("peer-crl-file: a", "peer-crl-file", "has no key for --peer-crl-file"),
        (
            "peer-transport-security: {peer-trusted-ca-file: a}",
            "peer-transport-security.peer-trusted-ca-file",
            "set trusted-ca-file under peer-transport-security",
        ),
        (
            "tls: {quorate-secret-file: a}",
            "tls.quorate-secret-file",
            "set quorate-secret-file at the top level",
        ),
        ("quorate-root-password: a", "quorate-root-password", "set quorate-root-password-file at the top"),
        (
            "client-transport-security: {client-cert-auth: true}\nclient-transport-security: {cert-file: a}",
            "client-transport-security.client-cert-auth",
            "once",
        ),
        (
            "peer-transport-security: {trusted-ca-file: a, trusted-ca-file: ''}",
            "peer-transport-security.trusted-ca-file",
            "once",
        ),
    ] {
        is_refused(&[], file, setting, remedy);
    }

    for (variable, remedy) in [
        ("ETCD_QUORATE_SECRETS_FILE=a", "set ETCD_QUORATE_SECRET_FILE"),
        ("ETCD_CLIENT_CERT_AUHT=1", "set ETCD_CLIENT_CERT_AUTH"),
        ("ETCD_PEER_TRUSTED_CA=a", "set ETCD_PEER_TRUSTED_CA_FILE"),
        ("ETCD_CLIENT_CERT_ALLOWED_CN=a", "set allowed-cn under client-transport-security"),
    ] {
        is_refused(&[variable], "", name(variable), remedy);
    }
}

#[test]
fn an_ignored_setting_starts_if_it_is_off_or_in_force_anyway() {
    starts(&["--client-cert-auth=false --trusted-ca-file= ETCD_PEER_CLIENT_CERT_AUTH=FALSE"], "name: a");
    starts(&["ETCD_CLIENT_CERT_AUHT=0 ETCD_QUORATE_SECRETS_FILE="], "");
    starts(&[OPEN, "--client-cert-auth=false --trusted-ca-file= --client-cert-allowed-hostname="], "");
    starts(
        &[],
        "client-cert-auth: false\ntrusted-ca-file:\npeer-crl-file: ''\npeer-cert-allowed-cn: []\nother: 1",
    );

    starts(&[SECRET], "tls: {quorate-secret-file: a}\npeer-client-cert-auth: true");
    starts(&["ETCD_ROOT_PASSWORD=a ETCD_QUORATE_ROOT_PASSWORD=a"], "");
    starts(&[TLS, MUTUAL, "ETCD_CLIENT_TRUSTED_CA_FILE=copy"], "");
    // Overriding a merged key is deliberate.
    let merged = "peer-transport-security: &tls {client-cert-auth: true}\n\
                  client-transport-security: {<<: *tls, client-cert-auth: false}";
    starts(&[], merged);
}

#[test]
fn only_a_boolean_can_be_meant_for_a_switch() {
    starts(&["ETCD_CLIENT_CERT_PATH=/etc/app/client.crt"], "");
    is_refused(&["ETCD_CLIENT_CERT_PATH=True"], "", "ETCD_CLIENT_CERT_PATH", "set ETCD_CLIENT_CERT_AUTH");
}

#[test]
fn the_secret_must_be_able_to_protect_its_ports() {
    let secret = name(SECRET);
    is_refused(&["--quorate-secret-file="], "", secret, "give a path");
    is_refused(&["ETCD_QUORATE_SECRET_FILE="], "", "ETCD_QUORATE_SECRET_FILE", "give a path");
    is_refused(&[SECRET, OPEN_PEERS], "", secret, "use https://");
    is_refused(&[SECRET, "--trusted-ca-file=ca"], "", "--trusted-ca-file", "add --cert-file");
    is_refused(&[SECRET, "--peer-cert-allowed-cn=a"], "", "--peer-cert-allowed-cn", "allowed-hostname");
    is_refused(&[SECRET, TLS_PEERS, PEER_PAIR], "", "--peer-cert-file", "--peer-trusted-ca-file");

    let hosts = "--client-cert-allowed-hostname=a";
    is_refused(&[SECRET, hosts], "", name(hosts), "add --client-cert-auth");
    starts(&[SECRET, hosts, "--client-cert-auth --client-crl-file=a --peer-client-cert-auth"], "");
    starts(&[SECRET, TLS, PAIR], "");
    starts(&[SECRET, TLS, PAIR, hosts, "--client-cert-auth"], "");
    is_refused(&[SECRET, TLS, PAIR, hosts], "", name(hosts), "add --client-cert-auth");
    starts(&[SECRET, TLS, TLS_PEERS, MUTUAL, MUTUAL_PEERS], "");
}

#[test]
fn http_starts_on_loopback_on_a_socket_and_beside_https() {
    for urls in [
        "http://localhost:1,http://127.0.0.2:1,http://[::1]:1",
        "unix://etcd:1",
        "http://10.0.0.1:1,https://10.0.0.1:2",
    ] {
        let listen =
            format!("--listen-client-urls={urls} --listen-peer-urls={urls} --advertise-client-urls={urls}");
        starts(&[&listen, MUTUAL, MUTUAL_PEERS], "");
    }
    starts(
        &[TLS, MUTUAL, "--listen-client-http-urls=http://127.0.0.1:2 --listen-metrics-urls=http://0.0.0.0:3"],
        "",
    );
    starts(&["--client-cert-auth --peer-client-cert-auth"], "");
}

#[test]
fn each_step_of_the_conversion_to_a_secret_starts() {
    let both =
        "--listen-client-urls=http://0.0.0.0:2379,https://0.0.0.0:2379 --advertise-client-urls=http://a:2379";
    for step in [
        &[OPEN, OPEN_PEERS, SECRET, "--peer-auto-tls"][..],
        &[TLS, TLS_PEERS, SECRET, "--peer-auto-tls --auto-tls"],
        &[both, OPEN_PEERS, SECRET, "--peer-auto-tls"],
        &[both, TLS_PEERS, SECRET, "--client-cert-auth"],
        &[OPEN, TLS_PEERS, SECRET],
        &[TLS, TLS_PEERS, SECRET],
    ] {
        starts(step, "");
    }
}

#[test]
fn the_runbooks_kubeadm_and_patroni_start() {
    let client = "--listen-client-urls=https://10.0.0.1:2379,http://127.0.0.1:2379 \
                  --advertise-client-urls=https://10.0.0.1:2379,http://127.0.0.1:2379";
    starts(&[OPEN, OPEN_PEERS], "");
    starts(&[client, TLS_PEERS, "--auto-tls --peer-auto-tls"], "");
    starts(&[client, TLS_PEERS, MUTUAL, MUTUAL_PEERS], "");

    let kubeadm = "--name=node --data-dir=/var/lib/etcd --initial-cluster=node=https://10.0.0.1:2380 \
                   --listen-client-urls=https://127.0.0.1:2379,https://10.0.0.1:2379 \
                   --advertise-client-urls=https://10.0.0.1:2379 --listen-metrics-urls=http://127.0.0.1:2381 \
                   --client-cert-auth=true --peer-client-cert-auth=true --snapshot-count=10000 \
                   --experimental-initial-corrupt-check=true --experimental-watch-progress-notify-interval=5s";
    starts(&[TLS_PEERS, MUTUAL, MUTUAL_PEERS, kubeadm], "");

    // Patroni's hosts use plain text, TLS with passwords, or mutual TLS, and often share their variables with etcd.
    let patroni =
        "PATRONI_ETCD3_CACERT=ca ETCD_CACERT=ca ETCD_CERT=a ETCD_KEY=b ETCD_HOSTS=a ETCD_PASSWORD=c";
    starts(&[OPEN, OPEN_PEERS, patroni], "");
    starts(&[TLS, PAIR, OPEN_PEERS, patroni], "");
    starts(&[TLS, TLS_PEERS, MUTUAL, MUTUAL_PEERS, patroni], "");
}

#[test]
fn the_file_that_k3s_writes_starts() {
    let trust = "{cert-file: a, key-file: b, client-cert-auth: true, trusted-ca-file: ca}";
    let file = format!(
        "
advertise-client-urls: https://10.0.0.1:2379
client-transport-security: {trust}
data-dir: /var/lib/rancher/k3s/server/db/etcd
election-timeout: 5000
experimental-initial-corrupt-check: true
experimental-watch-progress-notify-interval: 5000000000
heartbeat-interval: 500
initial-advertise-peer-urls: https://10.0.0.1:2380
initial-cluster: node-1=https://10.0.0.1:2380
initial-cluster-state: new
listen-client-http-urls: https://127.0.0.1:2382
listen-client-urls: https://127.0.0.1:2379,https://10.0.0.1:2379
listen-metrics-urls: http://127.0.0.1:2381
listen-peer-urls: https://127.0.0.1:2380,https://10.0.0.1:2380
log-outputs: [stderr]
logger: zap
name: node-1
peer-transport-security: {trust}
snapshot-count: 10000
socket-options: {{reuse-address: true, reuse-port: true}}
"
    );
    starts(&[], &file);
    // Its option `etcd-arg` adds flags' names as keys at the top level.
    starts(&[], &format!("{file}client-cert-auth: true\npeer-client-cert-auth: true\npeer-auto-tls: false"));
}

#[test]
fn the_variables_of_kubernetes_and_bitnami_start() {
    let services = ["ETCD", "ETCD_CLIENT", "ETCD_PEER", "ETCD_HEADLESS", "ETCD_QUORATE", "QUORATE"].map(|it| {
        format!(
            "{it}_SERVICE_HOST=10.96.0.9 {it}_SERVICE_PORT=2379 {it}_SERVICE_PORT_CLIENT=2379 {it}_SERVICE_PORT_PEER=2380 \
             {it}_PORT=tcp://10.96.0.9:2379 {it}_PORT_2379_TCP_ADDR=10.96.0.9 {it}_PORT_2379_TCP_PROTO=tcp"
        )
    });
    let bitnami = "ALLOW_NONE_AUTHENTICATION=yes ETCD_ON_K8S=yes ETCD_START_FROM_SNAPSHOT=no ETCD_DISASTER_RECOVERY=no \
                   ETCD_CLUSTER_DOMAIN=a ETCD_CONF_FILE=a ETCD_NEW_MEMBERS_ENV_FILE=a ETCD_DAEMON_USER=etcd \
                   ETCD_AUTO_TLS=false ETCD_PEER_AUTO_TLS=false ETCD_CLIENT_CERT_AUTH=false ETCD_TRUSTED_CA_FILE= \
                   ETCD_CERT_FILE= ETCD_KEY_FILE= ETCD_ROOT_PASSWORD= ETCD_EXTRA_AUTH_FLAGS=";
    for file in ["", "listen-client-urls: http://0.0.0.0:2379"] {
        starts(&[OPEN, OPEN_PEERS, &services.join(" "), bitnami], file);
    }
}

#[test]
fn a_ca_file_demands_nothing_of_an_http_url_if_the_switch_is_set_to_false() {
    starts(&[OPEN_PEERS, "--peer-trusted-ca-file=ca --peer-client-cert-auth=false"], "");
    let file = "listen-peer-urls: http://10.0.0.1:2380\npeer-transport-security:\n  trusted-ca-file: ca\n";
    assert!(outcome(&[], file).is_err());
    starts(&[], &format!("{file}  client-cert-auth: false\n"));
}
