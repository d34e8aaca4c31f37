//! The caller of a request. It is resolved once, where the call starts.
//!
//! A call can outlive its token, its user or the auth revision at its start. So each permission check asks
//! [`Credentials::identify`] whether the caller is still valid. An invalid token fails only a call that reaches a check.

use super::tokens::{Session, Tokens};
use crate::metadata;
use bytes::Bytes;
use call::{HttpRequest, Metadata, Origin};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use state::auth::{Auth, Caller, Refusal};
use std::sync::Arc;
use units::Time;

/// A call's proof of identity, if it has one. Boxed to keep waiting calls small while authentication is off.
#[derive(Clone, Debug, Default)]
pub struct Credentials(Option<Box<Proof>>);

#[derive(Clone, Debug)]
enum Proof {
    Session(Session),
    /// A token that this member did not know when the call started. Its login may be applied later, or its signature
    /// may be unverified.
    UnknownToken(Bytes),
    /// The common name in the client's certificate.
    Certificate(Arc<str>),
}

impl Credentials {
    pub fn resolve(metadata: &Metadata, tokens: &Tokens) -> Credentials {
        if let Some(token) = metadata::token(metadata) {
            return Credentials::resolve_token(token, tokens);
        }
        Credentials(certified_name(metadata).map(|name| Box::new(Proof::Certificate(name))))
    }

    /// Reads a plain HTTP request by the same rules as a gRPC call.
    pub fn resolve_http(origin: &Origin, request: &HttpRequest, tokens: &Tokens) -> Credentials {
        Credentials::resolve(&Metadata::of_http(origin, request), tokens)
    }

    pub fn resolve_token(token: Bytes, tokens: &Tokens) -> Credentials {
        let proof = tokens.session(token_text(&token)).map_or(Proof::UnknownToken(token), Proof::Session);
        Credentials(Some(Box::new(proof)))
    }

    /// Returns the anonymous caller if there is no proof or authentication is off. Only an invalid token is an error.
    pub fn identify(&self, auth: &Auth, tokens: &mut Tokens, now: Time) -> Result<Caller, Refusal> {
        if !auth.is_enabled() {
            return Ok(Caller::default());
        }

        let revision = auth.revision();
        let caller = match self.0.as_deref() {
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

/// The header in which a follower names a caller whose certificate it has verified. Go etcd ignores it.
const USER_HEADER: &str = "X-Quorate-User";

/// The caller of a request that a follower forwards. The leader believes its peer, as it does for a proposal.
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
            Forwarded::User(name) => Credentials(Some(Box::new(Proof::Certificate(name.clone())))),
        }
    }
}

/// The certificate of a call from a gateway identifies the gateway, and not the client.
fn certified_name(metadata: &Metadata) -> Option<Arc<str>> {
    let name = metadata.common_name.as_ref()?;
    if metadata::is_from_gateway(metadata) { None } else { Some(name.clone()) }
}

/// The name under which a call is counted and audited. It grants nothing, and does not count as a use of a token.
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
