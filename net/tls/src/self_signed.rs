//! Generates the self-signed certificates of `--auto-tls`. They provide encryption, but no authentication.

use crate::{KeyPairFiles, Settings};
use aws_lc_rs::{
    encoding::{AsDer, EcPrivateKeyRfc5915Der},
    signature::{ECDSA_P521_SHA512_ASN1_SIGNING, EcdsaKeyPair},
};
use pem::{EncodeConfig, LineEnding, Pem};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P521_SHA512,
};
use std::{
    fs::{self, DirBuilder, OpenOptions},
    io::{self, ErrorKind, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::Path,
};
use time::{Duration, OffsetDateTime};

const CERTIFICATE: &str = "cert.pem";
const KEY: &str = "key.pem";

/// Returns settings for the key pair in `directory`, and generates the pair if a file is missing, empty or cut short.
/// As in etcd, an existing pair is reused without checking its hosts or dates. `hosts` are DNS names or IP addresses; a
/// year is 365 days.
///
/// # Errors
/// `years` is 0 or too large, or the pair cannot be generated or written.
pub fn self_signed(directory: &Path, hosts: &[String], years: u64) -> Result<Settings, String> {
    if years == 0 {
        return Err("selfSignedCertValidity is invalid,it should be greater than 0".into());
    }

    let directory = std::path::absolute(directory).map_err(failed("resolve", directory))?;
    let pair = KeyPairFiles { certificate: directory.join(CERTIFICATE), key: directory.join(KEY) };
    if !(is_whole(&pair.certificate)? && is_whole(&pair.key)?) {
        generate(&directory, &pair, hosts, years)?;
    }
    Ok(Settings { certificate: Some(pair), insecure_skip_verify: true, ..Settings::default() })
}

fn failed(operation: &str, path: &Path) -> impl FnOnce(io::Error) -> String {
    move |error| format!("{operation} {}: {}", path.display(), notation::os_error(&error))
}

/// True if the file holds a complete PEM block. Go etcd does not sync these files, so a power loss can empty them.
fn is_whole(path: &Path) -> Result<bool, String> {
    match fs::read(path) {
        Ok(bytes) => Ok(pem::parse(bytes).is_ok()),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(false),
        Err(error) => Err(failed("open", path)(error)),
    }
}

fn generate(directory: &Path, pair: &KeyPairFiles, hosts: &[String], years: u64) -> Result<(), String> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(directory);
    created.map_err(failed("mkdir", directory))?;

    let now = OffsetDateTime::now_utc();
    let seconds = i64::try_from(years).ok().and_then(|years| years.checked_mul(365 * 86_400));
    let end = seconds.and_then(|seconds| now.checked_add(Duration::seconds(seconds)));
    let end = end.ok_or_else(|| format!("certificates cannot be valid for {years} years"))?;
    log::warn!("certificate-validity-bound-not-after":% = end; "automatically generate certificates");

    let refused = |error: rcgen::Error| format!("cannot generate x509 certificate: {error}");
    let key = KeyPair::generate_for(&PKCS_ECDSA_P521_SHA512).map_err(refused)?;
    // The URL of a Unix socket may have no host, and an empty name makes a certificate invalid.
    let hosts: Vec<String> = hosts.iter().filter(|host| !host.is_empty()).cloned().collect();
    let mut params = CertificateParams::new(hosts).map_err(refused)?;
    params.not_before = now;
    params.not_after = end;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "etcd");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages =
        vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment, KeyUsagePurpose::CrlSign];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let certificate = params.self_signed(&key).map_err(refused)?;

    // After a crash between the two writes the key is missing, so the next start generates both files again.
    remove(&pair.key)?;
    sync(directory)?;
    write(&pair.certificate, "CERTIFICATE", certificate.der(), 0o644)?;
    sync(directory)?;
    log::info!(path:% = pair.certificate.display(); "created cert file");

    write(&pair.key, "EC PRIVATE KEY", &sec1(&key)?, 0o600)?;
    log::info!(path:% = pair.key.display(); "created key file");
    Ok(())
}

/// Encodes the key in SEC 1, the format that Go etcd writes and that all its releases read.
fn sec1(key: &KeyPair) -> Result<Vec<u8>, String> {
    let unusable = "cannot generate ECDSA key".to_owned();
    let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P521_SHA512_ASN1_SIGNING, key.serialized_der());
    let der: Result<EcPrivateKeyRfc5915Der, _> = pair.map_err(|_| unusable.clone())?.private_key().as_der();
    der.map(|der| der.as_ref().to_vec()).map_err(|_| unusable)
}

fn write(path: &Path, tag: &str, der: &[u8], mode: u32) -> Result<(), String> {
    let text = pem::encode_config(&Pem::new(tag, der), EncodeConfig::new().set_line_ending(LineEnding::LF));
    // Write to a temporary file and rename it, so that a crash cannot leave a partial file for the next start.
    let create =
        |temporary: &Path| OpenOptions::new().write(true).create_new(true).mode(mode).open(temporary);
    let directory = path.parent().expect("the path is absolute");
    let mut file = tempfile::Builder::new().make_in(directory, create).map_err(failed("open", path))?;
    file.as_file_mut().write_all(text.as_bytes()).map_err(failed("write", path))?;
    file.as_file().sync_all().map_err(failed("sync", path))?;
    file.persist(path).map(drop).map_err(|failure| failed("rename", path)(failure.error))
}

fn remove(path: &Path) -> Result<(), String> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(failed("remove", path)(error)),
        _ => Ok(()),
    }
}

fn sync(directory: &Path) -> Result<(), String> {
    fs::File::open(directory).and_then(|file| file.sync_all()).map_err(failed("sync", directory))
}
