//! The effects of changed files on new handshakes, on open connections, and on a member's check of its own certificate.

use crate::handshake::chains;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType,
    ExtendedKeyUsagePurpose::{self, ClientAuth, ServerAuth},
    IsCa, Issuer, KeyIdMethod, KeyPair, RevokedCertParams, date_time_ymd,
};
use std::{
    fs,
    sync::Arc,
    time::{Duration, Instant},
};
use tempfile::TempDir;
use tls::{
    Acceptor, Connector, KeyPairFiles, Pass, PeerCheck, Settings,
    Standing::{self, Current, Ended, Outdated, Withdrawn},
};

const BOTH: &[ExtendedKeyUsagePurpose] = &[ServerAuth, ClientAuth];

struct Ca {
    params: CertificateParams,
    key: KeyPair,
}

impl Ca {
    fn new(name: &str) -> Ca {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Ca { params, key: KeyPair::generate().unwrap() }
    }

    fn pem(&self) -> String {
        encode("CERTIFICATE", self.params.self_signed(&self.key).unwrap().der())
    }

    fn issuer(&self) -> Issuer<'_, &KeyPair> {
        Issuer::from_params(&self.params, &self.key)
    }

    fn list(&self, serials: &[u64]) -> String {
        let date = date_time_ymd(2020, 1, 1);
        let revoke = |serial: &u64| RevokedCertParams {
            serial_number: (*serial).into(),
            revocation_time: date,
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: date,
            next_update: date_time_ymd(2100, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: serials.iter().map(revoke).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        encode("X509 CRL", list.signed_by(&self.issuer()).unwrap().der())
    }
}

fn encode(label: &str, der: &[u8]) -> String {
    pem::encode(&pem::Pem::new(label, der)).replace('\r', "")
}

/// A member with its own files, for the host `a`.
struct Host {
    files: Files,
    acceptor: Arc<Acceptor>,
    connector: Arc<Connector>,
    now: Instant,
}

struct Files(TempDir);

impl Files {
    fn write(&self, name: &str, text: &str) {
        // A new inode makes the change visible, however coarse the file system's clock is.
        fs::write(self.0.path().join("next"), text).unwrap();
        fs::rename(self.0.path().join("next"), self.0.path().join(name)).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.path().join(name)).unwrap()
    }

    fn issue(&self, ca: &Ca, serial: u64, usages: &[ExtendedKeyUsagePurpose]) {
        let mut params = CertificateParams::new(["a".to_owned()]).unwrap();
        params.serial_number = Some(serial.into());
        params.extended_key_usages = usages.to_vec();
        let key = KeyPair::generate().unwrap();
        self.write("cert", &encode("CERTIFICATE", params.signed_by(&key, &ca.issuer()).unwrap().der()));
        self.write("key", &encode("PRIVATE KEY", &key.serialize_der()));
    }
}

impl Host {
    fn new(ca: &Ca, serial: u64, trusted: &str) -> Host {
        let files = Files(TempDir::new().unwrap());
        files.issue(ca, serial, BOTH);
        files.write("ca", trusted);
        files.write("crl", &ca.list(&[]));

        let path = |name| files.0.path().join(name);
        let settings = Settings {
            certificate: Some(KeyPairFiles { certificate: path("cert"), key: path("key") }),
            ca_file: Some(path("ca")),
            crl_file: Some(path("crl")),
            ..Settings::default()
        };
        let acceptor = Acceptor::new(settings.clone()).unwrap().into();
        Host {
            acceptor,
            connector: Connector::new(settings, &[]).unwrap().into(),
            files,
            now: Instant::now(),
        }
    }

    /// Opens a connection in each direction, and returns this host's passes.
    fn connect(&self, other: &Host) -> Result<[Pass; 2], String> {
        let [mut incoming, mut outgoing] = [self.acceptor.pass().unwrap(), self.connector.pass().unwrap()];
        let dialled = chains(&self.connector, &other.acceptor);
        let accepted = chains(&other.connector, &self.acceptor);
        assert_eq!(dialled.is_ok(), accepted.is_ok(), "{dialled:?}\n{accepted:?}");

        incoming.admit(Some(&accepted?.client));
        outgoing.admit(Some(&dialled?.server));
        Ok([incoming, outgoing])
    }

    /// Lets the seconds pass, with a refresh in each. Returns the standing of both connections.
    fn after(&mut self, seconds: u64, passes: &mut [Pass; 2]) -> Standing {
        let mut standings = [Current; 2];
        for _ in 0..seconds {
            self.now += Duration::from_secs(1);
            self.acceptor.refresh(self.now);
            self.connector.refresh(self.now);
            standings = passes.each_mut().map(|pass| pass.standing(self.now));
        }
        assert_eq!(standings[0], standings[1]);
        standings[0]
    }
}

/// A host that trusts both CAs, and another host from each of them.
fn hosts(kept: &Ca, old: &Ca) -> [Host; 3] {
    let both = kept.pem() + &old.pem();
    [(kept, 1), (kept, 2), (old, 3)].map(|(ca, serial)| Host::new(ca, serial, &both))
}

