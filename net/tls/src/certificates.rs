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
use pem::Pem;
use rustls::{crypto::CryptoProvider, pki_types::CertificateDer, sign::CertifiedKey};
use std::{env, fs, mem::discriminant, path::Path};

const NO_PEM: &str = "tls: failed to find any PEM data in certificate input";

pub(crate) fn key_pair(pair: &KeyPairFiles, provider: &CryptoProvider) -> Result<CertifiedKey, String> {
    let certificate_file = pair.certificate.display();
    let key_file = pair.key.display();
    if pair.certificate.is_empty() || pair.key.is_empty() {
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
        pem_blocks::parse(file)?.into_iter().partition(|block| block.tag() == "CERTIFICATE");
    if let Some(leaf) = chain.first() {
        let leaf = Certificate::parse(leaf.contents())?;
        // The other side judges the further certificates, but no side can read one that has lost a line.
        if let Some(index) = chain.iter().position(|block| Reader(block.contents()).sequence().is_none()) {
            return Err(format!("x509: malformed certificate (certificate {})", index + 1));
        }
        return Ok((leaf, chain.into_iter().map(|block| block.into_contents().into()).collect()));
    }

    let labels: Vec<&str> = others.iter().map(Pem::tag).collect();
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

/// Loads the root certificates of a CA file, or the system's roots if `path` is `None`. As in etcd, a certificate counts
/// whatever its label is. Other blocks are skipped, unless their label says that they are certificates.
pub(crate) fn authorities(path: Option<&Path>) -> Result<Vec<Certificate>, String> {
    let Some(path) = path else { return Ok(system_roots()) };

    load(path, |file| {
        let mut roots = Vec::new();
        for (number, block) in (1..).zip(pem_blocks::parse(file)?) {
            match Certificate::parse(block.contents()) {
                Ok(root) if !roots.contains(&root) => roots.push(root),
                Err(cause) if block.tag().ends_with("CERTIFICATE") => {
                    return Err(format!("{cause} (PEM block {number}, {:?})", block.tag()));
                }
                _ => {}
            }
        }

        // Refuse a file without certificates: a file that is being rewritten is empty for a moment, and must not
        // replace the roots in use.
        if roots.is_empty() { Err(NO_PEM.into()) } else { Ok(roots) }
    })
}

/// As in Go, unusable certificates of the system are skipped.
fn system_roots() -> Vec<Certificate> {
    let system = rustls_native_certs::load_native_certs().certs;
    let mut roots: Vec<_> = system.iter().flat_map(|der| Certificate::parse(der)).collect();

    // People write the file of this variable, and the library above misses a block that does not begin a line.
    let blocks = env::var_os("SSL_CERT_FILE").and_then(|path| load(path.as_ref(), pem_blocks::parse).ok());
    for block in blocks.iter().flatten().filter(|block| block.tag() == "CERTIFICATE") {
        roots.extend(Certificate::parse(block.contents()).ok().filter(|root| !roots.contains(root)));
    }
    roots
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
        pem_blocks::parse(file)?.into_iter().filter(|block| block.tag() == "X509 CRL").collect();
    if blocks.is_empty() {
        return Err("the file is PEM, but has no block \"X509 CRL\"".into());
    }

    let mut merged = RevocationList::default();
    for (number, block) in (1..).zip(blocks) {
        let list = revocation::parse(block.contents()).map_err(|cause| format!("{cause} (list {number})"))?;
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
