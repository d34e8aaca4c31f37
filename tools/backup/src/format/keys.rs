//! Compression with zstd, and encryption with age's X25519 keys.
//!
//! With age, the cipher format is not our own. The keys are X25519 because Debian's `age` knows no post-quantum keys.

#![expect(deprecated, reason = "Debian's age cannot open an object that has a post-quantum key")]

use std::{
    io::{self, Read as _, Write as _},
    path::Path,
};

use age::{
    DecryptError, Decryptor, Encryptor,
    secrecy::ExposeSecret as _,
    x25519::{Identity, Recipient},
};
use bytes::Bytes;
use notation::os_error;
use sha2::{Digest as _, Sha256};
use zstd::{bulk::Compressor, zstd_safe::CParameter};

const LEVEL: i32 = 3;
/// The magic number of a frame that zstd ignores.
const SKIPPABLE_FRAME: u32 = 0x184d_2a50;
/// The window spans a whole object of 16 MiB, because successive versions of a value are nearly equal.
const WINDOW_LOG: u32 = 24;
/// Limits the decompressed size of an object, in bytes. An object ends with the entry that fills it, and an entry
/// fits into a protobuf message.
const PAYLOAD_MAX_BYTES: u64 = 3 << 30;

/// Why stored bytes cannot be decoded.
#[derive(Debug)]
pub enum Unopened {
    NoKey,
    WrongKey,
    Malformed(String),
}

#[derive(Default)]
pub struct Keys {
    recipients: Vec<Recipient>,
    identities: Vec<Identity>,
    /// True with [`crate::flags::UNENCRYPTED`].
    allows_unencrypted: bool,
}

impl Keys {
    pub fn new(allows_unencrypted: bool) -> Keys {
        Keys { allows_unencrypted, ..Keys::default() }
    }

    /// True if only an encrypted chain may be restored. Any other can be forged without a key.
    pub fn demands_encryption(&self) -> bool {
        !self.identities.is_empty() && !self.allows_unencrypted
    }

    /// Returns a new key file in the format of `age-keygen`, and its public key.
    pub fn generate() -> (String, String) {
        let identity = Identity::generate();
        let public = identity.to_public().to_string();
        (format!("# public key: {public}\n{}\n", identity.to_string().expose_secret()), public)
    }

    /// Adds a public key. The error does not repeat the text, which may be a private key.
    pub fn add_recipient(&mut self, text: &str) -> Result<(), String> {
        let refusal =
            "a --recipient is not a public key; `quorate backup keygen` prints one, which begins with age1";
        self.recipients.push(text.trim().parse().map_err(|_| refusal)?);
        Ok(())
    }

    /// Adds the private keys in a file, and their public keys.
    pub fn add_identity_file(&mut self, path: &Path) -> Result<(), String> {
        let text =
            std::fs::read(path).map_err(|error| match path.to_string_lossy().contains("AGE-SECRET-KEY") {
                true => "--identity takes the name of a file, and not the key itself".to_owned(),
                false => format!("--identity {path:?}: {}", os_error(&error)),
            })?;
        self.add_identities(&text).map_err(|reason| format!("--identity {path:?}: {reason}"))
    }

    pub fn add_identities(&mut self, file: impl AsRef<[u8]>) -> Result<(), String> {
        let text = notation::text::decode_ascii(file.as_ref()).map_err(|error| error.to_string())?;
        let before = self.identities.len();
        for (number, line) in (1..).zip(text.lines().map(str::trim)) {
            if !line.is_empty() && !line.starts_with('#') {
                let identity: Identity = line
                    .parse()
                    .map_err(|_| format!("line {number} is not a private key (AGE-SECRET-KEY-1…)"))?;
                self.recipients.push(identity.to_public());
                self.identities.push(identity);
            }
        }

        if self.identities.len() == before { Err("the file holds no key".into()) } else { Ok(()) }
    }

    /// Identifies the set of public keys; `None` if it is empty.
    pub fn id(&self) -> Option<u32> {
        let mut lines: Vec<String> = self.recipients.iter().map(|key| format!("{key}\n")).collect();
        lines.sort();
        lines.dedup();
        let sum = Sha256::digest(lines.concat());
        (!lines.is_empty()).then(|| u32::from_be_bytes([sum[0], sum[1], sum[2], sum[3]]))
    }

