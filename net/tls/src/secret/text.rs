//! The text of a secret, and the keys that follow from it. The prefix and the checksum keep passwords and typing errors out.

use aws_lc_rs::{digest, hkdf, rand};

const PREFIX: &str = "quorate1-";
const SECRET_BYTES: usize = 32;
const CHECKSUM_BYTES: usize = 4;
pub(super) const FINGERPRINT_BYTES: usize = 8;
const TEXT_BYTES: usize = PREFIX.len() + 2 * SECRET_BYTES + 1 + 2 * CHECKSUM_BYTES;
const SALT: &[u8] = b"quorate1";
pub(super) const REMEDY: &str =
    "copy the cluster's secret file, or make one for a new cluster with `quorate secret new --output FILE`";

#[derive(PartialEq, Eq)]
pub(super) struct Secret([u8; SECRET_BYTES]);

/// Returns the text of a new secret.
///
/// # Errors
/// The system has no random numbers.
pub fn generate() -> Result<String, String> {
    let mut bytes = [0; SECRET_BYTES];
    rand::fill(&mut bytes).map_err(|_| "the system has no random numbers")?;
    Ok(Secret(bytes).text())
}

/// Call this before a path or another argument is logged.
///
/// # Errors
/// The argument contains a secret, or the content of a key file: PEM, or PEM in base64 as Kubernetes stores it.
pub fn refuse_as_argument(argument: &str) -> Result<(), String> {
    let is_secret = |rest: &str| rest.bytes().take_while(u8::is_ascii_hexdigit).count() >= SECRET_BYTES;
    if argument.split(PREFIX).skip(1).any(is_secret) {
        return Err(
            "a setting contains the secret itself; put the secret into a file, and give that file's path"
                .into(),
        );
    }

    // The second mark is `-----BEGIN` in base64. A search pattern may have a mark too, but no key after it.
    let has_key = |mark| argument.split_once(mark).is_some_and(|(_, rest)| rest.len() >= SECRET_BYTES);
    if ["PRIVATE KEY-----", "LS0tLS1CRUdJT"].into_iter().any(has_key) {
        return Err(
            "a setting contains a key itself; put the key into a file, and give that file's path".into()
        );
    }
    Ok(())
}

/// Parses a secret file. The result has at least one secret, and none twice.
pub(super) fn parse_file(file: &[u8]) -> Result<Vec<Secret>, String> {
    let text = notation::text::decode_ascii(file).map_err(|error| error.to_string())?;
    let mut secrets = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let line = line.trim();
        if !line.is_empty() {
            let secret = Secret::parse(line).map_err(|cause| format!("line {number} {cause}"))?;
            if !secrets.contains(&secret) {
                secrets.push(secret);
            }
        }
    }

    if secrets.is_empty() { Err("it is empty".into()) } else { Ok(secrets) }
}

impl Secret {
    fn parse(line: &str) -> Result<Secret, String> {
        const MISTYPED: &str = "is mistyped, as its checksum shows";

        let Some(digits) = line.strip_prefix(PREFIX) else {
            return Err(format!(
                "does not begin with {PREFIX:?}, so it is no secret (a password, a comment or base64 will not do)"
            ));
        };
        if digits.contains(PREFIX) {
            return Err("has two secrets, which need a line each".into());
        }
        if line.len() != TEXT_BYTES {
            let fault = if line.len() < TEXT_BYTES { "short" } else { "long" };
            return Err(format!(
                "is too {fault}: it has {} bytes, and a secret has {TEXT_BYTES}",
                line.len()
            ));
        }

        let mut secret = Secret([0; SECRET_BYTES]);
        let digits = digits.get(..2 * SECRET_BYTES).ok_or(MISTYPED)?;
        hex::decode_to_slice(digits, &mut secret.0).map_err(|_| MISTYPED)?;

        // Encoding the secret again checks the separator and the checksum.
        if secret.text() == line { Ok(secret) } else { Err(MISTYPED.into()) }
    }

    fn text(&self) -> String {
        let body = format!("{PREFIX}{}", hex::encode(self.0));
        let checksum = digest::digest(&digest::SHA256, body.as_bytes());
        format!("{body}-{}", hex::encode(&checksum.as_ref()[..CHECKSUM_BYTES]))
    }

    /// Names the secret without revealing it.
    pub(super) fn fingerprint(&self) -> String {
        hex::encode(&self.derive("fingerprint")[..FINGERPRINT_BYTES])
    }

    pub(super) fn derive(&self, info: &str) -> [u8; digest::SHA256_OUTPUT_LEN] {
        let mut bytes = [0; digest::SHA256_OUTPUT_LEN];
        let key = hkdf::Salt::new(hkdf::HKDF_SHA256, SALT).extract(&self.0);
        let filled = key.expand(&[info.as_bytes()], hkdf::HKDF_SHA256).and_then(|out| out.fill(&mut bytes));
        filled.expect("HKDF yields one block");
        bytes
    }
}
