//! Interprets `--auth-token` and `--bcrypt-cost`.

mod error;
pub mod jwt;

pub use error::Error;

use crate::{tokens::jwt::Keys, workers::secrets::SecretSettings};
use api::auth::tokens::Kind;
use config::{Config, flags::hidden::shown_value};
use std::{collections::BTreeMap, sync::Arc};

const BCRYPT_COST_MIN: u64 = 4;
const BCRYPT_COST_MAX: u64 = 31;
const BCRYPT_COST_DEFAULT: u32 = 10;

/// Returns the token type for the API and the settings for the password threads. Fails if an option is invalid or a key
/// is unusable.
pub fn tokens(config: &Config) -> Result<(Kind, SecretSettings), Error> {
    let bcrypt_cost = bcrypt_cost(config.auth.bcrypt_cost);
    let (kind, keys) = kind(config).inspect_err(|error| {
        log::warn!(error:%; "failed to create token provider");
    })?;
    Ok((kind, SecretSettings { bcrypt_cost, keys }))
}

fn bcrypt_cost(given: u64) -> u32 {
    if (BCRYPT_COST_MIN..=BCRYPT_COST_MAX).contains(&given) {
        return given as u32;
    }

    log::warn!(
        "min-cost" = BCRYPT_COST_MIN, "max-cost" = BCRYPT_COST_MAX, "default-cost" = BCRYPT_COST_DEFAULT,
        "given-cost" = given;
        "use default bcrypt cost instead of the invalid given cost"
    );
    BCRYPT_COST_DEFAULT
}

fn kind(config: &Config) -> Result<(Kind, Option<Arc<Keys>>), Error> {
    let (kind, options) = split(&config.auth.token_options)?;
    match kind {
        "" => Ok((Kind::None, None)),
        "simple" => Ok((Kind::Simple { ttl_ms: config.auth.token_ttl.as_millis() as u64 }, None)),
        "jwt" => {
            let keys = Arc::new(Keys::read(&options)?);
            Ok((Kind::Signed(keys.clone()), Some(keys)))
        }
        unknown => {
            log::warn!("type" = shown_value("auth-token", unknown), error:% = Error::InvalidOptions; "unknown token type");
            Err(Error::InvalidOptions)
        }
    }
}

/// Splits the flag into the token type and its `name=value` options. Duplicate options are an error.
fn split(text: &str) -> Result<(&str, BTreeMap<&str, &str>), Error> {
    let mut parts = notation::items(text);
    let kind = parts.next().unwrap_or_default();

    let mut options = BTreeMap::new();
    for part in parts {
        let pair = part.split_once('=').filter(|(_, value)| !value.contains('='));
        if pair.is_none_or(|(name, value)| options.insert(name, value).is_some()) {
            log::error!(option = shown_value("auth-token", text); "invalid token option");
            return Err(Error::InvalidOptions);
        }
    }
    Ok((kind, options))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_and_its_options() {
        assert_eq!(split("simple").unwrap(), ("simple", BTreeMap::new()));
        let options = BTreeMap::from([("pub-key", "a"), ("ttl", "5m")]);
        assert_eq!(split("jwt,pub-key=a,ttl=5m").unwrap(), ("jwt", options));
        for wrong in ["jwt,a", "jwt,a=b=c", "jwt,a=b,a=c"] {
            assert_eq!(split(wrong).unwrap_err(), Error::InvalidOptions, "{wrong}");
        }
    }

    #[test]
    fn an_invalid_cost_is_replaced() {
        assert_eq!([4, 31, 3, 32].map(bcrypt_cost), [4, 31, 10, 10]);
    }
}
