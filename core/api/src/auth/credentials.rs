//! The credentials with which a client identifies its user. They are read from the call's metadata once, when the call
//! starts.
//!
//! A call can outlive its token, its user or the auth revision at its start. So each permission check asks
//! [`Credentials::identify`] whether the caller is still valid. An invalid token causes an error only if the call needs a
//! permission check.

use super::tokens::{Session, Tokens};
use crate::metadata;
use bytes::Bytes;
use call::{HttpRequest, Metadata, Origin};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use state::auth::{Auth, Caller, Refusal};
use std::sync::Arc;
use units::Time;

#[derive(Clone, Debug, Default)]
pub struct Credentials {
    /// The token or certificate name with which a call identifies its user, if it has one. Boxed to keep waiting calls
    /// small while authentication is off.
    proof: Option<Box<Proof>>,
    /// See [`Origin::needs_authentication`].
    needs_authentication: bool,
}

#[derive(Clone, Debug)]
enum Proof {
    Session(Session),
    /// A token that this member did not know when the call started. The login that issued it may not be applied here yet,
    /// or, for a JWT, its signature may not be verified yet.
    UnknownToken(Bytes),
    /// The common name in the client's certificate.
    Certificate(Arc<str>),
}

impl Credentials {
    pub fn resolve(metadata: &Metadata, tokens: &Tokens) -> Credentials {
        let credentials = match metadata::token(metadata) {
            Some(token) => Credentials::resolve_token(token, tokens),
            None => Credentials::of(certified_name(metadata).map(Proof::Certificate)),
        };
        Credentials { needs_authentication: metadata.needs_authentication, ..credentials }
    }

    fn of(proof: Option<Proof>) -> Credentials {
        Credentials { proof: proof.map(Box::new), needs_authentication: false }
    }

    /// Takes the credentials of a plain HTTP request, by the same rules as for a gRPC call.
    pub fn resolve_http(origin: &Origin, request: &HttpRequest, tokens: &Tokens) -> Credentials {
        Credentials::resolve(&Metadata::of_http(origin, request), tokens)
    }

    pub fn resolve_token(token: Bytes, tokens: &Tokens) -> Credentials {
        let proof = tokens.session(token_text(&token)).map_or(Proof::UnknownToken(token), Proof::Session);
        Credentials::of(Some(proof))
    }

    pub fn is_token(&self) -> bool {
        matches!(self.proof.as_deref(), Some(Proof::Session(_) | Proof::UnknownToken(_)))
    }

    /// The user that these credentials name, even if their token has expired. It grants no permission.
    pub fn user(&self, tokens: &mut Tokens) -> Option<Arc<str>> {
        match self.proof.as_deref()? {
            Proof::Certificate(name) => Some(name.clone()),
            Proof::Session(session) => session.user(),
            Proof::UnknownToken(token) => tokens.find(token_text(token))?.user(),
        }
    }

    /// The only permission check that applies while authentication is off.
    #[inline]
    pub fn check_without_authentication(&self) -> Result<(), Refusal> {
        if self.needs_authentication { Err(Refusal::UserEmpty) } else { Ok(()) }
    }

    /// Returns the user that these credentials identify at this time. That is the anonymous caller if they are empty or
    /// authentication is off. It fails for an invalid token, and for a client that needs authentication while it is off.
    pub fn identify(&self, auth: &Auth, tokens: &mut Tokens, now: Time) -> Result<Caller, Refusal> {
        if !auth.is_enabled() {
            return self.check_without_authentication().map(|()| Caller::default());
        }

        let revision = auth.revision();
        let caller = match self.proof.as_deref() {
            None => Some(Caller::default()),
            Some(Proof::Certificate(name)) => Some(Caller { name: name.to_string(), revision }),
            Some(Proof::Session(session)) => tokens.holder(session, revision, now),
            Some(Proof::UnknownToken(token)) => tokens.owner(token_text(token), revision, now),
        };

        caller.ok_or_else(|| {
            log::warn!("invalid auth token");
            Refusal::InvalidToken
        })
    }
}

/// The HTTP header of a forwarded request in which a follower names the user whose client certificate it has verified.
/// Go etcd ignores it.
const USER_HEADER: &str = "X-Quorate-User";

/// The identity of the client whose request a follower forwards to the leader. The leader trusts a user name that the
/// follower states, just as it trusts the user name in a forwarded raft proposal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Forwarded {
    Anonymous,
    Token(Box<str>),
    User(Arc<str>),
}

impl Forwarded {
    pub fn of(metadata: &Metadata) -> Forwarded {
        match (metadata::token(metadata), certified_name(metadata)) {
            (Some(token), _) => Forwarded::Token(token_text(&token).into()),
            (None, name) => name.map_or(Forwarded::Anonymous, Forwarded::User),
        }
    }

    pub fn to_headers(&self) -> Vec<(&'static str, String)> {
        match self {
            Forwarded::Anonymous => Vec::new(),
            Forwarded::Token(token) => vec![("Authorization", token.to_string())],
            Forwarded::User(name) => {
                vec![(USER_HEADER, utf8_percent_encode(name, NON_ALPHANUMERIC).to_string())]
            }
        }
    }

    pub fn from_headers<'a>(header: impl Fn(&str) -> Option<&'a str>) -> Forwarded {
        match (header("Authorization"), header(USER_HEADER)) {
            (Some(token), _) => Forwarded::Token(token.into()),
            (None, Some(name)) => Forwarded::User(percent_decode_str(name).decode_utf8_lossy().into()),
            (None, None) => Forwarded::Anonymous,
        }
    }

    pub fn credentials(&self, tokens: &Tokens) -> Credentials {
        match self {
            Forwarded::Anonymous => Credentials::default(),
            Forwarded::Token(token) => Credentials::resolve_token(token.to_string().into(), tokens),
            Forwarded::User(name) => Credentials::of(Some(Proof::Certificate(name.clone()))),
        }
    }
}

/// Returns the common name in the client's certificate. Returns `None` for a call through an HTTP gateway, whose
/// certificate identifies the gateway and not the client.
fn certified_name(metadata: &Metadata) -> Option<Arc<str>> {
    let name = metadata.common_name.as_ref()?;
    if metadata::is_from_gateway(metadata) { None } else { Some(name.clone()) }
}

/// The user name under which a call appears in statistics and in the audit log. It grants no permission, and looking it
/// up does not extend a token's TTL.
#[derive(Clone, Debug)]
pub enum Identity {
    Known(Option<Arc<str>>),
    /// A token that this member did not know when the call started.
    Pending(Bytes),
}

impl Identity {
    pub(crate) fn of(metadata: &Metadata, tokens: &Tokens) -> Identity {
        match metadata::token(metadata) {
            Some(token) => match tokens.user_name(token_text(&token)) {
                None => Identity::Pending(token),
                name => Identity::Known(name),
            },
            None => Identity::Known(certified_name(metadata)),
        }
    }

    pub(crate) fn name(&mut self, tokens: &Tokens) -> Option<Arc<str>> {
        match self {
            Identity::Known(name) => name.clone(),
            Identity::Pending(token) => tokens
                .user_name(token_text(token))
                .inspect(|name| *self = Identity::Known(Some(name.clone()))),
        }
    }
}

/// A token that is not UTF-8 is returned as the empty string, which is never valid.
fn token_text(token: &[u8]) -> &str {
    std::str::from_utf8(token).unwrap_or_default()
}
