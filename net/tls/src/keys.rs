//! Finds keys in PEM files, for TLS and for signed tokens. If a key is unusable, the error explains why.
//!
//! As in Go, the content of a block decides its format, whatever its label says.

use crate::{
    pem_blocks,
    x509::{
        Certificate,
        der::{INTEGER, OCTET_STRING, Reader, SEQUENCE},
        signature::{KeyKind, PublicKey},
    },
};
use pem::Pem;
use rustls::{crypto::CryptoProvider, pki_types::PrivateKeyDer, sign::SigningKey};
use std::sync::Arc;

const CERTIFICATE_AS_KEY: &str = "found a certificate rather than a key in the PEM for the private key";
const NO_PEM: &str = "failed to find any PEM data in key input";

/// Loads the first private key of a file, which may hold other blocks too.
pub(crate) fn signing_key(file: &[u8], provider: &CryptoProvider) -> Result<Arc<dyn SigningKey>, String> {
    let blocks = pem_blocks::parse(file)?;
    let Some(block) = blocks.iter().find(is_private_key) else {
        let labels: Vec<&str> = blocks.iter().map(Pem::tag).collect();
        return Err(match labels[..] {
            [] => format!("tls: {NO_PEM}"),
            ["CERTIFICATE"] => format!("tls: {CERTIFICATE_AS_KEY}"),
            _ => format!(
                "tls: failed to find PEM block with type ending in \"PRIVATE KEY\" in key input \
                 after skipping PEM blocks of the following types: [{}]",
                labels.join(" ")
            ),
        });
    };

    let failed = |cause: &str| format!("tls: failed to parse private key: {cause}");
    check_private(block).map_err(|cause| failed(&cause))?;

    let der = || block.contents().to_vec();
    let formats = [
        PrivateKeyDer::Pkcs8(der().into()),
        PrivateKeyDer::Pkcs1(der().into()),
        PrivateKeyDer::Sec1(der().into()),
    ];
    formats.into_iter().find_map(|key| provider.key_provider.load_private_key(key).ok()).ok_or_else(|| {
        failed("expected RSA, ECDSA (P-256, P-384, P-521) or Ed25519 in PKCS #1, PKCS #8 or SEC 1")
    })
}

/// Returns the DER of a file's first private key. If no block has the label of one, that is the first block.
///
/// # Errors
/// There is no block, or it holds a certificate, an encrypted key, or an RSA key of an unsupported size.
pub fn private_key_der(file: &[u8]) -> Result<Vec<u8>, String> {
    let blocks = pem_blocks::parse(file)?;
    let block = blocks.iter().find(is_private_key).or(blocks.first()).ok_or(NO_PEM)?;
    check_private(block)?;
    Ok(block.contents().to_vec())
}

/// Returns the first public key in a file: PKCS #1 for RSA, otherwise the encoded point.
///
/// # Errors
/// No block holds a public key or a certificate, or the key is not supported.
pub fn public_key_bytes(file: &[u8]) -> Result<Vec<u8>, String> {
    let blocks = pem_blocks::parse(file)?;
    let label = blocks.first().ok_or(NO_PEM)?.tag();
    let read = |der: &[u8]| {
        PublicKey::read(&mut Reader(der))
            .or_else(|_| Certificate::parse(der).map(|certificate| certificate.key))
            .or_else(|_| KeyKind::parse_rsa(der).map(|kind| PublicKey { kind, bytes: der.to_vec() }))
            .ok()
    };

    let key = blocks.iter().find_map(|block| read(block.contents()));
    let key =
        key.ok_or_else(|| format!("the PEM block {label:?} holds neither a public key nor a certificate"))?;
    key.kind.check_supported()?;
    Ok(key.bytes)
}

fn is_private_key(block: &&Pem) -> bool {
    block.tag() == "PRIVATE KEY" || block.tag().ends_with(" PRIVATE KEY")
}

fn check_private(block: &Pem) -> Result<(), String> {
    // PKCS #8 has a label for a key with a pass phrase, and OpenSSL's older format has a header.
    if block.tag().starts_with("ENCRYPTED") || block.headers().get("DEK-Info").is_some() {
        return Err("the key is encrypted; remove its pass phrase, for example with `openssl pkey`".into());
    }
    if Certificate::parse(block.contents()).is_ok() {
        return Err(CERTIFICATE_AS_KEY.into());
    }
    rsa_bits(block.contents()).map_or(Ok(()), |bits| KeyKind::Rsa { bits }.check_supported())
}

/// Returns the size of a private RSA key in PKCS #1 or PKCS #8.
fn rsa_bits(der: &[u8]) -> Option<usize> {
    let after_version = |der| {
        let mut fields = Reader(der).sequence()?;
        fields.integer(INTEGER).map(|_| fields)
    };

    let mut fields = after_version(der)?;
    // PKCS #8 names the algorithm here, and wraps a PKCS #1 key in an octet string.
    if fields.next_is(SEQUENCE) {
        fields.algorithm()?;
        fields = after_version(fields.read(OCTET_STRING)?.0)?;
    }
    Some(fields.integer(INTEGER)?.bit_length())
}
