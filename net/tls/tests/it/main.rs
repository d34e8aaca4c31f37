//! Checks that this crate accepts and refuses the same certificates as Go etcd, with the same error texts. Go's
//! verdicts are recorded in `golden/verdicts.txt`.

mod expiry;
mod golden;
mod handshake;
mod reload;
mod secret;

use golden::Case;
use rustls::{
    crypto::aws_lc_rs::sign::any_supported_type,
    pki_types::PrivateKeyDer,
    sign::{CertifiedKey, SingleCertAndKey},
};
use std::{collections::BTreeSet, fs, net::Ipv4Addr, sync::Arc};
use tls::{Acceptor, Origin, Settings, Subject, Versions};

/// Cases that Go accepts and this crate refuses; all are listed in `docs/differences.md`. Each pair holds a part of the
/// case's name and a part of this crate's error message.
const STRICTER: [(&str, &str); 8] = [
    ("\"dns:a.test.\" for a.test.", "valid for a.test., not a.test"),
    ("rsa1024", "RSA key of 1024 bits is not supported"),
    ("root with p224", "curve P-224 is not supported"),
    ("too many comparisons", "comparisons with name constraints"),
    ("PEM: damaged block first", "is corrupted or incomplete"),
    ("PEM: open block first", "is corrupted or incomplete"),
    ("PEM: unequal labels first", "is corrupted or incomplete"),
    ("PEM: unpadded block first", "is corrupted or incomplete"),
];

/// The cases that only Go refuses. They are in `docs/differences.md`.
const MORE_LENIENT: [&str; 3] = ["CRL: PEM", "PEM: byte order mark", "PEM: key first"];

/// Cases that both Go and this crate refuse, but with different messages. The pairs have the form of [`STRICTER`].
const REWORDED: [(&str, &str); 2] = [
    ("handshake signed by another key", "tls: invalid signature by the"),
    ("PEM: empty", "failed to find any PEM data"),
];

/// Returns the chain and key that the other side presents in `case`. If rustls cannot load the case's key, the key of
/// `spare` is used instead. The wrong key does no harm, because the certificate of such a case is refused before the
/// handshake signature is checked.
fn presented(case: &Case, spare: &Case) -> Arc<SingleCertAndKey> {
    let load = |case: &Case| any_supported_type(&PrivateKeyDer::Pkcs8(case.ders["key"][0].clone().into()));
    let chain = case.ders["cert"].iter().map(|der| der.clone().into()).collect();
    Arc::new(CertifiedKey::new(chain, load(case).or_else(|_| load(spare)).unwrap()).into())
}

fn judge(role: &str, settings: Settings, presented: Arc<SingleCertAndKey>) -> Result<String, String> {
    let leaf = match role {
        "pair" => return Acceptor::new(Settings { ca_file: None, ..settings }).map(|_| "ok".into()),
        "server" => return handshake::connect(settings, presented).map(|()| "ok".into()),
        _ => handshake::accept(settings, presented)?,
    };
    match (role, Origin::of(&leaf, Ipv4Addr::LOCALHOST.into())) {
        ("member", Origin::Mismatch(_, error)) => Err(error),
        // Go's verdicts were recorded without name servers. Return the error that Go gave when its lookup failed.
        ("member", Origin::NeedsLookup(subject)) => Err(format!(
            "tls: \"127.0.0.1\" does not match any of DNSNames {}",
            notation::quote_list(&subject.hosts)
        )),
        _ => Ok(match Subject::of(&leaf).unwrap().common_name.as_str() {
            "leaf" => "ok".into(),
            name => format!("ok {}", notation::quote(name)),
        }),
    }
}

/// Removes the current time from an error and escapes NUL, as was done when Go's errors were recorded.
fn normalize(error: &str) -> String {
    match error.split_once("current time ") {
        Some((before, after)) => format!("{before}{}", after.split_once(' ').unwrap().1),
        None => error.replace('\0', "\\x00"),
    }
}

