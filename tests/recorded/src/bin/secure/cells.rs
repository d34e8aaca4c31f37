//! The test matrix of server TLS configurations and clients. The expected results come from running Go etcd.

use crate::certificates::Files;
use kit::Member;
use std::slice::from_ref;
use tls::{KeyPairFiles, Settings};

/// Known differences from Go, as a prefix of the case's name and a reason.
pub const DIFFERENCES: &[(&str, &str)] = &[];

/// One server configuration, and the clients that are tried against it.
pub struct Cell {
    pub name: &'static str,
    flags: Vec<String>,
    pub clients: Vec<(&'static str, Client)>,
}

#[derive(Clone, Debug)]
pub enum Client {
    /// `etcdctl get` with these flags.
    Ctl(Vec<String>),
    /// A request to the peer port, as another member makes it.
    Get(Box<Settings>),
}

impl Cell {
    /// Sets the server's URLs and flags. The server listens for clients on `port` and for peers on `port + 1`. It also has a
    /// second client port, `port + 4`, which never uses TLS.
    pub fn configure(&self, server: &mut Member, port: u16) {
        let secure = self.flags.iter().any(|flag| flag.starts_with("--peer-cert-file"));
        let client = format!("https://127.0.0.1:{port}");
        let plain = format!("http://127.0.0.1:{}", port + 4);
        let without = self.flags.is_empty() || secure;
        let peer = format!("{}://127.0.0.1:{}", if secure { "https" } else { "http" }, port + 1);
        let client = if without { format!("http://127.0.0.1:{port}") } else { client };
        server.client_urls = vec![client, plain];
        server.peer_urls = vec![peer];
        server.flags.clone_from(&self.flags);
    }
}

pub fn all(files: &Files) -> Vec<Cell> {
    let file = |flag: &str, name: &str| format!("--{flag}={}", files.path(name));
    let pair = |prefix: &str, name: &str| {
        vec![
            file(&format!("{prefix}cert-file"), &format!("{name}.pem")),
            file(&format!("{prefix}key-file"), &format!("{name}.key")),
        ]
    };
    let ctl = |flags: Vec<String>| Client::Ctl(flags);
    let with = |name: &str| {
        ctl(vec![
            file("cacert", "ca.pem"),
            file("cert", &format!("{name}.pem")),
            file("key", &format!("{name}.key")),
        ])
    };
    let anonymous = || {
        vec![
            ("the right authority", ctl(vec![file("cacert", "ca.pem")])),
            ("another authority", ctl(vec![file("cacert", "other-ca.pem")])),
            ("no authority", ctl(vec![])),
            ("no verification", ctl(vec!["--insecure-skip-tls-verify".into()])),
        ]
    };
    let all_clients = || {
        let mut clients = anonymous();
        clients.extend([
            ("alice", with("alice")),
            ("bob", with("bob")),
            ("revoked", with("revoked")),
            ("expired", with("expired")),
            ("an untrusted certificate", with("stranger")),
            ("a certificate for servers", with("only-server")),
        ]);
        clients
    };
    let server = |name, more: &[String], clients| {
        let mut flags = pair("", "server");
        flags.extend_from_slice(more);
        Cell { name, flags, clients }
    };
    let mutual = file("trusted-ca-file", "ca.pem");
    let suites = |suite: &str| [format!("--cipher-suites={suite}"), "--tls-max-version=TLS1.2".into()];
    let mut cells = vec![
        Cell { name: "plain", flags: Vec::new(), clients: anonymous() },
        Cell { name: "automatic", flags: vec!["--auto-tls".into()], clients: all_clients() },
        server("a certificate", &[], all_clients()),
        server("mutual", from_ref(&mutual), all_clients()),
        server("mutual by flag", &[mutual.clone(), "--client-cert-auth".into()], all_clients()),
        server(
            "allowed host",
            &[mutual.clone(), "--client-cert-allowed-hostname=b.invalid".into()],
            all_clients(),
        ),
        server("revoked", &[mutual.clone(), file("client-crl-file", "revoked.crl")], all_clients()),
        server(
            "missing revocation list",
            &[mutual.clone(), file("client-crl-file", "missing.crl")],
            all_clients(),
        ),
        server("TLS 1.2", &[mutual.clone(), "--tls-max-version=TLS1.2".into()], all_clients()),
        server("TLS 1.3", &[mutual, "--tls-min-version=TLS1.3".into()], all_clients()),
        server("a suite", &suites("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"), anonymous()),
        server("a suite for other keys", &suites("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"), anonymous()),
        Cell { name: "elsewhere", flags: pair("", "elsewhere"), clients: anonymous() },
        Cell { name: "expired", flags: pair("", "expired"), clients: anonymous() },
    ];
    cells.extend(between_members(files, &pair, &file));
    cells
}

fn between_members(
    files: &Files,
    pair: &impl Fn(&str, &str) -> Vec<String>,
    file: &impl Fn(&str, &str) -> String,
) -> Vec<Cell> {
    let get = |name: &str| {
        let path = |extension| files.dir.join(format!("{name}.{extension}"));
        let pair = (!name.is_empty()).then(|| KeyPairFiles { certificate: path("pem"), key: path("key") });
        Client::Get(Box::new(Settings {
            certificate: pair,
            ca_file: Some(files.dir.join("ca.pem")),
            ..Settings::default()
        }))
    };
    let members = || {
        vec![
            ("without a certificate", get("")),
            ("alice", get("alice")),
            ("from here", get("here")),
            ("from a host that is here", get("local")),
            ("from elsewhere", get("elsewhere")),
            ("from no host", get("bob")),
            ("revoked", get("revoked")),
            ("an untrusted certificate", get("stranger")),
        ]
    };
    let member = |name, more: &[String]| {
        let mut flags = pair("peer-", "server");
        flags.extend_from_slice(more);
        Cell { name, flags, clients: members() }
    };
    let mutual = file("peer-trusted-ca-file", "ca.pem");
    vec![
        member("members, a certificate", &[]),
        member("members, mutual", from_ref(&mutual)),
        member("members, any origin", &[mutual.clone(), "--peer-skip-client-san-verification".into()]),
        member("members, allowed name", &[mutual.clone(), "--peer-cert-allowed-cn=alice,server".into()]),
        member("members, allowed host", &[mutual.clone(), "--peer-cert-allowed-hostname=localhost".into()]),
        member("members, revoked", &[mutual.clone(), file("peer-crl-file", "revoked.crl")]),
        member("members, missing revocation list", &[mutual, file("peer-crl-file", "missing.crl")]),
    ]
}
