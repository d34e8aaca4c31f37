//! Parses and formats URLs of any scheme as Go's `net/url` does, with its error messages.

use super::error::{UrlError, UrlSyntax};
use std::net::{IpAddr, Ipv6Addr};

/// Characters other than letters and digits that never need escaping.
const UNRESERVED: &[u8] = b"-_.~";
/// Characters besides letters, digits and [`UNRESERVED`] that may appear unescaped in a host.
const HOST: &[u8] = b"!$&'()*+,;=:[]<>\"";
/// Characters besides letters, digits and [`UNRESERVED`] that may appear unescaped in a path or fragment. If a path or
/// fragment has any other character, Go decodes it and escapes all of it again by stricter rules.
const TOLERATED: &[u8] = b"!$&'()*+,;=:@[]%/";

/// The percent-decoded components of a URL. Invalid UTF-8 becomes U+FFFD.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct UrlParts {
    /// The scheme in lower case; empty if the URL has none.
    pub scheme: String,
    /// `host:port`; either may be absent. An IPv6 address is in brackets.
    pub host: String,
    pub path: String,
    /// The whole URL as Go prints it.
    pub text: String,
}

impl UrlParts {
    pub fn parse(text: &str) -> Result<UrlParts, UrlError> {
        let (before, fragment) = text.split_once('#').unwrap_or((text, ""));
        let mut parts = parse_unfragmented(before)
            .map_err(|syntax| UrlError::Syntax { text: before.to_owned(), syntax })?;

        if !fragment.is_empty() {
            let plain =
                unescape(fragment).map_err(|syntax| UrlError::Syntax { text: text.to_owned(), syntax })?;
            parts.text.push('#');
            parts.text.push_str(&escape_if_needed(fragment, &plain, b"?", b"$&+,/:;=?@!()*"));
        }
        Ok(parts)
    }
}

fn parse_unfragmented(text: &str) -> Result<UrlParts, UrlSyntax> {
    if text.bytes().any(|byte| byte < 0x20 || byte == 0x7f) {
        return Err(UrlSyntax::ControlCharacter);
    }

    let (scheme, rest) = split_scheme(text)?;
    let (rest, query) = rest.split_at(rest.find('?').unwrap_or(rest.len()));
    let mut shown = if scheme.is_empty() { String::new() } else { format!("{scheme}:") };
    if !rest.starts_with('/') {
        if !scheme.is_empty() {
            // An opaque URL, such as `mailto:a`, has neither host nor path.
            let text = format!("{shown}{rest}{query}");
            return Ok(UrlParts { scheme, host: String::new(), path: String::new(), text });
        }
        if rest.split('/').next().is_some_and(|segment| segment.contains(':')) {
            return Err(UrlSyntax::ColonInPath);
        }
    }

    let mut host = Vec::new();
    let mut raw_path = rest;
    let may_have_authority = !scheme.is_empty() || !rest.starts_with("///");
    if may_have_authority && let Some(after) = rest.strip_prefix("//") {
        let (authority, path) = after.split_at(after.find('/').unwrap_or(after.len()));
        let (user, raw_host) =
            authority.rsplit_once('@').map_or((None, authority), |(user, host)| (Some(user), host));
        host = parse_host(&scheme, raw_host)?;
        let user = user.map(escaped_user).transpose()?.unwrap_or_default();

        if !after.is_empty() {
            shown.push_str("//");
        }
        shown.push_str(&user);
        shown.push_str(&escape(&host, HOST));
        raw_path = path;
    }

    let path = unescape(raw_path)?;
    shown.push_str(&escape_if_needed(raw_path, &path, b"", b"$&+,/:;=@"));
    shown.push_str(query);
    Ok(UrlParts { scheme, host: into_text(host), path: into_text(path), text: shown })
}

/// The scheme in lower case (empty if there is none) and what follows its colon.
fn split_scheme(text: &str) -> Result<(String, &str), UrlSyntax> {
    let may_hold = |byte: u8| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte);
    match text.split_once(':') {
        Some(("", _)) => Err(UrlSyntax::NoScheme),
        Some((scheme, rest))
            if scheme.as_bytes()[0].is_ascii_alphabetic() && scheme.bytes().all(may_hold) =>
        {
            Ok((scheme.to_ascii_lowercase(), rest))
        }
        _ => Ok((String::new(), text)),
    }
}

/// `user@` or `user:password@`, as Go prints it.
fn escaped_user(text: &str) -> Result<String, UrlSyntax> {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:~!$&'()*+,;=%@".contains(&byte);
    if !text.bytes().all(allowed) {
        return Err(UrlSyntax::User);
    }
    let parts = text.splitn(2, ':').map(|part| Ok(escape(&unescape(part)?, b"$&+,;=")));
    Ok(parts.collect::<Result<Vec<String>, UrlSyntax>>()?.join(":") + "@")
}

