//! Searches for a valid chain from a leaf to a trusted root.
//!
//! The search is depth first. It ends at the first valid chain, or gives up after [`CANDIDATES_MAX`] candidate issuers.
//! It tries issuers in the same order as Go. It therefore finds the same chains within that limit, and reports the same
//! errors.

use super::{certificate::Certificate, hostname, policies, signature::KeyKind, timestamp::Timestamp};
use notation::quote;
use std::fmt;

/// Limit on the candidate issuers tried while verifying one leaf, as in Go. This bounds the number of signature checks
/// and the depth of the recursion.
const CANDIDATES_MAX: usize = 100;
/// Limit on how often a name is compared with a name constraint while verifying one leaf. This many comparisons take a
/// few milliseconds, and are enough to check 1,000 names against 1,000 constraints.
const COMPARISONS_MAX: usize = 1_000_000;

const ANY_USAGE: &[i32] = &[2, 5, 29, 37, 0];
const SERVER_AUTH: &[i32] = &[1, 3, 6, 1, 5, 5, 7, 3, 1];
const CLIENT_AUTH: &[i32] = &[1, 3, 6, 1, 5, 5, 7, 3, 2];

#[derive(Clone, Copy)]
pub(crate) enum Purpose<'a> {
    Client,
    Server {
        host: &'a str,
    },
    /// A server under any name.
    AnyServer,
}

/// Each certificate of a chain must be valid at some time in this period, which includes both ends.
#[derive(Clone, Copy)]
pub(crate) struct Period {
    pub from: Timestamp,
    pub until: Timestamp,
}

impl Period {
    pub(crate) fn at(now: Timestamp) -> Period {
        Period { from: now, until: now }
    }
}

#[derive(Debug)]
pub(crate) enum ChainError {
    /// No root or intermediate has the subject that a certificate names as its issuer.
    UnknownAuthority,
    /// A candidate issuer has the right subject, but did not sign the certificate or is not allowed to sign.
    WrongAuthority {
        name: String,
        cause: String,
    },
    Expired {
        now: Timestamp,
        not_after: Timestamp,
    },
    NotYetValid {
        now: Timestamp,
        not_before: Timestamp,
    },
    UnhandledCriticalExtension,
    WrongHost(String),
    NotAuthorizedToSign,
    TooManyIntermediates,
    TooManyCandidates,
    InvalidPolicies,
    IncompatibleUsage,
    ConstrainedName(String),
}

impl fmt::Display for ChainError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const UNKNOWN: &str = "x509: certificate signed by unknown authority";
        const DATES: &str = "x509: certificate has expired or is not yet valid: current time";
        match self {
            Self::UnknownAuthority => f.write_str(UNKNOWN),
            Self::WrongAuthority { name, cause } => {
                write!(f, "{UNKNOWN} (possibly because of {} ", quote(cause))?;
                write!(f, "while trying to verify candidate authority certificate {})", quote(name))
            }
            Self::Expired { now, not_after } => write!(f, "{DATES} {now} is after {not_after}"),
            Self::NotYetValid { now, not_before } => write!(f, "{DATES} {now} is before {not_before}"),
            Self::UnhandledCriticalExtension => f.write_str("x509: unhandled critical extension"),
            Self::WrongHost(text) => f.write_str(text),
            Self::NotAuthorizedToSign => {
                f.write_str("x509: certificate is not authorized to sign other certificates")
            }
            Self::TooManyIntermediates => {
                f.write_str("x509: too many intermediates for path length constraint")
            }
            Self::TooManyCandidates => {
                f.write_str("x509: signature check attempts limit reached while verifying certificate chain")
            }
            Self::InvalidPolicies => {
                f.write_str("x509: no valid chains built: 1 candidate chains with invalid policies")
            }
            Self::IncompatibleUsage => f.write_str("x509: certificate specifies an incompatible key usage"),
            Self::ConstrainedName(cause) => {
                f.write_str("x509: a root or intermediate certificate is not authorized to sign ")?;
                write!(f, "for this name: {cause}")
            }
        }
    }
}

/// Checks that `leaf` is valid for `purpose` and has a valid chain to one of `roots`. `intermediates` are untrusted, in
/// any order, and may include unrelated certificates.
pub(crate) fn verify(
    leaf: &Certificate,
    intermediates: &[Certificate],
    roots: &[Certificate],
    purpose: Purpose,
    period: Period,
) -> Result<(), ChainError> {
    check_alone(leaf, period)?;
    let usage = match purpose {
        Purpose::Client => CLIENT_AUTH,
        Purpose::AnyServer => SERVER_AUTH,
        Purpose::Server { host } => {
            hostname::verify(leaf, host).map_err(ChainError::WrongHost)?;
            SERVER_AUTH
        }
    };

    let mut search =
        Search { intermediates, roots, usage, period, candidates: 0, comparisons: 0, rejection: None };
    let found = if roots.contains(leaf) { search.check_complete(&[leaf]) } else { search.extend(&[leaf]) };
    found.map_err(|error| search.rejection.unwrap_or(error))
}

struct Search<'a> {
    intermediates: &'a [Certificate],
    roots: &'a [Certificate],
    /// The object identifier of the extended key usage that the chain must allow.
    usage: &'static [i32],
    period: Period,
    /// The number of candidate issuers tried so far.
    candidates: usize,
    /// The number of comparisons of a name with a name constraint so far.
    comparisons: usize,
    /// The error of the first complete chain (from leaf to root) that was rejected. A failed search reports this error
    /// if there is one, because it explains more than the error of an incomplete chain.
    rejection: Option<ChainError>,
}

