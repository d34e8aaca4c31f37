//! Names the cause of a store's error, and keeps credentials out of its text.
//!
//! S3 answers a wrong signature with the whole request, session token included. So only the code and the message of a
//! response are kept, and the values of secret variables are removed from them.

use std::fmt::{self, Display, Formatter};

/// The most characters of a store's own words in an error.
const DETAIL_CHARS_MAX: usize = 400;

/// Words by which stores report a cause, in lower case. The first match counts.
const SIGNS: [(Cause, &[&str]); 9] = [
    (Cause::Authority, &["signed by unknown authority"]),
    // Other errors of TLS would match the words for clocks and signatures.
    (Cause::Failure, &["error: tls: "]),
    // In order: HTTP, MinIO twice, Ceph, Garage, B2. A limit on requests or downloads must not match.
    (
        Cause::Full,
        &[
            "507 insufficient storage",
            "xminiostoragefull",
            "bucketquotaexceeded",
            "<code>quotaexceeded<",
            "quota is reached",
            "storage cap exceeded",
        ],
    ),
    (Cause::Clock, &["requesttimetooskewed", "date is too old", "date is too far", "not yet valid"]),
    (Cause::Region, &["authorizationheadermalformed", "permanentredirect", "configured region"]),
    (Cause::Bucket, &["nosuchbucket", "containernotfound"]),
    (
        Cause::Credentials,
        &[
            "invalidaccesskeyid",
            "signaturedoesnotmatch",
            "invalid signature",
            "no such key:",
            "expiredtoken",
            "invalidtoken",
        ],
    ),
    (
        Cause::Denied,
        &[
            "403 forbidden",
            "401 unauthorized",
            "412 precondition failed",
            "blobimmutable",
            "blobalreadyexists",
            "<code>objectlocked",
            "worm protected",
        ],
    ),
    // A bare 404 may come from a proxy, or from the service that issues the credentials.
    (Cause::NoObject, &["nosuchkey", "blobnotfound"]),
];

/// Words by which a store asks for a later attempt. A bare 503 is not among them: a proxy sends it for a wrong endpoint.
const BUSY_SIGNS: [&str; 6] = [
    "SlowDown",
    "ServiceUnavailable",
    "ServerBusy",
    "InternalError",
    "TooManyRequests",
    "429 Too Many Requests",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Credentials,
    /// A permission is missing, or the object is immutable.
    Denied,
    Bucket,
    Region,
    Clock,
    Authority,
    NoObject,
    /// The store has no space left, or its quota is used up.
    Full,
    /// Any other failure, which may pass.
    Failure,
}

#[derive(Clone, Debug, thiserror::Error)]
pub struct Error {
    pub cause: Cause,
    /// The operation and its object, such as `list s3://bucket/etcd`.
    pub operation: String,
    pub detail: String,
}

impl Error {
    /// Interprets the text of a cloud's error. `ca_variable` names the file of further CAs for this cloud.
    pub fn of_response(operation: String, text: &str, secrets: &[String], ca_variable: &str) -> Error {
        let lower = text.to_lowercase();
        let sign = SIGNS.iter().find(|(_, words)| words.iter().any(|word| lower.contains(word)));

        // Before any part of the text is cut: the rest of a secret would no longer match.
        let text = &secrets.iter().fold(text.to_owned(), |text, secret| text.replace(secret, "[hidden]"));
        let detail = match (element(text, "Code"), element(text, "Message")) {
            (Some(code), message) => format!("{code}: {}", message.unwrap_or_default()),
            // Azure's signature is in the query of the request's URL, and a long path would crowd out the cause.
            _ => text
                .split(' ')
                .map(|word| if notation::has_url_password(word) { "[hidden]" } else { word })
                .map(|word| word.split('?').next().unwrap_or(word))
                .map(|word| match word.match_indices('/').nth(3) {
                    Some((end, _)) if word.contains("://") => &word[..end],
                    _ => word,
                })
                .collect::<Vec<_>>()
                .join(" "),
        };

        let mut detail: String =
            detail.chars().map(|c| if c.is_control() { ' ' } else { c }).take(DETAIL_CHARS_MAX).collect();

        let cause = sign.map_or(Cause::Failure, |(cause, _)| *cause);
        if cause == Cause::Denied {
            detail = format!(
                "the credentials are wrong, or lack this permission, or the object is locked ({detail})"
            );
        } else if cause == Cause::Authority {
            detail = format!("name the CA's file in {ca_variable} ({detail})");
        }
        Error { cause, operation, detail }
    }

