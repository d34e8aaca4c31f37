//! Public keys and signature algorithms: selects the aws-lc routine that verifies a signature.

use super::der::{INTEGER, NULL, Reader, constructed};
use aws_lc_rs::signature::{self as lc, ParsedPublicKey, UnparsedPublicKey, VerificationAlgorithm};

/// The smallest RSA modulus, in bits, that aws-lc-rs signs with. Go accepts 1024.
const RSA_BITS_MIN: usize = 2048;
/// The largest RSA modulus, in bits; it bounds the cost of one signature check, as in Go.
pub(crate) const RSA_BITS_MAX: usize = 8192;

const RSA_KEY: &[i32] = &[1, 2, 840, 113_549, 1, 1, 1];
const MGF1: &[i32] = &[1, 2, 840, 113_549, 1, 1, 8];
const EC_KEY: &[i32] = &[1, 2, 840, 10045, 2, 1];
const ED25519: &[i32] = &[1, 3, 101, 112];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Algorithm {
    RsaPkcs1(Hash),
    RsaPss(Hash),
    Ecdsa(Hash),
    Ed25519,
    /// An algorithm whose hash is insecure (MD5 or SHA-1). The string is Go's name for the algorithm.
    Insecure(&'static str),
    Unknown,
}

impl Algorithm {
    /// Reads the signature algorithm, which is stated twice: inside the signed data (`inner`) and beside the signature
    /// (`outer`). Fails if the two differ.
    pub(super) fn read_both(inner: &mut Reader, outer: &mut Reader) -> Result<Algorithm, &'static str> {
        let inner = inner.algorithm().ok_or("x509: malformed signature algorithm identifier")?;
        if inner != outer.algorithm().ok_or("x509: malformed algorithm identifier")? {
            return Err("x509: inner and outer signature algorithm identifiers don't match");
        }

        let (id, parameters) = inner;
        Ok(match &id[..] {
            [1, 2, 840, 113_549, 1, 1, 4] => Algorithm::Insecure("MD5-RSA"),
            [1, 2, 840, 113_549, 1, 1, 5] | [1, 3, 14, 3, 2, 29] => Algorithm::Insecure("SHA1-RSA"),
            [1, 2, 840, 113_549, 1, 1, 10] => {
                pss_hash(parameters).map_or(Algorithm::Unknown, Algorithm::RsaPss)
            }
            [1, 2, 840, 113_549, 1, 1, 11] => Algorithm::RsaPkcs1(Hash::Sha256),
            [1, 2, 840, 113_549, 1, 1, 12] => Algorithm::RsaPkcs1(Hash::Sha384),
            [1, 2, 840, 113_549, 1, 1, 13] => Algorithm::RsaPkcs1(Hash::Sha512),
            [1, 2, 840, 10045, 4, 1] => Algorithm::Insecure("ECDSA-SHA1"),
            [1, 2, 840, 10045, 4, 3, 2] => Algorithm::Ecdsa(Hash::Sha256),
            [1, 2, 840, 10045, 4, 3, 3] => Algorithm::Ecdsa(Hash::Sha384),
            [1, 2, 840, 10045, 4, 3, 4] => Algorithm::Ecdsa(Hash::Sha512),
            ED25519 if parameters.is_empty() => Algorithm::Ed25519,
            _ => Algorithm::Unknown,
        })
    }
}

