//! Threads that hash and compare passwords and sign tokens: each takes tens of milliseconds, on purpose.
//!
//! They never see the state. The queue is bounded by the API, which counts what it has given.

use super::{
    jwt::Keys,
    stages::{Done, Signal},
};
use api::auth::secret::{Secret, SecretJob, SecretResult, TOKEN_LETTERS};
use aws_lc_rs::{digest::SHA256_OUTPUT_LEN, hmac};
use base64::{Engine, engine::general_purpose::STANDARD};
use std::{
    collections::HashSet,
    io,
    sync::{Arc, Mutex, OnceLock, mpsc},
    thread,
};

/// More would only take the processors from whoever is logged in.
const THREADS_MAX: usize = 4;
const LETTERS: &[u8; 52] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";

#[derive(Debug)]
pub struct Secrets {
    jobs: mpsc::Sender<SecretJob>,
}

/// Passwords found right that are remembered; when there are more, it begins anew.
const KNOWN_MAX: usize = 10_000;

/// Passwords that were found right, so that only a user's first login takes long. What is kept is made of the password, the
/// hash that it belongs to and a key of this process: a new password has a new hash, and is not known.
#[derive(Default)]
struct Known {
    /// Made when it is first needed, as the first random number takes 70 ms; `None` if there are none.
    key: OnceLock<Option<hmac::Key>>,
    marks: Mutex<HashSet<[u8; SHA256_OUTPUT_LEN]>>,
}

impl Known {
    fn mark(&self, password: &str, hash: &str) -> Option<[u8; SHA256_OUTPUT_LEN]> {
        let key = self.key.get_or_init(|| {
            let mut key = [0; SHA256_OUTPUT_LEN];
            aws_lc_rs::rand::fill(&mut key).ok()?;
            Some(hmac::Key::new(hmac::HMAC_SHA256, &key))
        });
        let mut text = hmac::Context::with_key(key.as_ref()?);
        text.update(&(hash.len() as u64).to_le_bytes());
        text.update(hash.as_bytes());
        text.update(password.as_bytes());
        text.sign().as_ref().try_into().ok()
    }

    /// Compares, unless this pair was right before.
    fn is_right(&self, password: &str, hash: &str) -> bool {
        let mark = self.mark(password, hash);
        let is_known = |mark| self.marks.lock().is_ok_and(|marks| marks.contains(mark));
        if mark.as_ref().is_some_and(is_known) {
            return true;
        }
        let right = bcrypt::verify(password, hash).unwrap_or(false);
        if right
            && let Some(mark) = mark
            && let Ok(mut marks) = self.marks.lock()
        {
            if marks.len() >= KNOWN_MAX {
                marks.clear();
            }
            marks.insert(mark);
        }
        right
    }
}

/// What the threads work with.
#[derive(Clone, Debug)]
pub struct Means {
    pub bcrypt_cost: u32,
    /// For signed tokens.
    pub keys: Option<Arc<Keys>>,
}

impl Secrets {
    pub fn start(means: &Means, signal: &Signal) -> io::Result<Secrets> {
        let (jobs, queue) = mpsc::channel();
        let queue = Arc::new(Mutex::new(queue));
        let known = Arc::new(Known::default());
        let threads = thread::available_parallelism().map_or(1, |n| n.get().min(THREADS_MAX));
        for n in 0..threads {
            let (queue, known) = (queue.clone(), known.clone());
            let (means, signal) = (means.clone(), signal.clone());
            thread::Builder::new().name(format!("secret-{n}")).spawn(move || {
                link::give_way();
                work(&queue, &known, &means, &signal);
            })?;
        }
        Ok(Secrets { jobs })
    }

    pub fn submit(&self, job: SecretJob) {
        // The threads end only when this sender is dropped.
        let _ = self.jobs.send(job);
    }
}

fn work(queue: &Mutex<mpsc::Receiver<SecretJob>>, known: &Known, means: &Means, signal: &Signal) {
    loop {
        let Ok(queue) = queue.lock() else { return };
        let Ok(SecretJob { ticket, secret }) = queue.recv() else { return };
        drop(queue);
        let result = reveal(secret, known, means).unwrap_or_else(SecretResult::Failed);
        signal.send(Done::Secret { ticket, result });
    }
}

fn reveal(secret: Secret, known: &Known, means: &Means) -> Result<SecretResult, String> {
    match secret {
        Secret::Hash { password } => {
            let hash = bcrypt::hash_with_result(password, means.bcrypt_cost).map_err(|e| e.to_string())?;
            Ok(SecretResult::Hash(STANDARD.encode(hash.format_for_version(bcrypt::Version::TwoA))))
        }
        Secret::Compare { password, hash } => {
            // What is no hash is nobody's password.
            let right = std::str::from_utf8(&hash).is_ok_and(|hash| known.is_right(&password, hash));
            if right { Ok(SecretResult::Match(letters()?)) } else { Ok(SecretResult::Mismatch) }
        }
        Secret::Sign { user, revision } => {
            let keys = means.keys.as_ref().ok_or("no keys")?;
            keys.sign(&user, revision).map(SecretResult::Token)
        }
    }
}

/// The beginning of a token, each letter as likely as any other.
fn letters() -> Result<String, String> {
    let mut text = String::with_capacity(TOKEN_LETTERS);
    while text.len() < TOKEN_LETTERS {
        let mut byte = [0];
        aws_lc_rs::rand::fill(&mut byte).map_err(|_| "no random numbers")?;
        let byte = usize::from(byte[0]);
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
    fn a_hash_is_of_its_password_only() {
        let (known, means) = (Known::default(), Means { bcrypt_cost: 4, keys: None });
        let reveal = |secret| reveal(secret, &known, &means).unwrap();
        let SecretResult::Hash(hash) = reveal(Secret::Hash { password: "pw".into() }) else {
            panic!("no hash")
        };
        let hash: bytes::Bytes = STANDARD.decode(hash).unwrap().into();
        assert!(hash.starts_with(b"$2a$04$"), "as Go writes it: {hash:?}");
        let compare =
            |password: &str| reveal(Secret::Compare { password: password.into(), hash: hash.clone() });
        let SecretResult::Match(token) = compare("pw") else { panic!("the right password") };
        assert!(token.len() == TOKEN_LETTERS && token.bytes().all(|b| b.is_ascii_alphabetic()), "{token}");
        assert_ne!(compare("pw"), SecretResult::Match(token));
        assert_eq!(compare("pv"), SecretResult::Mismatch);
        assert_eq!(
            reveal(Secret::Compare { password: String::new(), hash: "".into() }),
            SecretResult::Mismatch
        );
        let marks = known.marks.lock().unwrap();
        assert_eq!(*marks, [known.mark("pw", std::str::from_utf8(&hash).unwrap()).unwrap()].into());
    }
}
