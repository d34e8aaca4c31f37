//! The secret's file, its derivation, and the handshakes and connections that it admits.

use crate::handshake::chains;
use std::{
    fs,
    sync::Arc,
    time::{Duration, Instant},
};
use tempfile::NamedTempFile;
use tls::{
    Acceptor, Connector, Settings, Standing,
    secret::{Identity, Keyring, Port, Usage, generate},
};

fn vector(name: &str) -> &'static str {
    include_str!("../../golden/secret.txt").lines().find_map(|line| line.strip_prefix(name)).unwrap().trim()
}

fn open(text: &str) -> Result<(Arc<Keyring>, NamedTempFile), String> {
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, text).unwrap();
    Ok((Keyring::open(file.path())?, file))
}

fn settings(keyring: &Arc<Keyring>, port: Port, usage: Usage) -> Settings {
    Settings { identity: Some(Identity::new(keyring.clone(), port, usage)), ..Settings::default() }
}

const MEMBER: Usage = Usage::Member { hosts: Vec::new() };
const CLIENT: Usage = Usage::Client { user: None };

/// A client that connects whatever the server shows.
fn careless(settings: Settings) -> Connector {
    Connector::new(Settings { insecure_skip_verify: true, ..settings }, &[]).unwrap()
}

#[test]
fn the_derivation_never_changes() {
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let secrets = open(vector("secret")).unwrap().0.secrets();
    assert_eq!(secrets.fingerprints(), [vector("fingerprint")]);
    for (port, name) in [(Port::Client, "client"), (Port::Peer, "peer")] {
        let certificate = hex(secrets.signer().authority(port).certificate());
        // A chain needs the same bytes, so the test pins the name's encoding too.
        let common = format!("Quorate {name} CA {}", vector("fingerprint"));
        let length = common.len();
        let text = hex(common.as_bytes());
        let subject = format!(
            "30{:02x}3110300e060355040a0c07{}31{:02x}30{:02x}06035504030c{length:02x}{text}",
            length + 29,
            hex(b"Quorate"),
            length + 9,
            length + 7
        );
        assert!(certificate.contains(&(subject + vector(&format!("{name}-public-key")))), "{certificate}");
        assert!(certificate.contains(vector(&format!("{name}-key-id"))), "{certificate}");
    }
}

#[test]
fn an_editor_changes_nothing() {
    let text = format!("\u{feff}\r\n {0}\t\r\n\n\u{feff}{0}", vector("secret"));
    assert_eq!(open(&text).unwrap().0.secrets().fingerprints(), [vector("fingerprint")]);
}

#[test]
fn a_bad_file_is_explained_and_not_quoted() {
    let good = vector("secret");
    for (text, cause) in [
        (" \n".to_owned(), "it is empty"),
        (good[..50].to_owned(), "line 1 is too short"),
        (good.replace("0a0b", "0b0a"), "line 1 is mistyped"),
        (good.replace("0a0b", "0éb"), "line 1 is mistyped"),
        (format!("{good}\n\nhunter2"), "line 3 does not begin"),
        (good.repeat(2), "two secrets"),
        (good.repeat(100), "more than 4096 bytes"),
    ] {
        let error = open(&text).unwrap_err();
        assert!(error.contains(cause) && error.contains("quorate secret new"), "{error}");
        assert!(!error.contains("010203") && !error.contains("hunter2"), "{error}");
    }
    assert!(!Keyring::open(good.as_ref()).unwrap_err().contains("010203"));
}

#[test]
fn a_port_admits_only_its_own_ca() {
    let [(one, _a), (same, _b), (other, _c)] =
        [vector("secret"), vector("secret"), &generate().unwrap()].map(|text| open(text).unwrap());
    let peer_port = Acceptor::new(settings(&one, Port::Peer, MEMBER)).unwrap();
    let strict = |settings| Connector::new(settings, &[]).unwrap();
    chains(&strict(settings(&same, Port::Peer, MEMBER)), &peer_port).unwrap();
    for (connector, cause) in [
        (strict(settings(&other, Port::Peer, MEMBER)), "another secret"),
        (careless(settings(&other, Port::Peer, MEMBER)), "another secret"),
        (careless(settings(&same, Port::Client, CLIENT)), "for the other port"),
        (careless(Settings::default()), "didn't provide a certificate"),
    ] {
        assert!(chains(&connector, &peer_port).unwrap_err().contains(cause), "{cause}");
    }
    let impostor = Acceptor::new(settings(&one, Port::Client, CLIENT)).unwrap();
    assert!(
        chains(&strict(settings(&same, Port::Client, CLIENT)), &impostor).unwrap_err().contains("key usage")
    );
}

#[test]
fn a_connection_outlasts_its_secret_only_by_the_grace_period() {
    let old = vector("secret");
    let new = generate().unwrap();
    let [(keyring, file), (clients, _file)] = [old, old].map(|text| open(text).unwrap());
    let acceptor = Acceptor::new(settings(&keyring, Port::Client, MEMBER)).unwrap();
    let client = careless(settings(&clients, Port::Client, CLIENT));
    let mut pass = acceptor.pass().unwrap();
    let start = Instant::now();
    pass.admit(Some(&chains(&client, &acceptor).unwrap().client));
    assert!(!pass.needs_authentication());
    assert_eq!(keyring.secrets().signer().clients.connections(), 1);
    for (text, seconds, standing, opens) in [
        ("half a fi", 0, Standing::Current, true),
        (&format!("{new}\n{old}"), 10, Standing::Outdated, true),
        (&new, 19, Standing::Outdated, false),
        (&new, 20, Standing::Withdrawn, false),
        (&new, 24, Standing::Withdrawn, false),
        (&new, 25, Standing::Ended, false),
    ] {
        fs::write(&file, text).unwrap();
        assert_eq!(chains(&client, &acceptor).is_ok(), opens);
        let now = start + Duration::from_secs(seconds);
        acceptor.refresh(now);
        assert_eq!(pass.standing(now), standing);
    }
}

#[test]
fn a_client_without_a_certificate_is_shut_out_again() {
    let (keyring, _file) = open(vector("secret")).unwrap();
    let acceptor = Acceptor::new(settings(&keyring, Port::Client, MEMBER)).unwrap();
    let mut pass = acceptor.pass().unwrap();
    for (admits, standing) in [(true, Standing::Current), (false, Standing::Ended)] {
        acceptor.settings().identity.as_ref().unwrap().admit_anonymous(admits);
        assert_eq!(chains(&careless(Settings::default()), &acceptor).is_ok(), admits);
        assert_eq!((pass.is_shut_out(), pass.standing(Instant::now())), (!admits, standing));
        assert!(pass.needs_authentication());
    }
}