#[test]
fn a_revocation_or_a_removed_ca_ends_only_its_connections() {
    let [kept, old] = ["kept", "old"].map(Ca::new);
    let namesake = Ca::new("old");
    for (name, text) in [("crl", old.list(&[3])), ("ca", kept.pem()), ("ca", kept.pem() + &namesake.pem())] {
        let [mut host, friend, foe] = hosts(&kept, &old);
        let [mut friends, mut foes] = [&friend, &foe].map(|other| host.connect(other).unwrap());
        assert_eq!(host.after(3, &mut foes), Current);

        // An unusable key holds nothing back.
        host.files.write("key", "");
        host.files.write(name, &text);
        assert_eq!(host.after(2, &mut foes), Withdrawn);
        assert_eq!(host.after(5, &mut foes), Ended);
        assert_eq!(host.after(9, &mut friends), Current);
        assert!(host.connect(&foe).is_err());
        host.connect(&friend).unwrap();
    }
}

#[test]
fn a_handshake_that_ends_after_the_reload_is_reviewed_too() {
    let [kept, old] = ["kept", "old"].map(Ca::new);
    let [mut host, friend, foe] = hosts(&kept, &old);
    let mut friends = host.connect(&friend).unwrap();
    let mut late = [(); 2].map(|()| host.acceptor.pass().unwrap());
    let chain = chains(&foe.connector, &host.acceptor).unwrap().client;

    host.files.write("ca", &kept.pem());
    host.after(3, &mut friends);
    late.iter_mut().for_each(|pass| pass.admit(Some(&chain)));
    assert_eq!(host.after(6, &mut late), Ended);
}

#[test]
fn harmless_and_unfinished_changes_end_no_connection() {
    let [kept, mut old] = ["kept", "old"].map(Ca::new);
    let [mut host, _, other] = hosts(&kept, &old);
    let mut passes = host.connect(&other).unwrap();
    let both = host.files.read("ca");
    host.after(3, &mut passes);

    host.files.issue(&kept, 4, BOTH);
    old.params.not_before = date_time_ymd(2200, 1, 1);
    for (name, text, seconds) in [
        ("ca", both.clone() + &Ca::new("added").pem(), 9),
        ("ca", kept.pem() + &old.pem(), 9),
        ("ca", String::new(), 9),
        ("ca", both[..both.len() - 40].to_owned(), 9),
        ("ca", kept.pem(), 1),
        ("ca", both.clone(), 9),
        ("crl", String::new(), 9),
        ("crl", old.list(&[7]), 9),
    ] {
        host.files.write(name, &text);
        for _ in 0..seconds {
            assert_eq!(host.after(1, &mut passes), Current, "{name}: {text}");
        }
    }
}

#[test]
fn a_ca_that_returns_within_the_grace_period_keeps_its_connections() {
    let [kept, old] = ["kept", "old"].map(Ca::new);
    let [mut host, _, other] = hosts(&kept, &old);
    let mut passes = host.connect(&other).unwrap();
    host.files.write("ca", &kept.pem());
    assert_eq!(host.after(3, &mut passes), Withdrawn);

    host.files.write("ca", &(kept.pem() + &old.pem()));
    assert_eq!(host.after(1, &mut host.connect(&other).unwrap()), Current);
    assert_eq!(host.after(9, &mut passes), Current);
}

#[test]
fn a_certificate_from_another_ca_outdates_the_connections() {
    let [new, old] = ["new", "old"].map(Ca::new);
    let [other, _, mut host] = hosts(&new, &old);
    let mut passes = host.connect(&other).unwrap();
    host.after(1, &mut passes);

    host.files.issue(&new, 4, BOTH);
    assert_eq!(host.after(9, &mut passes), Outdated);
    assert_eq!(host.after(1, &mut host.connect(&other).unwrap()), Current);
}

#[test]
fn a_bundle_as_people_write_it_has_all_its_cas() {
    let [kept, old] = ["kept", "old"].map(Ca::new);
    let [host, friend, other] = hosts(&kept, &old);
    let [first, second] = [&kept, &old].map(Ca::pem);
    let further = host.files.read("key") + &kept.list(&[]) + &encode("CERTIFICATE REQUEST", b"x");

    for text in [
        format!("{}{}", first.trim(), second.trim()),
        format!("\u{feff}{first}\u{feff}{second}"),
        format!("{}\u{feff}{second}", first.trim()),
        format!("{}Certificate:\n\n  Data: -----\n{second}the end", first.trim()),
        format!("{first}{further}{second}"),
        format!("{first}{second}").replace('\n', "\r\n"),
        format!("{first}{second}").replace('\n', "\n\n  "),
        format!("{first}{second}").replace('\n', " "),
    ] {
        host.files.write("ca", &text);
        assert!(host.acceptor.refresh(host.now), "{text}");
        host.connect(&friend).unwrap();
        host.connect(&other).unwrap();
    }

    for disabled in [second.replace('\n', "\n# "), second.replace("-----END", "#-----END")] {
        host.files.write("ca", &format!("{first}#{disabled}"));
        assert!(host.connect(&other).is_err(), "{disabled}");
    }
}

