//! X.509 certificates, parsed and verified by the rules of Go's `crypto/x509`, with its error texts.
//!
//! Only the arithmetic of signatures is left to a library. The table lists the rules, and `golden/verdicts.txt` records
//! Go's verdicts on test cases for each of them:
//!
//! | what | applies to | rule | module |
//! |---|---|---|---|
//! | encoding | all received | strict DER, versions 1 to 3, no negative serial, no extension twice | `certificate` |
//! | critical extensions | whole chain | must be known | `extensions` |
//! | dates | whole chain | the current time is within the validity period | `chain` |
//! | host | a server's leaf | an alternative name matches; the common name does not count | `hostname` |
//! | issuer | whole chain | equals the parent's subject byte for byte; a leaf in the CA file needs none | `chain` |
//! | basic constraints | issuers | `CA:TRUE` and path length; only a root below version 3 may lack them | `chain` |
//! | key usage | issuers | includes `keyCertSign`, if any bit is set | `chain` |
//! | signature | all but the root | RSA, RSA-PSS or ECDSA with SHA-256 to SHA-512, or Ed25519 | `signature` |
//! | policies | all but the root | some policy holds for all of them, if a certificate requires that | `policies` |
//! | extended key usage | whole chain | if usages are listed, they include the purpose or "any" | `chain` |
//! | name constraints | all below the CA | DNS names, addresses, URIs and mailboxes are permitted | `constraints` |
//! | revocation | all that a client or a peer sends | the serial is not listed | `revocation` |
//!
//! The whole chain includes the root. The input is untrusted: parsing does not recurse, rustls limits a chain to 64
//! KiB, and `chain` limits the search. Policies and name constraints are evaluated only for chains that reach a trusted
//! root.
//!
//! webpki cannot replace this module. It ignores a root's dates, constraints and usages, which Go enforces. It also
//! refuses certificates that Go accepts: version 1, `CA:TRUE` on a leaf, and `*.internal`.

mod certificate;
mod chain;
mod constraints;
pub(crate) mod der;
mod extensions;
pub(crate) mod hostname;
mod name;
mod policies;
pub(crate) mod revocation;
pub(crate) mod signature;
pub(crate) mod summary;
mod timestamp;

pub(crate) use certificate::Certificate;
pub(crate) use chain::{ChainError, Period, Purpose, verify};
pub(crate) use timestamp::Timestamp;