/// Validates and percent-decodes `host:port`.
fn parse_host(scheme: &str, text: &str) -> Result<Vec<u8>, UrlSyntax> {
    match text.rfind('[') {
        Some(0) => return parse_bracketed(&text[1..]),
        Some(_) => return Err(UrlSyntax::IpLiteral),
        None => {}
    }

    // In schemes other than HTTP and HTTPS, such as those of databases, the host may contain colons, so the port starts
    // at the last colon.
    let colon = if matches!(scheme, "http" | "https") { text.find(':') } else { text.rfind(':') };
    check_port(&text[colon.unwrap_or(text.len())..])?;
    unescape_host(text)
}

/// Parses the text after `[`: an IPv6 address, an optional zone after `%25`, and the port.
fn parse_bracketed(text: &str) -> Result<Vec<u8>, UrlSyntax> {
    let (inside, port) = text.rsplit_once(']').ok_or(UrlSyntax::OpenBracket)?;
    check_port(port)?;

    let (address, zone) = inside.split_at(inside.find("%25").unwrap_or(inside.len()));
    let mut host = unescape_host(address)?;
    host.extend(unescape_zone(zone)?);

    let shown = String::from_utf8_lossy(&host);
    // An IPv6 zone (the part after `%`) may be absent, but not empty. `"none"` is only a non-empty stand-in for an absent zone.
    let (address, zone) = shown.split_once('%').unwrap_or((&shown, "none"));
    if address.parse::<Ipv6Addr>().is_err() || zone.is_empty() {
        return Err(match shown.parse::<IpAddr>() {
            Ok(_) => UrlSyntax::IpLiteral,
            Err(_) => UrlSyntax::Address(host.clone()),
        });
    }

    Ok([b"[", &host[..], b"]", port.as_bytes()].concat())
}

/// Checks that `text` is empty, or a colon followed by digits.
fn check_port(text: &str) -> Result<(), UrlSyntax> {
    let valid = match text.strip_prefix(':') {
        Some(digits) => digits.bytes().all(|byte| byte.is_ascii_digit()),
        None => text.is_empty(),
    };
    if valid { Ok(()) } else { Err(UrlSyntax::Port(text.to_owned())) }
}

/// Percent-decodes a host, in which only non-ASCII bytes and the percent sign may be escaped.
fn unescape_host(text: &str) -> Result<Vec<u8>, UrlSyntax> {
    unescape_checked(text, |byte| byte >= 0x80 || byte == b'%', is_in_host)
}

/// Percent-decodes an IPv6 zone, in which only host characters, the space and the percent sign may be escaped.
fn unescape_zone(text: &str) -> Result<Vec<u8>, UrlSyntax> {
    unescape_checked(text, |byte| byte == b' ' || byte == b'%' || is_in_host(byte), is_in_host)
}

fn unescape(text: &str) -> Result<Vec<u8>, UrlSyntax> {
    unescape_checked(text, |_| true, |_| true)
}

fn is_in_host(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || UNRESERVED.contains(&byte) || HOST.contains(&byte)
}

/// Decodes `%XX`. `escaped` selects the bytes that may be escaped, and `plain` the ASCII characters allowed unescaped.
fn unescape_checked(
    text: &str,
    escaped: impl Fn(u8) -> bool,
    plain: impl Fn(u8) -> bool,
) -> Result<Vec<u8>, UrlSyntax> {
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((&first, after)) = rest.split_first() {
        if first != b'%' {
            if first.is_ascii() && !plain(first) {
                return Err(UrlSyntax::HostCharacter(first));
            }
            out.push(first);
            rest = after;
            continue;
        }

        let byte = match after {
            [high, low, ..] => hex_digit(*high).zip(hex_digit(*low)).map(|(high, low)| high << 4 | low),
            _ => None,
        };
        let Some(byte) = byte.filter(|byte| escaped(*byte)) else {
            return Err(UrlSyntax::Escape(rest[..rest.len().min(3)].to_vec()));
        };
        out.push(byte);
        rest = &after[2..];
    }
    Ok(out)
}

fn hex_digit(digit: u8) -> Option<u8> {
    char::from(digit).to_digit(16).and_then(|value| u8::try_from(value).ok())
}

/// Returns `raw` if it needs no escaping. Otherwise escapes its decoded form `plain`, except for the bytes in `kept`.
/// `tolerated` lists the bytes that `raw` may hold in addition to [`TOLERATED`].
fn escape_if_needed(raw: &str, plain: &[u8], tolerated: &[u8], kept: &[u8]) -> String {
    let stays = |byte: u8| {
        byte.is_ascii_alphanumeric()
            || [UNRESERVED, TOLERATED, tolerated].iter().any(|set| set.contains(&byte))
    };
    if raw.bytes().all(stays) { raw.to_owned() } else { escape(plain, kept) }
}

/// Escapes every byte that is neither unreserved nor in `kept`.
fn escape(text: &[u8], kept: &[u8]) -> String {
    let mut out = String::with_capacity(text.len());
    for byte in text {
        if byte.is_ascii_alphanumeric() || UNRESERVED.contains(byte) || kept.contains(byte) {
            out.push(char::from(*byte));
        } else {
            out.push_str(&format!("%{byte:02X}"));
        }
    }
    out
}

fn into_text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into_owned())
}