    pub(super) fn is_busy(&self) -> bool {
        BUSY_SIGNS.iter().any(|word| self.detail.contains(word))
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Error { cause, operation, detail } = self;
        let cause = match cause {
            Cause::Credentials => {
                "wrong credentials: the storage service does not accept the access key or its secret"
            }
            Cause::Denied => return write!(f, "cannot {operation}: access denied: {detail}"),
            Cause::Bucket => "the bucket does not exist",
            Cause::Region => "wrong region: set AWS_REGION to that of the bucket",
            Cause::Clock => "skewed clock: the time of this machine is too far from the storage service's",
            Cause::Authority => {
                return write!(
                    f,
                    "cannot {operation}: the storage service's certificate is from an unknown CA: {detail}"
                );
            }
            Cause::Full => "the backup location is full",
            Cause::NoObject => "it does not exist",
            Cause::Failure => return write!(f, "cannot {operation}: {detail}"),
        };
        write!(f, "cannot {operation}: {cause} ({detail})")
    }
}

pub fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    xml.split_once(&format!("<{name}>"))?.1.split('<').next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn causes_are_named_without_credentials() {
        let secrets = ["GK31c2".to_owned()];
        for (status, code, message, cause) in [
            ("403 Forbidden", "SignatureDoesNotMatch", "It differs.", Cause::Credentials),
            ("403 Forbidden", "AccessDenied", "Forbidden: No such key: GK31c2", Cause::Credentials),
            ("403 Forbidden", "AccessDenied", "Access Denied", Cause::Denied),
            ("403 Forbidden", "RequestTimeTooSkewed", "", Cause::Clock),
            ("400 Bad Request", "InvalidRequest", "Bad request: Date is too old", Cause::Clock),
            ("507 Insufficient Storage", "Any", "", Cause::Full),
            ("400 Bad Request", "XMinioAdminBucketQuotaExceeded", "", Cause::Full),
            ("403 Forbidden", "QuotaExceeded", "", Cause::Full),
            ("403 Forbidden", "AccessDenied", "Forbidden: Bucket size quota is reached", Cause::Full),
            ("403 Forbidden", "AccessDenied", "Cannot upload files, storage cap exceeded.", Cause::Full),
            ("403 Forbidden", "AccessDenied", "Transaction cap exceeded", Cause::Denied),
            ("409 Conflict", "BlobImmutableDueToPolicy", "", Cause::Denied),
            ("409 Conflict", "OperationAborted", "", Cause::Failure),
            ("412 Precondition Failed", "PreconditionFailed", "", Cause::Denied),
            ("404 Not Found", "NoSuchBucket", "", Cause::Bucket),
            ("404 Not Found", "NoSuchKey", "", Cause::NoObject),
            ("404 Not Found", "BlobNotFound", "", Cause::NoObject),
            ("404 Not Found", "NoIdentity", "", Cause::Failure),
            ("503 Service Unavailable", "SlowDown", "Wait\x1b[2J", Cause::Failure),
        ] {
            let text = format!(
                "{status}: <Error><Code>{code}</Code><Message>{message}</Message>\
                 <CanonicalRequest>x-amz-security-token:session</CanonicalRequest></Error>"
            );
            let error = Error::of_response("list b".into(), &text, &secrets, "");
            let shown = error.to_string();
            assert_eq!(error.cause, cause, "{shown}");
            assert!(shown.contains(code), "{shown}");
            assert!(["GK31c2", "session", "\x1b"].iter().all(|part| !shown.contains(part)), "{shown}");
        }
        let error =
            Error::of_response("list b".into(), "GET https://a/b/c?sig=secret in 2s - timed out", &[], "");
        assert_eq!(error.to_string(), "cannot list b: GET https://a/b in 2s - timed out");
    }
}
