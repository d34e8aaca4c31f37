//! Loads key pairs, CA certificates and revocation lists from files. Every error names the file and the cause.

use crate::{
    KeyPairFiles, keys, pem_blocks,
    x509::{
        Certificate,
        der::Reader,
        revocation::{self, RevocationList},
        signature::PublicKey,
    },
};
use rustls::{crypto::CryptoProvider, pki_types::CertificateDer, sign::CertifiedKey};
use std::{fs, mem::discriminant, path::Path};

const NO_PEM: &str = "tls: failed to find any PEM data in certificate input";

pub(crate) fn key_pair(pair: &KeyPairFiles, provider: &CryptoProvider) -> Result<CertifiedKey, String> {
    let certificate_file = pair.certificate.display();
    let key_file = pair.key.display();
    if pair.certificate.as_os_str().is_empty() || pair.key.as_os_str().is_empty() {
        return Err(format!(
            "KeyFile and CertFile must both be present[key: {key_file}, cert: {certificate_file}]"
        ));
    }

    let (leaf, chain) = load(&pair.certificate, parse_chain)?;
    let key = load(&pair.key, |file| keys::signing_key(file, provider))?;
    leaf.key.kind.check_supported().map_err(|cause| format!("{certificate_file}: tls: {cause}"))?;

    // Check here that the private key matches the certificate. rustls could do that, but its parser refuses
    // certificates that Go accepts.
    let cause = match key.public_key().and_then(|public| PublicKey::read(&mut Reader(&public)).ok()) {
        Some(public) if public == leaf.key => return Ok(CertifiedKey::new(chain, key)),
        Some(public) if discriminant(&public.kind) == discriminant(&leaf.key.kind) => {
            "private key does not match public key"
        }
        _ => "private key type does not match public key type",
    };
    Err(format!("{key_file} and {certificate_file}: tls: {cause}"))
}

/// Returns the parsed leaf and all blocks labelled `CERTIFICATE`.
pub(crate) fn parse_chain(file: &[u8]) -> Result<(Certificate, Vec<CertificateDer<'static>>), String> {
    let (chain, others): (Vec<_>, Vec<_>) =
        pem_blocks::parse(file).into_iter().partition(|block| block.label == "CERTIFICATE");
    if let Some(leaf) = chain.first() {
        return Ok((
            Certificate::parse(&leaf.der)?,
            chain.into_iter().map(|block| block.der.into()).collect(),
        ));
    }

    let labels: Vec<&str> = others.iter().map(|block| block.label.as_str()).collect();
    Err(match labels[..] {
        [] => NO_PEM.into(),
        [label] if label.ends_with("PRIVATE KEY") => {
            "tls: failed to find certificate PEM data in certificate input, but did find a private key; \
             PEM inputs may have been switched"
                .into()
        }
        _ => format!(
            "tls: failed to find \"CERTIFICATE\" PEM block in certificate input \
             after skipping PEM blocks of the following types: [{}]",
            labels.join(" ")
        ),
    })
}

/// Loads the root certificates of a CA file, or the system's roots if `path` is `None`. As in etcd, every PEM block of
/// the file must be a certificate, whatever its label.
pub(crate) fn authorities(path: Option<&Path>) -> Result<Vec<Certificate>, String> {
    let Some(path) = path else {
        let system = rustls_native_certs::load_native_certs().certs;
        return Ok(system.iter().filter_map(|der| Certificate::parse(der).ok()).collect());
    };

    load(path, |file| {
        let mut roots = Vec::new();
        for (number, block) in (1..).zip(pem_blocks::parse(file)) {
            let root = Certificate::parse(&block.der)
                .map_err(|cause| format!("{cause} (PEM block {number}, {:?})", block.label))?;
            if !roots.contains(&root) {
                roots.push(root);
            }
        }

        // Refuse a file without certificates: a file that is being rewritten is empty for a moment, and must not
        // replace the roots in use.
        if roots.is_empty() { Err(NO_PEM.into()) } else { Ok(roots) }
    })
}

/// Loads a revocation list file, which holds either one list in DER, or any number of lists in PEM that are merged.
pub(crate) fn revoked(path: &Path) -> Result<RevocationList, String> {
    load(path, |file| match revocation::parse(file) {
        Err(_) if String::from_utf8_lossy(file).contains("-----BEGIN ") => parse_pem_lists(file),
        der => der,
    })
}

fn parse_pem_lists(file: &[u8]) -> Result<RevocationList, String> {
    let blocks: Vec<_> =
        pem_blocks::parse(file).into_iter().filter(|block| block.label == "X509 CRL").collect();

    // Refuse a file with a damaged list. The PEM parser would skip that list, and its revoked certificates would be
    // accepted. A skipped block shows as extra labels, beyond the two (BEGIN and END) of each parsed block.
    if String::from_utf8_lossy(file).matches(" X509 CRL-").count() != 2 * blocks.len() {
        return Err("a PEM block \"X509 CRL\" is damaged or incomplete".into());
    }
    if blocks.is_empty() {
        return Err("the file is PEM, but has no block \"X509 CRL\"".into());
    }

    let mut merged = RevocationList::default();
    for (number, block) in (1..).zip(blocks) {
        let list = revocation::parse(&block.der).map_err(|cause| format!("{cause} (list {number})"))?;
        merged.serials.extend(list.serials);
        merged.next_update = merged.next_update.into_iter().chain(list.next_update).min();
    }
    Ok(merged)
}

pub(crate) fn load<T>(path: &Path, parse: impl FnOnce(&[u8]) -> Result<T, String>) -> Result<T, String> {
    let file =
        fs::read(path).map_err(|error| format!("open {}: {}", path.display(), notation::os_error(&error)))?;
    parse(&file).map_err(|cause| format!("{}: {cause}", path.display()))
}
