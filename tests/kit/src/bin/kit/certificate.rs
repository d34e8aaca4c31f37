//! `kit certificate`: issues or renews a certificate.

use crate::Result;
use arguments::{Arguments, Syntax};
use kit::certificates;
use rcgen::{BasicConstraints, IsCa, KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_RSA_SHA256, SignatureAlgorithm};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

pub fn run(words: &[String]) -> Result<()> {
    let options = &["output", "authority", "common-name", "days"];
    let syntax = Syntax { switches: &["rsa"], options, lists: &[], has_operands: true };
    let arguments = Arguments::parse(words.to_vec(), syntax)?;
    let output: PathBuf = arguments.required("output")?;
    let key = key_of(&output, if arguments.has("rsa") { &PKCS_RSA_SHA256 } else { &PKCS_ECDSA_P256_SHA256 })?;

    let mut params = certificates::request(arguments.operands(), arguments.text("common-name"))?;
    params.not_before = rcgen::date_time_ymd(1970, 1, 1) + UNIX_EPOCH.elapsed()?;
    params.not_after = params.not_before + DAY * arguments.value_or::<u32>("days", 365)?;

    let certificate = if let Some(path) = arguments.value::<PathBuf>("authority")? {
        let name = path.file_stem().unwrap_or_default().to_string_lossy();
        let authority = certificates::authority(&name, key_of(&path, &PKCS_ECDSA_P256_SHA256)?)?;
        if !path.exists() {
            fs::write(&path, authority.pem())?;
        }
        params.signed_by(&key, &authority)?
    } else {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.self_signed(&key)?
    };
    Ok(fs::write(output, certificate.pem())?)
}

/// Reads the key beside a certificate. A missing key is generated first.
fn key_of(certificate: &Path, algorithm: &'static SignatureAlgorithm) -> Result<KeyPair> {
    let path = certificate.with_extension("key");
    if !path.exists() {
        fs::write(&path, KeyPair::generate_for(algorithm)?.serialize_pem())?;
    }
    Ok(KeyPair::from_pem(&fs::read_to_string(path)?)?)
}
