//! The errors of parsing a URL, in the words of etcd and of Go's `net/url`.

use crate::quote;

/// Why a text is not a URL that etcd accepts. Each variant holds the text, for the error message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UrlError {
    #[error("parse {}: {syntax}", quote(.text))]
    Syntax { text: String, syntax: UrlSyntax },
    #[error("URL scheme must be http, https, unix, or unixs: {0}")]
    Scheme(String),
    #[error("URL address does not have the form \"host:port\": {0}")]
    NoHostAndPort(String),
    #[error("URL must not contain a path: {0}")]
    Path(String),
}

/// The rule of syntax that a URL breaks.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UrlSyntax {
    #[error("net/url: invalid control character in URL")]
    ControlCharacter,
    #[error("first path segment in URL cannot contain colon")]
    ColonInPath,
    #[error("missing protocol scheme")]
    NoScheme,
    #[error("net/url: invalid userinfo")]
    User,
    #[error("invalid IP-literal")]
    IpLiteral,
    #[error("missing ']' in host")]
    OpenBracket,
    #[error("invalid host: ParseAddr({}): unable to parse IP", quote(.0))]
    Address(Vec<u8>),
    #[error("invalid port {} after host", quote(.0))]
    Port(String),
    #[error("invalid character {} in host name", quote([*.0]))]
    HostCharacter(u8),
    #[error("invalid URL escape {}", quote(.0))]
    Escape(Vec<u8>),
}
