//! The proof of identity that a call carries.

use super::{signed::Claims, tokens::Tokens};
use crate::metadata;
use bytes::Bytes;
use call::{HttpRequest, Metadata, Origin};
use state::auth::{Auth, Caller, Refusal};
use std::sync::Arc;

/// A call's token or certificate name, if it has one. Boxed to keep waiting calls small while authentication is off.
#[derive(Clone, Debug, Default)]
pub struct Credentials(Option<Box<Proof>>);

#[derive(Clone, Debug)]
enum Proof {
    Token(Bytes),
    /// A signed token that is already verified. A long-lived stream keeps it even if the cache evicts it.
    Claims(Arc<Claims>),
    /// The common name in the client's certificate.
    Certificate(Arc<str>),
}

impl Credentials {
    pub fn from_metadata(metadata: &Metadata) -> Credentials {
        let proof = metadata::token(metadata).map(Proof::Token).or_else(|| {
            // Ignore the certificate if the call comes from a gateway: it identifies the gateway, not the client.
            let is_direct = !metadata::is_from_gateway(metadata);
            metadata.common_name.clone().filter(|_| is_direct).map(Proof::Certificate)
        });
        Credentials(proof.map(Box::new))
    }

    /// Reads a plain HTTP request by the same rules as a gRPC call.
    pub fn from_http(origin: &Origin, request: &HttpRequest) -> Credentials {
        let headers =
            request.headers.iter().map(|(name, value)| (name.to_ascii_lowercase().into(), value.clone()));
        let (headers, common_name) = (headers.collect::<Vec<_>>().into(), origin.common_name.clone());
        Credentials::from_metadata(&Metadata { headers, common_name, ..Metadata::default() })
    }

    pub fn from_token(token: Option<String>) -> Credentials {
        Credentials(token.map(|token| Box::new(Proof::Token(token.into()))))
    }

    /// Replaces a signed token by its claims if they are cached.
    pub fn resolve(mut self, tokens: &Tokens) -> Credentials {
        let claims = tokens.signed.as_ref().and_then(|signed| signed.cached(self.token()?));
        if let (Some(proof), Some(claims)) = (&mut self.0, claims) {
            **proof = Proof::Claims(claims);
        }
        self
    }

    /// A token that is not UTF-8 is returned as the empty string, which is never valid.
    pub fn token(&self) -> Option<&str> {
        match self.0.as_deref() {
            Some(Proof::Token(token)) => Some(std::str::from_utf8(token).unwrap_or_default()),
            _ => None,
        }
    }

    /// Returns the anonymous caller if there is no proof or authentication is off. Only an invalid token is an error.
    pub fn identify(&self, auth: &Auth, tokens: &mut Tokens, now_ms: u64) -> Result<Caller, Refusal> {
        if !auth.is_enabled() {
            return Ok(Caller::default());
        }
        let caller = match self.0.as_deref() {
            None => Some(Caller::default()),
            Some(Proof::Certificate(name)) => {
                Some(Caller { name: name.to_string(), revision: auth.revision() })
            }
            Some(Proof::Claims(claims)) => tokens.claimed_owner(claims, now_ms),
            Some(Proof::Token(_)) => {
                self.token().and_then(|token| tokens.owner(token, auth.revision(), now_ms))
            }
        };
        caller.ok_or_else(|| {
            log::warn!("invalid auth token");
            Refusal::InvalidToken
        })
    }
}