#[test]
fn a_damaged_file_is_reported_and_replaces_nothing() {
    let [kept, old] = ["kept", "old"].map(Ca::new);
    let whole = old.pem();
    let lines: Vec<&str> = whole.lines().collect();
    let without = |index| [&lines[..index], &lines[index + 1..]].concat().join("\n") + "\n";

    for name in ["ca", "cert"] {
        for damaged in [without(0), without(2), without(lines.len() - 1), whole.replacen('M', "!", 1)] {
            let [host, _, other] = hosts(&kept, &old);
            let intact = if name == "ca" { kept.pem() } else { host.files.read(name) };
            host.files.write(name, &(intact + &damaged));
            assert!(!host.acceptor.refresh(host.now), "{name}: {damaged}");
            host.connect(&other).unwrap();

            let error = Acceptor::new(host.acceptor.settings().clone()).unwrap_err();
            assert!(error.contains(&format!("/{name}: ")), "{error}");
            assert!(!error.contains(lines[1]), "{error}");
        }
    }
}

#[test]
fn a_damaged_revocation_list_is_reported() {
    let ca = Ca::new("ca");
    let host = Host::new(&ca, 1, &ca.pem());
    assert!(host.acceptor.refresh(host.now));
    host.files.write("crl", &ca.list(&[7])[..100]);
    assert!(!host.acceptor.refresh(host.now));
}

#[test]
fn a_key_is_found_among_further_blocks() {
    let host = Host::new(&Ca::new("a"), 1, &Ca::new("a").pem());
    let [certificate, key] = ["cert", "key"].map(|name| host.files.read(name));
    let file =
        format!("\u{feff}{}{}{key}{certificate}", encode("EC PARAMETERS", b"x").trim(), certificate.trim());
    assert_eq!(tls::private_key_der(file.as_bytes()).unwrap(), tls::private_key_der(key.as_bytes()).unwrap());
    assert_eq!(
        tls::public_key_bytes(file.as_bytes()).unwrap(),
        tls::public_key_bytes(certificate.as_bytes()).unwrap()
    );
}

#[test]
fn a_member_checks_its_own_peer_certificate_at_each_load() {
    let ca = Ca::new("kept");
    let host = Host::new(&ca, 1, &ca.pem());
    host.files.write("crl", &ca.list(&[9]));
    let check_for =
        |name: &str| PeerCheck::new(host.acceptor.clone(), host.connector.clone(), vec![name.into()]);
    assert_eq!(check_for("b").refusal(), Some("as a server: x509: certificate is valid for a, not b"));

    let mut check = check_for("a");
    for (issuer, serial, usages, refusal) in [
        (
            &ca,
            2,
            &[ServerAuth][..],
            Some("as a client: x509: certificate specifies an incompatible key usage"),
        ),
        (&ca, 3, &[ClientAuth], Some("as a server: x509: certificate specifies an incompatible key usage")),
        (&Ca::new("other"), 4, BOTH, Some("as a server: x509: certificate signed by unknown authority")),
        (&ca, 9, BOTH, Some("as a server: transport: certificate serial 09 revoked")),
        (&ca, 5, BOTH, None),
    ] {
        host.files.issue(issuer, serial, usages);
        assert_eq!(check.refusal(), refusal);
    }
}

#[test]
fn a_peer_needs_a_host_if_only_that_tells_it_from_an_application() {
    let [ca, other] = ["ca", "other"].map(Ca::new);
    let [member, application] = [1, 2].map(|serial| Host::new(&ca, serial, &ca.pem()));
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "app");
    application
        .files
        .write("cert", &encode("CERTIFICATE", params.signed_by(&key, &ca.issuer()).unwrap().der()));
    application.files.write("key", &encode("PRIVATE KEY", &key.serialize_der()));

    let own = member.acceptor.settings();
    let admits = |mut peers: Settings, clients_ca: &str| {
        member.files.write("clients", clients_ca);
        peers.exclude_clients_of(&Settings {
            ca_file: Some(member.files.0.path().join("clients")),
            ..Settings::default()
        });
        let acceptor = Acceptor::new(peers).unwrap();
        [&member, &application].map(|host| chains(&host.connector, &acceptor).is_ok())
    };
    assert_eq!(admits(own.clone(), &(other.pem() + &ca.pem())), [true, false]);
    assert_eq!(admits(own.clone(), &other.pem()), [true, true]);
    let client_certificate = application.acceptor.settings().certificate.clone();
    assert_eq!(admits(Settings { client_certificate, ..own.clone() }, &ca.pem()), [true, true]);
    assert_eq!(
        admits(Settings { allowed_names: vec!["app".into()], ..own.clone() }, &ca.pem()),
        [false, true]
    );
}