fn compare(versions: Versions) {
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path();
    let cases = golden::cases();
    let own = cases[0].write(&directory.join("own")).certificate;
    let mut wrong = Vec::new();
    let mut exceptions_seen = BTreeSet::new();
    for (index, case) in cases.iter().enumerate() {
        let files = case.write(&directory.join(index.to_string()));
        for role in ["pair", "client", "member", "server"] {
            let name = case.fields["case"];
            // Go applies no revocation list to a server. This crate applies it as to a client.
            let go = case.fields[if role == "server" && name.starts_with("CRL: ") { "client" } else { role }];
            let go = if MORE_LENIENT.contains(&name) { "ok" } else { go };
            let certificate = if role == "pair" { &files.certificate } else { &own }.clone();
            let found =
                judge(role, Settings { certificate, versions, ..files.clone() }, presented(case, &cases[0]));
            let go_accepts = go.starts_with("ok");
            let agrees = match &found {
                Ok(verdict) => verdict == go,
                Err(error) if role == "pair" && !error.starts_with(directory.to_str().unwrap()) => false,
                Err(error) if !go_accepts && normalize(error).contains(go) => true,
                Err(error) => {
                    let mut listed = if go_accepts { STRICTER.iter() } else { REWORDED.iter() };
                    let exception = listed.find(|(case, text)| name.contains(case) && error.contains(text));
                    exceptions_seen.extend(exception);
                    exception.is_some()
                }
            };
            if !agrees {
                wrong.push(format!("{name}, as {role}\n  Go:   {go}\n  here: {found:?}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{} verdicts differ:\n{}", wrong.len(), wrong.join("\n"));
    assert_eq!(exceptions_seen, STRICTER.iter().chain(&REWORDED).collect::<BTreeSet<_>>());
}

#[test]
fn verdicts_are_gos_in_tls_1_3() {
    compare(Versions { tls13_only: true, ..Versions::default() });
}

#[test]
fn verdicts_are_gos_in_tls_1_2() {
    compare(Versions { tls12_only: true, ..Versions::default() });
}

#[test]
fn every_list_of_a_pem_file_applies_and_none_is_skipped() {
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path();
    let cases = golden::cases();
    let case = |name| cases.iter().find(|case| case.fields["case"] == name).unwrap();
    let [others, leaf] = ["CRL: others", "CRL: leaf"]
        .map(|name| pem::encode(&pem::Pem::new("X509 CRL", case(name).file("crl").unwrap())));
    let settings = case("CRL: leaf").write(directory);
    for (file, expected) in [
        (format!("a comment\n{others}"), "ok"),
        (format!("{others}{leaf}"), " revoked"),
        (format!("{others}{}", &leaf[..60]), "corrupted or incomplete; repair or remove it"),
        (format!("{others}{}", &leaf[60..]), "corrupted or incomplete; repair or remove it"),
        (leaf.replace("X509 CRL", "CERTIFICATE"), "has no block \"X509 CRL\""),
    ] {
        fs::write(directory.join("crl"), file).unwrap();
        let (Ok(verdict) | Err(verdict)) =
            judge("client", settings.clone(), presented(case("CRL: leaf"), &cases[0]));
        assert!(verdict.ends_with(expected), "{expected}: {verdict}");
    }
}

#[test]
fn unusable_keys_are_explained() {
    let cases = golden::cases();
    let file =
        |name, file| cases.iter().find(|case| case.fields["case"] == name).unwrap().file(file).unwrap();
    for (result, cause) in [
        (tls::private_key_der(&file("key: p256 encrypted with headers", "key")), "is encrypted"),
        (tls::private_key_der(&file("key: p256 encrypted in PKCS #8", "key")), "is encrypted"),
        (tls::private_key_der(&file("valid", "cert")), "found a certificate"),
        (tls::private_key_der(&file("leaf with rsa1024", "key")), "1024 bits"),
        (tls::public_key_bytes(&file("leaf with rsa1024", "cert")), "1024 bits"),
        (tls::public_key_bytes(&file("valid", "key")), "neither a public key"),
    ] {
        assert!(result.as_ref().is_err_and(|error| error.contains(cause)), "{cause}: {result:?}");
    }
}

#[test]
fn damaged_certificates_cause_no_panic() {
    let cases = golden::cases();
    let all: BTreeSet<_> =
        cases.iter().flat_map(|case| case.ders["cert"].iter().chain(&case.ders["ca"])).collect();
    for der in all.into_iter().filter(|der| der.len() < 400).step_by(sample::size(8, 1)) {
        for (index, mask) in (0..der.len()).flat_map(|index| [(index, 1), (index, 0x80), (index, der[index])])
        {
            let mut damaged = der.clone();
            damaged[index] ^= mask;
            Origin::of(&damaged.into(), Ipv4Addr::LOCALHOST.into());
        }
    }
}
