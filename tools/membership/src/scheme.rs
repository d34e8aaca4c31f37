//! Compares the scheme of a new member's peer URLs with that of the other members.

use session::Session;

pub const PLAIN: &str = "http:";
pub const TLS: &str = "https:";
pub const NEEDS_TLS: &str =
    "the members' certificates cannot protect an http:// URL; write https:// in --peer-urls";

/// True if one of `urls` has the scheme `own`, and all of `others` have `other`.
pub fn is_alone_with(own: &str, other: &str, urls: &[String], others: &[String]) -> bool {
    urls.iter().any(|url| url.starts_with(own)) && others.iter().all(|url| url.starts_with(other))
}

/// Judges by the caller's secret, where no member tells its settings. Members with a secret have `http` URLs only until their
/// conversion ends.
pub fn check_secret(session: &Session, urls: &[String], others: &[String]) -> Result<(), String> {
    if session.has_secret() && is_alone_with(PLAIN, TLS, urls, others) {
        return Err(format!("{NEEDS_TLS}, or add --force if the members run without that protection"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plain_successor_among_tls_members_is_noticed() {
        for (new, other, is_noticed) in [
            ("http://a:1", "https://b:1", true),
            ("http://a:1", "http://b:1", false),
            ("https://a:1", "https://b:1", false),
        ] {
            assert_eq!(
                is_alone_with(PLAIN, TLS, &[new.into()], &[other.into()]),
                is_noticed,
                "{new} beside {other}"
            );
        }
    }
}
