//! Threads that hash and verify passwords, and sign and verify tokens. This work stays off the main loop because bcrypt
//! takes tens of milliseconds by design. Tokens are verified by a thread of their own, so that a flood of logins does not
//! delay clients that have a token.
//!
//! The queues need no limit of their own, because the API limits the number of jobs in flight.

use crate::{
    tokens::jwt::Keys,
    workers::stages::{Done, ResultSender},
};
use api::auth::{
    secret::{Secret, SecretJob, SecretResult, TOKEN_LETTERS},
    signed::Verify,
};
use aws_lc_rs::{digest::SHA256_OUTPUT_LEN, hmac};
use base64::{Engine, engine::general_purpose::STANDARD};
use std::{
    collections::HashSet,
    io,
    ops::Range,
    sync::{Arc, Mutex, OnceLock, mpsc},
    thread,
};

/// Limit on the number of these threads. More would take CPU time from clients that are already authenticated.
const THREADS_MAX: usize = 4;
const LETTERS: &[u8; 52] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";

#[derive(Debug)]
pub struct Secrets {
    jobs: mpsc::Sender<SecretJob>,
    verifications: mpsc::Sender<SecretJob>,
}

/// The password cache is cleared when it reaches this many entries.
const CACHED_MAX: usize = 10_000;

/// Remembers verified passwords, so that repeated logins skip bcrypt. An entry is an HMAC over the password and its
/// bcrypt hash, with a random key of this process. A changed password has a new hash, so old entries do not match.
#[derive(Default)]
struct PasswordCache {
    /// The HMAC key, or `None` if the random generator fails. It is created on first use, because generating the
    /// process's first random number takes 70 ms.
    key: OnceLock<Option<hmac::Key>>,
    digests: Mutex<HashSet<[u8; SHA256_OUTPUT_LEN]>>,
}

impl PasswordCache {
    fn digest(&self, password: &str, hash: &str) -> Option<[u8; SHA256_OUTPUT_LEN]> {
        let key = self.key.get_or_init(|| {
            let mut key = [0; SHA256_OUTPUT_LEN];
            aws_lc_rs::rand::fill(&mut key).ok()?;
            Some(hmac::Key::new(hmac::HMAC_SHA256, &key))
        });

        let mut text = hmac::Context::with_key(key.as_ref()?);
        // The length keeps the border between the hash and the password unambiguous.
        text.update(&(hash.len() as u64).to_le_bytes());
        text.update(hash.as_bytes());
        text.update(password.as_bytes());
        text.sign().as_ref().try_into().ok()
    }

    /// True if `password` matches `hash`. Runs bcrypt only if this combination is not cached.
    fn verify(&self, password: &str, hash: &str) -> bool {
        let digest = self.digest(password, hash);
        let is_known = |digest| self.digests.lock().is_ok_and(|digests| digests.contains(digest));
        if digest.as_ref().is_some_and(is_known) {
            return true;
        }

        let right = bcrypt::verify(password, hash).unwrap_or(false);
        if right
            && let Some(digest) = digest
            && let Ok(mut digests) = self.digests.lock()
        {
            if digests.len() >= CACHED_MAX {
                digests.clear();
            }
            digests.insert(digest);
        }
        right
    }
}

/// Settings for hashing passwords and signing tokens.
#[derive(Clone, Debug)]
pub struct SecretSettings {
    pub bcrypt_cost: u32,
    /// The JWT keys, if tokens are signed.
    pub keys: Option<Arc<Keys>>,
}

impl Secrets {
    pub fn start(secret_settings: &SecretSettings, to_main: &ResultSender) -> io::Result<Secrets> {
        let cache = Arc::new(PasswordCache::default());
        let start = |numbers: Range<usize>| {
            let (jobs, queue) = mpsc::channel();
            let queue = Arc::new(Mutex::new(queue));
            for n in numbers {
                let queue = queue.clone();
                let cache = cache.clone();
                let secret_settings = secret_settings.clone();
                let to_main = to_main.clone();
                thread::Builder::new()
                    .name(format!("secret-{n}"))
                    .spawn(move || work(&queue, &cache, &secret_settings, &to_main))
                    .map_err(notation::os_context(format!("start thread secret-{n}")))?;
            }
            io::Result::Ok(jobs)
        };

        let threads = thread::available_parallelism().map_or(1, |n| n.get().min(THREADS_MAX));
        let verifiers = usize::from(secret_settings.keys.as_ref().is_some_and(|keys| keys.is_slow()));
        Ok(Secrets { jobs: start(0..threads)?, verifications: start(threads..threads + verifiers)? })
    }

