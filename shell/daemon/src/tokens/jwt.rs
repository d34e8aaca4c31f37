//! Signs and verifies JSON Web Tokens with etcd's claims, and loads their keys.
//!
//! The format is implemented here because JWT libraries lack ES512, which etcd supports; `aws_lc_rs` does the
//! cryptography. A token is valid only if its header names the configured signing method.

use super::error::Error;
use api::auth::signed::{Claims, Verify};
use aws_lc_rs::{
    hmac,
    rand::SystemRandom,
    signature::{
        ECDSA_P256_SHA256_FIXED, ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED,
        ECDSA_P384_SHA384_FIXED_SIGNING, ECDSA_P521_SHA512_FIXED, ECDSA_P521_SHA512_FIXED_SIGNING, ED25519,
        EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair, RSA_PKCS1_2048_8192_SHA256,
        RSA_PKCS1_2048_8192_SHA384, RSA_PKCS1_2048_8192_SHA512, RSA_PKCS1_SHA256, RSA_PKCS1_SHA384,
        RSA_PKCS1_SHA512, RSA_PSS_2048_8192_SHA256, RSA_PSS_2048_8192_SHA384, RSA_PSS_2048_8192_SHA512,
        RSA_PSS_SHA256, RSA_PSS_SHA384, RSA_PSS_SHA512, RsaEncoding, RsaKeyPair, UnparsedPublicKey,
        VerificationAlgorithm,
    },
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use serde::{Deserialize, Serialize};
use state::auth::Caller;
use std::{
    collections::BTreeMap,
    fmt, fs, io,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

const TTL_DEFAULT: Duration = Duration::from_secs(5 * 60);
const OPTIONS: [&str; 4] = ["sign-method", "pub-key", "priv-key", "ttl"];

/// The algorithms of a signing method.
#[derive(Clone, Copy)]
enum Method {
    Hmac(hmac::Algorithm),
    Rsa(&'static dyn RsaEncoding, &'static dyn VerificationAlgorithm),
    Ecdsa(&'static EcdsaSigningAlgorithm, &'static dyn VerificationAlgorithm),
    EdDsa,
}

impl Method {
    fn of(name: &str) -> Option<Method> {
        Some(match name {
            "HS256" => Method::Hmac(hmac::HMAC_SHA256),
            "HS384" => Method::Hmac(hmac::HMAC_SHA384),
            "HS512" => Method::Hmac(hmac::HMAC_SHA512),
            "RS256" => Method::Rsa(&RSA_PKCS1_SHA256, &RSA_PKCS1_2048_8192_SHA256),
            "RS384" => Method::Rsa(&RSA_PKCS1_SHA384, &RSA_PKCS1_2048_8192_SHA384),
            "RS512" => Method::Rsa(&RSA_PKCS1_SHA512, &RSA_PKCS1_2048_8192_SHA512),
            "PS256" => Method::Rsa(&RSA_PSS_SHA256, &RSA_PSS_2048_8192_SHA256),
            "PS384" => Method::Rsa(&RSA_PSS_SHA384, &RSA_PSS_2048_8192_SHA384),
            "PS512" => Method::Rsa(&RSA_PSS_SHA512, &RSA_PSS_2048_8192_SHA512),
            "ES256" => Method::Ecdsa(&ECDSA_P256_SHA256_FIXED_SIGNING, &ECDSA_P256_SHA256_FIXED),
            "ES384" => Method::Ecdsa(&ECDSA_P384_SHA384_FIXED_SIGNING, &ECDSA_P384_SHA384_FIXED),
            "ES512" => Method::Ecdsa(&ECDSA_P521_SHA512_FIXED_SIGNING, &ECDSA_P521_SHA512_FIXED),
            "EdDSA" => Method::EdDsa,
            _ => return None,
        })
    }

    fn verification(self) -> &'static dyn VerificationAlgorithm {
        match self {
            Method::Rsa(_, verification) | Method::Ecdsa(_, verification) => verification,
            Method::EdDsa => &ED25519,
            Method::Hmac(_) => unreachable!("a shared key has no public part"),
        }
    }
}

enum Private {
    Rsa(RsaKeyPair, &'static dyn RsaEncoding),
    Ecdsa(EcdsaKeyPair),
    EdDsa(Ed25519KeyPair),
}

impl Private {
    fn read(method: Method, der: &[u8]) -> Option<Private> {
        Some(match method {
            Method::Rsa(encoding, _) => {
                let pair = RsaKeyPair::from_pkcs8(der).or_else(|_| RsaKeyPair::from_der(der)).ok()?;
                Private::Rsa(pair, encoding)
            }
            Method::Ecdsa(algorithm, _) => {
                let pair = EcdsaKeyPair::from_pkcs8(algorithm, der)
                    .or_else(|_| EcdsaKeyPair::from_private_key_der(algorithm, der));
                Private::Ecdsa(pair.ok()?)
            }
            Method::EdDsa => Private::EdDsa(Ed25519KeyPair::from_pkcs8_maybe_unchecked(der).ok()?),
            Method::Hmac(_) => unreachable!("a shared key is taken as it is"),
        })
    }

    fn public(&self) -> Vec<u8> {
        match self {
            Private::Rsa(pair, _) => pair.public_key().as_ref().to_vec(),
            Private::Ecdsa(pair) => pair.public_key().as_ref().to_vec(),
            Private::EdDsa(pair) => pair.public_key().as_ref().to_vec(),
        }
    }

    fn sign(&self, text: &[u8]) -> Result<Vec<u8>, aws_lc_rs::error::Unspecified> {
        let random = SystemRandom::new();
        match self {
            Private::Rsa(pair, encoding) => {
                let mut signature = vec![0; pair.public_modulus_len()];
                pair.sign(*encoding, &random, text, &mut signature)?;
                Ok(signature)
            }
            Private::Ecdsa(pair) => pair.sign(&random, text).map(|signature| signature.as_ref().to_vec()),
            Private::EdDsa(pair) => Ok(pair.sign(text).as_ref().to_vec()),
        }
    }
}

enum Key {
    Shared(hmac::Key),
    /// Without the private key, tokens can only be verified.
    Pair {
        private: Option<Private>,
        public: UnparsedPublicKey<Vec<u8>>,
    },
}

pub struct Keys {
    /// The signing method, as in a token's `alg` header.
    method: String,
    ttl: Duration,
    key: Key,
}

/// Omits the key material.
impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keys").field("method", &self.method).field("ttl", &self.ttl).finish_non_exhaustive()
    }
}

