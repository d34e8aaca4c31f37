//! Decides whether a tool may follow a URL that a member advertises, and that the user has not given.

use std::net::IpAddr;

use client::{
    Config, Login,
    endpoint::{Address, Endpoint, Security},
};

/// Refuses a URL at which the user's token would be less safe than at the given endpoints.
///
/// # Errors
/// The reason, for the user.
pub fn check_advertised(config: &Config, url: &str) -> Result<(), &'static str> {
    let advertised = Endpoint::parse(url);
    let given = || config.endpoints.iter().map(|text| Endpoint::parse(text));
    let has_tls = |endpoint: &Endpoint| match endpoint.security {
        Security::IfConfigured => config.tls.is_some(),
        security => security == Security::Required,
    };

    if matches!(config.login, Login::Anonymous) {
        Ok(())
    } else if !has_tls(&advertised) && given().all(|endpoint| has_tls(&endpoint)) {
        Err(
            "it advertises a URL without TLS, and your login is sent there only if you add that URL to --endpoints",
        )
    } else if is_local(&advertised) && !given().any(|endpoint| is_local(&endpoint)) {
        Err(
            "it advertises a URL that leads to your own host, and your login is sent there only if you add that URL to --endpoints",
        )
    } else {
        Ok(())
    }
}

fn is_local(endpoint: &Endpoint) -> bool {
    let address = endpoint.host().parse::<IpAddr>().map(|address| address.to_canonical());
    matches!(endpoint.address, Address::Unix(_))
        || endpoint.host().eq_ignore_ascii_case("localhost")
        || address.is_ok_and(|address| address.is_loopback() || address.is_unspecified())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_goes_neither_in_clear_nor_to_the_wrong_host() {
        for (given, url, is_allowed) in [
            ("https://a:1", "https://b:1", true),
            ("a:1", "http://b:1", true),
            ("127.0.0.1:1", "http://localhost:2", true),
            ("https://a:1", "http://b:1", false),
            ("a:1", "http://localhost:1", false),
            ("a:1", "http://[::]:1", false),
            ("a:1", "unix://socket", false),
        ] {
            let anonymous = Config { endpoints: vec![given.into()], ..Config::default() };
            assert!(check_advertised(&anonymous, url).is_ok());
            let config = Config { login: Login::Token("t".into()), ..anonymous };
            assert_eq!(check_advertised(&config, url).is_ok(), is_allowed, "{given} {url}");
        }
    }
}
