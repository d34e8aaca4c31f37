//! Warnings about certificates that expire and revocation lists that are out of date.

use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use std::fs;
use tls::{ExpiryMonitor, KeyPairFiles, Settings, Warning};

const DAY: i64 = 86_400;
const START_OF_2020: i64 = 1_577_836_800;

/// Returns a certificate that expires at the start of `year`, and its key.
fn certificate(year: i32) -> [String; 2] {
    let mut params = CertificateParams::default();
    let key = KeyPair::generate().unwrap();
    params.not_after = date_time_ymd(year, 1, 1);
    [params.self_signed(&key).unwrap().pem(), key.serialize_pem()]
}

#[test]
fn each_threshold_warns_once_until_the_pair_is_renewed() {
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path();
    let pair = KeyPairFiles { certificate: directory.join("cert"), key: directory.join("key") };
    let [leaf, key] = certificate(2030);
    let [issuer, _] = certificate(2020);
    fs::write(&pair.certificate, leaf + &issuer).unwrap();
    fs::write(&pair.key, key).unwrap();
    let settings = Settings { certificate: Some(pair.clone()), ..Settings::default() };
    let mut monitor = ExpiryMonitor::new([&settings, &settings]);
    let mut warned = Vec::new();
    for days in (-3..40).rev() {
        let warnings = monitor.check(START_OF_2020 - days * DAY + 1);
        warned.extend(warnings.iter().map(|(_, warning)| (days, matches!(warning, Warning::Expired { .. }))));
    }
    assert_eq!(warned, [(30, false), (7, false), (1, false), (0, true)]);
    let [renewed, key] = certificate(2021);
    for (path, content, days) in [(&pair.certificate, renewed, -1), (&pair.key, key + "\n", 365)] {
        fs::write(path, content).unwrap();
        assert_eq!(monitor.check(START_OF_2020 + 1), []);
        let left = monitor.time_left(START_OF_2020 + 1).map(|(path, left)| (path, left.days));
        assert_eq!(Vec::from_iter(left), [(&*pair.certificate, days)]);
    }
}

#[test]
fn a_list_that_is_out_of_date_or_unusable_is_warned_of() {
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path();
    let case = crate::golden::cases().into_iter().find(|case| case.fields["case"] == "CRL: PEM").unwrap();
    let mut monitor = ExpiryMonitor::new([&case.write(directory)]);
    let path = directory.join("crl");
    assert_eq!(monitor.check(START_OF_2020), []);
    let out_of_date = Warning::ListOutOfDate { next_update: "2020-01-01T00:00:00Z".into() };
    assert_eq!(monitor.check(START_OF_2020 + 1), [(&*path, out_of_date)]);
    assert_eq!(monitor.check(START_OF_2020 + DAY), []);
    fs::remove_dir_all(directory).unwrap();
    assert!(matches!(monitor.check(START_OF_2020)[..], [(_, Warning::ListUnusable { .. })]));
}

#[test]
fn a_self_signed_validity_that_overflows_is_an_error() {
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path();
    for years in [1 << 20, 1 << 40, u64::MAX] {
        let error = tls::self_signed(directory, &[], years).unwrap_err();
        assert_eq!(error, format!("certificates cannot be valid for {years} years"));
    }
}

#[test]
fn a_self_signed_certificate_has_no_empty_name() {
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path();
    let settings = tls::self_signed(directory, &[String::new(), "a".to_owned()], 1).unwrap();
    let certificate = pem::parse(fs::read(settings.certificate.unwrap().certificate).unwrap()).unwrap();
    // In DER: a sequence that holds only the DNS name `a`.
    assert!(certificate.contents().windows(5).any(|bytes| bytes == b"\x30\x03\x82\x01a"));
}

#[test]
fn a_self_signed_pair_is_made_again_only_if_a_file_is_not_whole() {
    let temporary = tempfile::tempdir().unwrap();
    let directory = temporary.path();
    let files = ["cert.pem", "key.pem"].map(|name| directory.join(name));
    let load = || {
        tls::self_signed(directory, &["localhost".into()], 1).unwrap();
        files.each_ref().map(|path| fs::read(path).unwrap())
    };
    for (at, path) in files.iter().enumerate() {
        for kept in [0, 100] {
            let old = load();
            assert_eq!(load(), old);
            fs::write(path, &old[at][..kept]).unwrap();
            let new = load();
            assert!(new.iter().zip(&old).all(|(new, old)| new != old && new.ends_with(b"-----\n")));
        }
    }
}
