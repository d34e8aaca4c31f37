//! Mutual TLS from one shared secret. Each host derives the same two CAs, and issues its own certificates in memory.
//!
//! The text of a secret, the derivation and the CAs' names are a stored format: `tools/secret/README.md` defines them,
//! and they never change. No error, log line or `Debug` output contains a secret.

mod authority;
mod clients;
mod identity;
mod keyring;
mod text;

pub use authority::{Authority, Issued, Port, Request, Usage, check_host, fingerprint_in};
pub use clients::Clients;
pub(crate) use clients::Counted;
pub(crate) use identity::{Edition, is_of_tool};
pub use identity::{Identity, member_clock};
pub use keyring::{Entry, Keyring, Secrets};
pub use text::{generate, refuse_as_argument};