    /// Each `variant` gives other bytes, which decode to the same payload.
    pub fn encode(&self, payload: Vec<u8>, is_encrypted: bool, variant: u32) -> io::Result<Vec<u8>> {
        let mut compressor = Compressor::new(LEVEL)?;
        compressor.set_parameter(CParameter::WindowLog(WINDOW_LOG))?;
        compressor.set_parameter(CParameter::EnableLongDistanceMatching(true))?;
        compressor.set_parameter(CParameter::ChecksumFlag(true))?;
        let mut compressed = compressor.compress(&payload)?;

        if variant > 0 {
            compressed
                .extend([SKIPPABLE_FRAME, size_of::<u32>() as u32, variant].map(u32::to_le_bytes).concat());
        }
        drop(payload);

        if !is_encrypted {
            return Ok(compressed);
        }

        let recipients = self.recipients.iter().map(|key| key as &dyn age::Recipient);
        let encryptor = Encryptor::with_recipients(recipients).map_err(io::Error::other)?;
        let mut stream =
            encryptor.wrap_output(Vec::with_capacity(compressed.len() + compressed.len() / 1024 + 4096))?;
        stream.write_all(&compressed)?;
        stream.finish()
    }

    pub fn decode(&self, stored: Bytes, is_encrypted: bool) -> Result<Vec<u8>, Unopened> {
        let compressed = if is_encrypted { self.decrypt(stored)?.into() } else { stored };

        // A frame records the size of its content. So that is allocated once, and serves as zstd's window too.
        let bytes = zstd::zstd_safe::get_frame_content_size(&compressed).ok().flatten();
        match bytes.ok_or(Unopened::Malformed("it has no header of zstd with a size".into()))? {
            PAYLOAD_MAX_BYTES.. => Err(Unopened::Malformed("it is too large".into())),
            bytes => zstd::bulk::decompress(&compressed, bytes as usize).map_err(malformed),
        }
    }

    fn decrypt(&self, stored: Bytes) -> Result<Vec<u8>, Unopened> {
        if self.identities.is_empty() {
            return Err(Unopened::NoKey);
        }

        let identities = self.identities.iter().map(|key| key as &dyn age::Identity);
        let mut plain = Vec::with_capacity(stored.len());
        match Decryptor::new_buffered(&stored[..]).and_then(|decryptor| decryptor.decrypt(identities)) {
            Ok(mut stream) => stream.read_to_end(&mut plain).map(|_| plain).map_err(malformed),
            Err(DecryptError::NoMatchingKeys) => Err(Unopened::WrongKey),
            Err(error) => Err(malformed(error)),
        }
    }
}

fn malformed(error: impl ToString) -> Unopened {
    Unopened::Malformed(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_identity(file: &str) -> Keys {
        let mut keys = Keys::default();
        keys.add_identities(file).unwrap();
        keys
    }

    #[test]
    fn each_recipient_opens_an_object_and_nobody_else() {
        let [first, second, other] = [(); 3].map(|()| Keys::generate());
        let mut public = Keys::default();
        [&first.1, &second.1].into_iter().for_each(|key| public.add_recipient(key).unwrap());
        let stored = Bytes::from(public.encode(b"secret".to_vec(), true, 1).unwrap());
        for file in [first.0.clone(), format!("\u{feff}{}", second.0.replace('\n', "\r\n"))] {
            assert_eq!(with_identity(&file).decode(stored.clone(), true).unwrap(), b"secret");
        }
        assert!(matches!(with_identity(&other.0).decode(stored.clone(), true), Err(Unopened::WrongKey)));
        assert!(matches!(public.decode(stored.clone(), true), Err(Unopened::NoKey)));
        assert_eq!(with_identity(&(second.0 + &first.0 + &first.0)).id(), public.id());
    }

    #[test]
    fn a_misplaced_private_key_is_not_repeated() {
        let (file, public) = Keys::generate();
        let secret = file.lines().last().unwrap();
        let mut keys = Keys::default();
        for refusal in [
            keys.add_recipient(secret),
            keys.add_identity_file(Path::new(secret)),
            keys.add_identities(&secret[..secret.len() - 1]),
            keys.add_identities(&public),
            keys.add_identities("# nothing\n"),
        ] {
            assert!(!refusal.unwrap_err().contains(&secret[20..40]));
        }
    }
}
