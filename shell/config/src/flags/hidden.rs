//! Keeps passwords out of the settings that are logged or served.

use super::table;

const HIDDEN: &str = "<hidden>";

pub fn shown_value(flag: &str, value: &str) -> String {
    match (flag, value.split_once(':')) {
        ("discovery-password", _) => HIDDEN.to_owned(),
        // A shell command may hold a token, and so may the URLs of v2 discovery.
        ("quorate-peers-command" | "discovery" | "discovery-proxy", _) if !value.is_empty() => {
            HIDDEN.to_owned()
        }
        // This is how etcdctl takes a password.
        ("discovery-user", Some((user, _))) => format!("{user}:{HIDDEN}"),
        ("auth-token", _) => notation::items(value).map(shown_token_option).collect::<Vec<_>>().join(","),
        _ => value.to_owned(),
    }
}

/// An HMAC key has no form that would tell it from the path that belongs in `priv-key`, or from a mistyped option.
fn shown_token_option(option: &str) -> &str {
    match option.split_once('=') {
        Some(("sign-method" | "pub-key" | "ttl", _)) => option,
        Some(("priv-key", _)) => "priv-key=<hidden>",
        None if option.len() <= "simple".len() => option,
        _ => HIDDEN,
    }
}

/// # Errors
/// An argument or a flag's variable has a secret, a key or a URL's password, and both are logged. Or any other
/// `ETCD_QUORATE_` variable has a secret: the member would ignore it, and run unprotected.
pub fn refuse_secrets(arguments: &[String], variables: &[(String, String)]) -> Result<(), String> {
    let is_setting =
        |key: &String| key.starts_with("ETCD_QUORATE_") || table::flags().any(|row| row.variable() == *key);

    let refuse = |text: &String| tls::secret::refuse_as_argument(text).err();
    let in_variable = |(key, value): &(String, String)| {
        let error = refuse(value)?;
        is_setting(key).then_some(error)
    };
    if let Some(error) = arguments.iter().find_map(refuse).or_else(|| variables.iter().find_map(in_variable))
    {
        return Err(error);
    }

    let shown_variables = table::flags().filter_map(|row| {
        let name = row.variable();
        variables.iter().find(|(key, _)| *key == name).map(|(_, value)| shown_value(row.name, value))
    });
    shown_arguments(arguments)
        .into_iter()
        .chain(shown_variables)
        .try_for_each(|text| refuse_url_password(&text))
}

/// Call this with the shown form of a setting, before it is logged.
///
/// # Errors
/// The text has a URL with a password. No member sends that password, but logs and the member list would repeat it.
pub fn refuse_url_password(shown: &str) -> Result<(), String> {
    if notation::has_url_password(shown) {
        return Err(
            "a URL in the settings contains a password, which has no effect; remove USER:PASSWORD@ from it"
                .into(),
        );
    }
    Ok(())
}

pub fn shown_arguments(arguments: &[String]) -> Vec<String> {
    let mut shown = Vec::new();
    let mut flag_before = "";
    for argument in arguments {
        let text = match argument.split_once('=') {
            Some((flag, value)) => format!("{flag}={}", shown_value(flag.trim_start_matches('-'), value)),
            None => argument.clone(),
        };
        shown.push(shown_value(flag_before, &text));
        flag_before = argument.trim_start_matches('-');
    }
    shown
}