#[derive(Serialize, Deserialize)]
struct Header {
    alg: String,
    #[serde(default)]
    typ: String,
}

/// The claims of a token that this member signs. The fields are in the order in which Go writes them.
#[derive(Serialize)]
struct SignedClaims<'a> {
    exp: u64,
    revision: u64,
    username: &'a str,
}

/// The claims of a received token. Times may be fractional or missing.
#[derive(Deserialize)]
struct ParsedClaims {
    exp: Option<f64>,
    nbf: Option<f64>,
    revision: f64,
    username: String,
}

impl Keys {
    /// Loads the keys named by the options of `--auth-token jwt`. Error texts match etcd's where it has one.
    pub fn read(options: &BTreeMap<&str, &str>) -> Result<Keys, Error> {
        let option = |name| options.get(name).copied().filter(|value| !value.is_empty());
        let ttl = option("ttl").map(notation::parse_duration).transpose();
        let ttl = ttl.map_err(invalid_options)?.map_or(TTL_DEFAULT, |ttl| ttl.to_std());

        let file = |name| {
            let file =
                option(name).map(|path| KeyFile::read(name, path)).transpose().map_err(invalid_options);
            file.map(|file| file.filter(|file| !file.bytes.is_empty()))
        };
        let public = file("pub-key")?;
        let private = file("priv-key")?;

        let name = option("sign-method").unwrap_or_default();
        if name == "none" {
            return Err(Error::MethodNone);
        }
        let method =
            Method::of(name).ok_or_else(|| invalid_options("auth: invalid auth signature method"))?;

        let unknown: Vec<&str> = options.keys().copied().filter(|name| !OPTIONS.contains(name)).collect();
        if !unknown.is_empty() {
            log::warn!(keys:? = unknown; "unknown JWT options");
        }
        Ok(Keys { method: name.to_owned(), ttl, key: Key::new(method, public, private)? })
    }