impl<'a> Search<'a> {
    /// Succeeds if `path`, which begins with the leaf, can be extended to a valid chain.
    fn extend(&mut self, path: &[&'a Certificate]) -> Result<(), ChainError> {
        let child = path[path.len() - 1];
        let mut error = ChainError::UnknownAuthority;

        for (pool, is_root) in [(self.roots, true), (self.intermediates, false)] {
            for issuer in possible_issuers(pool, child) {
                self.candidates += 1;
                if self.candidates > CANDIDATES_MAX {
                    return Err(ChainError::TooManyCandidates);
                }

                if issuer.key.kind == KeyKind::Unknown || path.iter().any(|used| is_same_entity(used, issuer))
                {
                    continue;
                }
                if let Err(cause) = check_signature(child, issuer) {
                    if matches!(error, ChainError::UnknownAuthority) {
                        error = ChainError::WrongAuthority { name: display_name(issuer), cause };
                    }
                    continue;
                }

                let longer = [path, &[issuer]].concat();
                match self.check_issuer(issuer, is_root, path.len() - 1) {
                    Err(invalid) => error = invalid,
                    Ok(()) if is_root => {
                        let Err(rejection) = self.check_complete(&longer) else { return Ok(()) };
                        self.rejection.get_or_insert(rejection);
                    }
                    Ok(()) => {
                        let Err(dead_end) = self.extend(&longer) else { return Ok(()) };
                        error = dead_end;
                    }
                }
            }
        }
        Err(error)
    }

    /// Checks that `issuer` is valid and may sign at this place in the chain. `below` is the number of intermediates
    /// between the issuer and the leaf.
    fn check_issuer(&self, issuer: &Certificate, is_root: bool, below: usize) -> Result<(), ChainError> {
        check_alone(issuer, self.period)?;
        if !is_root && !issuer.extensions.is_ca {
            return Err(ChainError::NotAuthorizedToSign);
        }
        if issuer.extensions.path_length.is_some_and(|allowed| below > allowed) {
            return Err(ChainError::TooManyIntermediates);
        }
        Ok(())
    }

    /// Applies the rules that span a whole chain, from the leaf to the root.
    fn check_complete(&mut self, chain: &[&Certificate]) -> Result<(), ChainError> {
        if let [leaf, intermediates @ .., _root] = chain {
            let downwards = intermediates
                .iter()
                .rev()
                .map(|ca| (&ca.extensions.policies, ca.subject.der == ca.issuer.der));
            if !policies::are_valid(downwards, &leaf.extensions.policies) {
                return Err(ChainError::InvalidPolicies);
            }
        }

        for certificate in chain {
            let usages = &certificate.extensions.extended_usages;
            if !usages.is_empty() && !usages.iter().any(|usage| usage == self.usage || usage == ANY_USAGE) {
                return Err(ChainError::IncompatibleUsage);
            }
        }

        for (index, certificate) in chain.iter().enumerate() {
            let names = &certificate.extensions.names;
            for constraints in chain[index + 1..].iter().filter_map(|ca| ca.extensions.constraints.as_ref()) {
                self.comparisons += names.count() * constraints.count();
                if self.comparisons > COMPARISONS_MAX {
                    let cause = format!("more than {COMPARISONS_MAX} comparisons with name constraints");
                    return Err(ChainError::ConstrainedName(cause));
                }
                constraints.check(names).map_err(ChainError::ConstrainedName)?;
            }
        }
        Ok(())
    }
}

/// Applies the rules that do not depend on a certificate's place in the chain.
fn check_alone(certificate: &Certificate, period: Period) -> Result<(), ChainError> {
    let Certificate { not_before, not_after, .. } = *certificate;
    if certificate.extensions.has_unhandled_critical {
        Err(ChainError::UnhandledCriticalExtension)
    } else if period.until < not_before {
        Err(ChainError::NotYetValid { now: period.until, not_before })
    } else if period.from > not_after {
        Err(ChainError::Expired { now: period.from, not_after })
    } else {
        Ok(())
    }
}

fn check_signature(child: &Certificate, issuer: &Certificate) -> Result<(), String> {
    // A certificate below version 3 has no extensions, so it cannot be marked as a CA.
    let is_no_ca = issuer.version == 3 && !issuer.extensions.is_ca;
    if is_no_ca || issuer.extensions.forbids_signing {
        return Err("x509: invalid signature: parent certificate cannot sign this kind of certificate".into());
    }
    issuer.key.verify(child.algorithm, &child.signed, &child.signature)
}

/// Returns the certificates in `pool` whose subject is the issuer of `child`.
///
/// They are sorted by comparing their `subject_key_id` with the child's `authority_key_id`: equal IDs come first, then
/// cases where one ID is missing, then different IDs.
fn possible_issuers<'a>(pool: &'a [Certificate], child: &Certificate) -> Vec<&'a Certificate> {
    let mut issuers: Vec<_> = pool.iter().filter(|issuer| issuer.subject.der == child.issuer.der).collect();
    let wanted = &child.extensions.authority_key_id;
    issuers.sort_by_key(|issuer| {
        let id = &issuer.extensions.subject_key_id;
        (id != wanted, !id.is_empty() && !wanted.is_empty())
    });
    issuers
}

/// True if both certificates have the same key, subject and alternative names. The search uses this to avoid looping
/// among authorities that have signed each other.
fn is_same_entity(one: &Certificate, other: &Certificate) -> bool {
    one.key == other.key
        && one.subject.der == other.subject.der
        && one.extensions.names.der == other.extensions.names.der
}

fn display_name(certificate: &Certificate) -> String {
    let subject = &certificate.subject;
    if !subject.common_name.is_empty() {
        return subject.common_name.clone();
    }
    subject.organization.clone().unwrap_or_else(|| format!("serial:0x{}", hex::encode(&certificate.serial)))
}
