//! Tests with our own tokens and those of golang-jwt v5.3.1. Each file in `golden/jwt` holds a public key and a token
//! with the claims `exp: 4102444800, revision: 7, username: alice`.

use super::*;
use aws_lc_rs::{encoding::AsDer, rsa::KeySize};
use std::path::Path;
use tempfile::{NamedTempFile, TempPath};

const METHODS: [&str; 10] =
    ["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA"];
const EXPIRES: u64 = 4_102_444_800;

fn file(text: &[u8]) -> TempPath {
    let path = NamedTempFile::new().unwrap().into_temp_path();
    fs::write(&path, text).unwrap();
    path
}

fn keys(method: &str, options: &[(&str, &Path)]) -> Result<Keys, Error> {
    let mut all = BTreeMap::from([("sign-method", method)]);
    all.extend(options.iter().map(|(name, path)| (*name, path.to_str().unwrap())));
    Keys::read(&all)
}

fn alice() -> Option<Claims> {
    Some(Claims { caller: Caller { name: "alice".into(), revision: 7 }, valid_s: 0..EXPIRES })
}

#[test]
fn tokens_of_go_are_read() {
    for method in METHODS {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("golden/jwt/{method}.txt"));
        let text = fs::read_to_string(&path).unwrap();
        let token = text.lines().last().unwrap();
        let keys = keys(method, &[("pub-key", &path)]).unwrap();
        assert_eq!(keys.verify(token), alice(), "{method}");
        assert!(keys.is_slow());
        let changed = token.replacen("eyJleHAi", "eyJleHAj", 1);
        assert_eq!(keys.verify(&changed), None, "{method}: something else was signed");
        assert_eq!(keys.sign("alice", 7).unwrap_err(), Error::VerifyOnly);
    }
    let secret = file(b"secret");
    let token = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJleHAiOjQxMDI0NDQ4MDAsInJldmlzaW9uIjo3LCJ1c2VybmFtZSI6Im\
                 FsaWNlIn0.VnSkwiFBtVZp7-Fln-p2chaq81OAyDC0GV3V8dlBoJU";
    assert_eq!(keys("HS256", &[("priv-key", &secret)]).unwrap().verify(token), alice());
    assert_eq!(keys("HS512", &[("priv-key", &secret)]).unwrap().verify(token), None, "another method");
}

#[test]
fn times_may_be_fractional_or_missing() {
    let secret = file(b"secret");
    let keys = keys("HS256", &[("priv-key", &secret)]).unwrap();
    for (times, valid_s) in [("", 0..u64::MAX), (r#""nbf":1.5,"exp":9.5,"#, 2..10), (r#""exp":-1,"#, 0..0)] {
        let claims = URL_SAFE_NO_PAD.encode(format!(r#"{{{times}"revision":7,"username":"alice"}}"#));
        let text = format!("{}.{claims}", URL_SAFE_NO_PAD.encode(r#"{"alg":"HS256"}"#));
        let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, b"secret"), text.as_bytes());
        let token = format!("{text}.{}", URL_SAFE_NO_PAD.encode(signature));
        assert_eq!(keys.verify(&token).unwrap().valid_s, valid_s);
    }
}

fn private_key(method: &str) -> Vec<u8> {
    let der = match Method::of(method).unwrap() {
        Method::Rsa(..) => {
            let pair = RsaKeyPair::generate(KeySize::Rsa2048).unwrap();
            AsDer::<aws_lc_rs::encoding::Pkcs8V1Der>::as_der(&pair).unwrap().as_ref().to_vec()
        }
        Method::Ecdsa(algorithm, _) => {
            EcdsaKeyPair::generate_pkcs8(algorithm, &SystemRandom::new()).unwrap().as_ref().to_vec()
        }
        Method::EdDsa => Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).unwrap().as_ref().to_vec(),
        Method::Hmac(_) => return b"shared".to_vec(),
    };
    pem::encode(&pem::Pem::new("PRIVATE KEY", der)).into_bytes()
}

#[test]
fn our_tokens_are_read_by_their_keys_alone() {
    for method in METHODS.into_iter().chain(["HS384"]) {
        let [one, other] = [(); 2].map(|()| file(&private_key(method)));
        let signed = keys(method, &[("priv-key", &one)]).unwrap();
        let (token, claims) = signed.sign("alice", 7).unwrap();
        assert_eq!(signed.verify(&token), Some(claims), "{method}");
        let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("golden/jwt/{method}.txt"));
        if method != "HS384" {
            assert_eq!(keys(method, &[("priv-key", &other)]).unwrap().verify(&token), None, "{method}");
            let mixed = keys(method, &[("priv-key", &one), ("pub-key", &golden)]);
            assert_eq!(mixed.unwrap_err(), Error::KeyMismatch, "{method}");
        }
    }
}

#[test]
fn options_that_give_no_keys() {
    let read = |options: &[(&str, &str)]| Keys::read(&options.iter().copied().collect()).unwrap_err();
    assert_eq!(read(&[]), Error::InvalidOptions);
    assert_eq!(read(&[("sign-method", "RS1")]), Error::InvalidOptions);
    assert_eq!(read(&[("sign-method", "RS256"), ("ttl", "x")]), Error::InvalidOptions);
    assert_eq!(read(&[("sign-method", "RS256"), ("pub-key", "/nowhere/at/all")]), Error::InvalidOptions);
    for method in ["RS256", "ES256", "EdDSA", "HS256"] {
        assert_eq!(read(&[("sign-method", method)]), Error::MissingKey, "{method}");
    }
}

#[test]
fn errors_name_the_file_and_the_cause() {
    // PKCS #1: a modulus of 1024 bits, and the exponent 3.
    let short = [&[0x30, 0x81, 135, 2, 0x81, 129, 0][..], &[0xff; 128], &[2, 1, 3]].concat();
    for (option, label, cause) in [
        ("pub-key", "RSA PUBLIC KEY", "RSA key of 1024 bits is not supported"),
        ("priv-key", "ENCRYPTED PRIVATE KEY", "the key is encrypted"),
    ] {
        let path = file(pem::encode(&pem::Pem::new(label, &short[..])).as_bytes());
        let error = keys("RS256", &[(option, &path)]).unwrap_err().to_string();
        assert!(error.starts_with(&format!("{}: invalid key: {cause}", path.display())), "{error}");
    }
}

#[test]
fn json_keys_are_stable() {
    let header = super::Header { alg: "HS256".into(), typ: "JWT".into() };
    assert_eq!(serde_json::to_string(&header).unwrap(), r#"{"alg":"HS256","typ":"JWT"}"#);

    let claims = super::SignedClaims { exp: 1, revision: 2, username: "a" };
    assert_eq!(serde_json::to_string(&claims).unwrap(), r#"{"exp":1,"revision":2,"username":"a"}"#);
}
