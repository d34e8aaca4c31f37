//! Jobs that hash or compare a password or sign or verify a token. They are slow or need random numbers, so they run outside
//! the deterministic core, in the *driver* (the code that does the server's I/O).
//!
//! The driver reports the result of each job exactly once, together with the job's ID (`ticket`).

use super::signed::Claims;
use crate::waits::Ticket;
use bytes::Bytes;
use std::sync::Arc;

/// The length of the random part of a simple token, which precedes the dot and the log index.
pub const TOKEN_LETTERS: usize = 16;

/// The operation that a job performs, with its input.
#[derive(Clone, PartialEq, Eq)]
pub enum Secret {
    Hash {
        password: String,
    },
    Compare {
        password: String,
        hash: Bytes,
    },
    /// Sign a token for `user` at this auth revision.
    Sign {
        user: String,
        revision: u64,
    },
    /// Verify the signature of a JWT. Client calls wait for the result, so this job must not be queued behind slow password
    /// hashing.
    Verify {
        token: Arc<str>,
    },
}

#[derive(Clone, PartialEq, Eq)]
pub enum SecretResult {
    /// The password's hash in base64, as the `hashed_password` field of a request expects it.
    Hash(String),
    /// The password is correct. The string has [`TOKEN_LETTERS`] random letters, from which the login's simple token is made.
    Match(String),
    Mismatch,
    Token(String, Claims),
    /// The result of checking the signature of `token`. `claims` is `None` if the token is forged.
    Verified {
        token: Arc<str>,
        claims: Option<Claims>,
    },
    /// The job failed with this error text.
    Failed(String),
}

#[derive(Debug)]
pub struct SecretJob {
    pub ticket: Ticket,
    pub secret: Secret,
}

/// Prints only the operation's name, so that no password or hash reaches a log.
impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Secret::Hash { .. } => "Hash",
            Secret::Compare { .. } => "Compare",
            Secret::Sign { .. } => "Sign",
            Secret::Verify { .. } => "Verify",
        })
    }
}

impl std::fmt::Debug for SecretResult {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            SecretResult::Hash(_) => "Hash",
            SecretResult::Match(_) => "Match",
            SecretResult::Mismatch => "Mismatch",
            SecretResult::Token(..) => "Token",
            SecretResult::Verified { .. } => "Verified",
            SecretResult::Failed(reason) => reason,
        })
    }
}
