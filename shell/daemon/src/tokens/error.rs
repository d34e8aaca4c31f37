//! The failures of `--auth-token` and of signing. The texts are etcd's where it has one.

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// As in etcd, the details are in a log line of their own.
    #[error("auth: invalid auth options")]
    InvalidOptions,
    #[error("unsupported signing method: *jwt.signingMethodNone")]
    MethodNone,
    #[error("auth: missing key data")]
    MissingKey,
    /// `reason` is the message of `net/tls`.
    #[error("{path}: invalid key: {reason}")]
    NoKeyInFile { path: String, reason: String },
    #[error("{path}: invalid key: Key must be a PEM encoded PKCS1 or PKCS8 key that fits sign-method")]
    KeyOfOtherMethod { path: String },
    #[error("auth: public and private keys don't match")]
    KeyMismatch,
    #[error("auth: token signing attempted with verify-only key")]
    VerifyOnly,
    #[error("failed to sign a JWT token")]
    Signing,
}