    pub fn submit(&self, job: SecretJob) {
        let queue =
            if matches!(job.secret, Secret::Verify { .. }) { &self.verifications } else { &self.jobs };
        // The result is ignored: the threads receive jobs until the senders are dropped.
        let _ = queue.send(job);
    }
}

fn work(
    queue: &Mutex<mpsc::Receiver<SecretJob>>,
    cache: &PasswordCache,
    secret_settings: &SecretSettings,
    to_main: &ResultSender,
) {
    loop {
        let Ok(queue) = queue.lock() else { return };
        let Ok(SecretJob { ticket, secret }) = queue.recv() else { return };
        // Let another thread take the next job while this one works.
        drop(queue);

        let result = run_job(secret, cache, secret_settings).unwrap_or_else(SecretResult::Failed);
        to_main.send(Done::Secret { ticket, result });
    }
}

fn run_job(
    secret: Secret,
    cache: &PasswordCache,
    secret_settings: &SecretSettings,
) -> Result<SecretResult, String> {
    match secret {
        Secret::Hash { password } => {
            let hash =
                bcrypt::hash_with_result(password, secret_settings.bcrypt_cost).map_err(|e| e.to_string())?;
            Ok(SecretResult::Hash(STANDARD.encode(hash.format_for_version(bcrypt::Version::TwoA))))
        }
        Secret::Compare { password, hash } => {
            // A malformed hash matches no password.
            let right = std::str::from_utf8(&hash).is_ok_and(|hash| cache.verify(&password, hash));
            if right { Ok(SecretResult::Match(token_prefix()?)) } else { Ok(SecretResult::Mismatch) }
        }
        Secret::Sign { user, revision } => {
            let keys = secret_settings.keys.as_ref().ok_or("no keys")?;
            let (token, claims) = keys.sign(&user, revision).map_err(|error| error.to_string())?;
            Ok(SecretResult::Token(token, claims))
        }
        Secret::Verify { token } => {
            let claims = secret_settings.keys.as_ref().and_then(|keys| keys.verify(&token));
            Ok(SecretResult::Verified { token, claims })
        }
    }
}

/// Generates the random prefix of a simple token, with uniformly distributed letters.
fn token_prefix() -> Result<String, String> {
    let mut text = String::with_capacity(TOKEN_LETTERS);
    while text.len() < TOKEN_LETTERS {
        let mut byte = [0];
        aws_lc_rs::rand::fill(&mut byte).map_err(|_| "no random numbers")?;
        let byte = usize::from(byte[0]);
        // 256 is no multiple of 52, so the bytes from 208 on would favor some letters.
        if byte < 4 * LETTERS.len() {
            text.push(LETTERS[byte % LETTERS.len()].into());
        }
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_matches_only_its_password() {
        let cache = PasswordCache::default();
        let secret_settings = SecretSettings { bcrypt_cost: 4, keys: None };
        let run_job = |secret| run_job(secret, &cache, &secret_settings).unwrap();
        let SecretResult::Hash(hash) = run_job(Secret::Hash { password: "pw".into() }) else {
            panic!("no hash")
        };
        let hash: bytes::Bytes = STANDARD.decode(hash).unwrap().into();
        assert!(hash.starts_with(b"$2a$04$"), "as Go writes it: {hash:?}");
        let compare =
            |password: &str| run_job(Secret::Compare { password: password.into(), hash: hash.clone() });
        let SecretResult::Match(token) = compare("pw") else { panic!("the right password") };
        assert_eq!(token.len(), TOKEN_LETTERS, "{token}");
        assert!(token.bytes().all(|b| b.is_ascii_alphabetic()), "{token}");
        assert_ne!(compare("pw"), SecretResult::Match(token));
        assert_eq!(compare("pv"), SecretResult::Mismatch);
        assert_eq!(
            run_job(Secret::Compare { password: String::new(), hash: "".into() }),
            SecretResult::Mismatch
        );
        let digests = cache.digests.lock().unwrap();
        assert_eq!(*digests, [cache.digest("pw", std::str::from_utf8(&hash).unwrap()).unwrap()].into());
    }
}