/// Returns the hash function of RSA-PSS parameters, or `None` if they are unsupported. The message and the mask must
/// use the same hash function, and the salt must be as long as its output.
fn pss_hash(parameters: &[u8]) -> Option<Hash> {
    let hash_id = |mut input: Reader| {
        input.algorithm().and_then(|(id, parameters)| matches!(parameters, [] | NULL).then_some(id))
    };

    let mut fields = Reader(parameters).sequence()?;
    let hash = hash_id(fields.read(constructed(0))?)?;
    let (mask, mask_hash) = fields.read(constructed(1))?.algorithm()?;
    let salt_bytes = fields.read(constructed(2))?.i64(INTEGER)?;
    let trailer = if fields.is_empty() { 1 } else { fields.read(constructed(3))?.i64(INTEGER)? };
    if mask != MGF1 || hash_id(Reader(mask_hash))? != hash || trailer != 1 {
        return None;
    }

    // This prefix is NIST's arc for hash algorithms.
    match (hash.strip_prefix(&[2, 16, 840, 1, 101, 3, 4, 2])?, salt_bytes) {
        ([1], 32) => Some(Hash::Sha256),
        ([2], 48) => Some(Hash::Sha384),
        ([3], 64) => Some(Hash::Sha512),
        _ => None,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Curve {
    /// Not supported for signatures. It is recognized only so that a CA file with a P-224 key still loads.
    P224,
    P256,
    P384,
    P521,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyKind {
    Rsa { bits: usize },
    Ecdsa(Curve),
    Ed25519,
    Unknown,
}

impl KeyKind {
    /// Parses an `RSAPublicKey` of PKCS #1.
    pub(crate) fn parse_rsa(der: &[u8]) -> Result<KeyKind, &'static str> {
        let mut fields = Reader(der).sequence().ok_or("x509: invalid RSA public key")?;
        let modulus = fields.integer(INTEGER).ok_or("x509: invalid RSA modulus")?;
        let exponent = fields.i64(INTEGER).ok_or("x509: invalid RSA public exponent")?;

        if modulus.is_negative() || modulus.bit_length() == 0 {
            return Err("x509: RSA modulus is not a positive number");
        }
        if exponent <= 0 {
            return Err("x509: RSA public exponent is not a positive number");
        }
        Ok(KeyKind::Rsa { bits: modulus.bit_length() })
    }

    fn parse_ecdsa(parameters: &[u8], point: &[u8]) -> Result<KeyKind, &'static str> {
        let kind =
            KeyKind::Ecdsa(match Reader(parameters).oid().ok_or("x509: invalid ECDSA parameters")?[..] {
                [1, 3, 132, 0, 33] => Curve::P224,
                [1, 2, 840, 10045, 3, 1, 7] => Curve::P256,
                [1, 3, 132, 0, 34] => Curve::P384,
                [1, 3, 132, 0, 35] => Curve::P521,
                _ => return Err("x509: unsupported elliptic curve"),
            });

        let routine = kind.routine(Algorithm::Ecdsa(Hash::Sha256));
        // In SEC 1, an uncompressed point begins with the byte 4.
        if point.first() != Some(&4)
            || routine.is_some_and(|routine| ParsedPublicKey::new(routine, point).is_err())
        {
            return Err("ecdsa: invalid uncompressed public key");
        }
        Ok(kind)
    }

    /// Fails, with an explanation, if keys of this kind or size cannot be used to sign or verify.
    pub(crate) fn check_supported(self) -> Result<(), String> {
        match self {
            KeyKind::Rsa { bits } if !(RSA_BITS_MIN..=RSA_BITS_MAX).contains(&bits) => Err(format!(
                "RSA key of {bits} bits is not supported: use {RSA_BITS_MIN} to {RSA_BITS_MAX} bits"
            )),
            KeyKind::Ecdsa(Curve::P224) => {
                Err("curve P-224 is not supported: use P-256, P-384 or P-521".into())
            }
            KeyKind::Unknown => Err("unknown public key algorithm".into()),
            _ => Ok(()),
        }
    }

    fn routine(self, algorithm: Algorithm) -> Option<&'static dyn VerificationAlgorithm> {
        let (hash, by_hash): (Hash, [&'static dyn VerificationAlgorithm; 3]) = match (self, algorithm) {
            (KeyKind::Rsa { .. }, Algorithm::RsaPkcs1(hash)) => (
                hash,
                [
                    &lc::RSA_PKCS1_2048_8192_SHA256,
                    &lc::RSA_PKCS1_2048_8192_SHA384,
                    &lc::RSA_PKCS1_2048_8192_SHA512,
                ],
            ),
            (KeyKind::Rsa { .. }, Algorithm::RsaPss(hash)) => (
                hash,
                [&lc::RSA_PSS_2048_8192_SHA256, &lc::RSA_PSS_2048_8192_SHA384, &lc::RSA_PSS_2048_8192_SHA512],
            ),
            (KeyKind::Ecdsa(Curve::P256), Algorithm::Ecdsa(hash)) => (
                hash,
                [&lc::ECDSA_P256_SHA256_ASN1, &lc::ECDSA_P256_SHA384_ASN1, &lc::ECDSA_P256_SHA512_ASN1],
            ),
            (KeyKind::Ecdsa(Curve::P384), Algorithm::Ecdsa(hash)) => (
                hash,
                [&lc::ECDSA_P384_SHA256_ASN1, &lc::ECDSA_P384_SHA384_ASN1, &lc::ECDSA_P384_SHA512_ASN1],
            ),
            (KeyKind::Ecdsa(Curve::P521), Algorithm::Ecdsa(hash)) => (
                hash,
                [&lc::ECDSA_P521_SHA256_ASN1, &lc::ECDSA_P521_SHA384_ASN1, &lc::ECDSA_P521_SHA512_ASN1],
            ),
            (KeyKind::Ed25519, Algorithm::Ed25519) => return Some(&lc::ED25519),
            _ => return None,
        };

        // Each array is in the order of the variants of `Hash`.
        Some(by_hash[hash as usize])
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct PublicKey {
    pub kind: KeyKind,
    /// The content of `subjectPublicKey`.
    pub bytes: Vec<u8>,
}

impl PublicKey {
    /// Reads a `SubjectPublicKeyInfo`.
    pub(crate) fn read(input: &mut Reader) -> Result<PublicKey, &'static str> {
        let mut fields = input.sequence().ok_or("x509: malformed spki")?;
        let (id, parameters) = fields.algorithm().ok_or("x509: malformed public key algorithm identifier")?;
        let bytes = fields.aligned_bits().ok_or("x509: malformed subjectPublicKey")?;

        let kind = match &id[..] {
            RSA_KEY if parameters != NULL => return Err("x509: RSA key missing NULL parameters"),
            RSA_KEY => KeyKind::parse_rsa(bytes)?,
            EC_KEY => KeyKind::parse_ecdsa(parameters, bytes)?,
            ED25519 if !parameters.is_empty() => {
                return Err("x509: Ed25519 key encoded with illegal parameters");
            }
            ED25519 if bytes.len() != lc::ED25519_PUBLIC_KEY_LEN => {
                return Err("x509: wrong Ed25519 public key size");
            }
            ED25519 => KeyKind::Ed25519,
            _ => KeyKind::Unknown,
        };
        Ok(PublicKey { kind, bytes: bytes.to_vec() })
    }

    pub(crate) fn verify(
        &self,
        algorithm: Algorithm,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), String> {
        let failure = match algorithm {
            Algorithm::RsaPkcs1(_) | Algorithm::RsaPss(_) => "crypto/rsa: verification error",
            Algorithm::Ecdsa(_) => "x509: ECDSA verification failure",
            Algorithm::Ed25519 => "x509: Ed25519 verification failure",
            Algorithm::Insecure(name) => {
                return Err(format!("x509: cannot verify signature: insecure algorithm {name}"));
            }
            Algorithm::Unknown => return Err("x509: cannot verify signature: algorithm unimplemented".into()),
        };

        self.kind.check_supported()?;
        let routine =
            self.kind.routine(algorithm).ok_or("x509: signature algorithm does not fit the public key")?;
        UnparsedPublicKey::new(routine, &self.bytes).verify(message, signature).map_err(|_| failure.into())
    }
}