    /// Signs a token for a user at an auth revision.
    pub fn sign(&self, username: &str, revision: u64) -> Result<(String, Claims), Error> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let claims = SignedClaims { exp: (now + self.ttl).as_secs(), revision, username };
        let header = Header { alg: self.method.clone(), typ: "JWT".into() };
        let text = format!("{}.{}", encode(&header), encode(&claims));

        let signature = match &self.key {
            Key::Shared(key) => hmac::sign(key, text.as_bytes()).as_ref().to_vec(),
            Key::Pair { private: None, .. } => return Err(Error::VerifyOnly),
            Key::Pair { private: Some(private), .. } => {
                private.sign(text.as_bytes()).map_err(|_| Error::Signing)?
            }
        };

        let caller = Caller { name: username.to_owned(), revision };
        Ok((
            format!("{text}.{}", URL_SAFE_NO_PAD.encode(signature)),
            Claims { caller, valid_s: 0..claims.exp },
        ))
    }
}

fn invalid_options(detail: impl fmt::Display) -> Error {
    log::error!(error:% = detail; "problem loading JWT options");
    Error::InvalidOptions
}

impl Verify for Keys {
    fn verify(&self, token: &str) -> Option<Claims> {
        let (text, signature) = token.rsplit_once('.')?;
        let (header, claims) = text.split_once('.')?;
        let header: Header = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(header).ok()?).ok()?;
        if header.alg != self.method {
            return None;
        }

        let signature = URL_SAFE_NO_PAD.decode(signature).ok()?;
        match &self.key {
            Key::Shared(key) => hmac::verify(key, text.as_bytes(), &signature).ok()?,
            Key::Pair { public, .. } => public.verify(text.as_bytes(), &signature).ok()?,
        }

        let claims: ParsedClaims = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(claims).ok()?).ok()?;
        let seconds = |time: f64| time.ceil() as u64;
        Some(Claims {
            caller: Caller { name: claims.username, revision: claims.revision as u64 },
            valid_s: claims.nbf.map_or(0, seconds)..claims.exp.map_or(u64::MAX, seconds),
        })
    }

    /// An HMAC takes a microsecond. Public-key signatures take from 20 to 400.
    fn is_slow(&self) -> bool {
        matches!(self.key, Key::Pair { .. })
    }
}

impl Key {
    fn new(method: Method, public: Option<KeyFile>, private: Option<KeyFile>) -> Result<Key, Error> {
        if let Method::Hmac(algorithm) = method {
            let private = private.ok_or(Error::MissingKey)?;
            return Ok(Key::Shared(hmac::Key::new(algorithm, &private.bytes)));
        }

        let parse_private = |file: KeyFile| {
            Private::read(method, &file.parse(tls::private_key_der)?)
                .ok_or(Error::KeyOfOtherMethod { path: file.path })
        };
        let private = private.map(parse_private).transpose()?;
        let public = public.map(|file| file.parse(tls::public_key_bytes)).transpose()?;

        let bytes = match (public, &private) {
            (Some(public), _) => public,
            (None, Some(private)) => private.public(),
            (None, None) => return Err(Error::MissingKey),
        };
        let public = UnparsedPublicKey::new(method.verification(), bytes);

        if let Some(private) = &private {
            // The keys match if the public key verifies a signature of the private key.
            let signature = private.sign(b"etcd").map_err(|_| Error::Signing)?;
            public.verify(b"etcd", &signature).map_err(|_| Error::KeyMismatch)?;
        }
        Ok(Key::Pair { private, public })
    }
}

struct KeyFile {
    path: String,
    bytes: Vec<u8>,
}

impl KeyFile {
    /// The error names the option and not the path, which may be the key by mistake.
    fn read(option: &str, path: &str) -> io::Result<KeyFile> {
        let bytes =
            fs::read(path).map_err(notation::os_context(format_args!("open the file of {option}")))?;
        Ok(KeyFile { path: path.to_owned(), bytes })
    }

    /// Calls `parse` on the file's content, and prefixes any error with the file's path.
    fn parse<T>(&self, parse: impl FnOnce(&[u8]) -> Result<T, String>) -> Result<T, Error> {
        parse(&self.bytes).map_err(|reason| Error::NoKeyInFile { path: self.path.clone(), reason })
    }
}

fn encode(part: &impl Serialize) -> String {
    URL_SAFE_NO_PAD.encode(serde_json::to_vec(part).expect("texts and numbers are JSON"))
}

#[cfg(test)]
mod tests;
