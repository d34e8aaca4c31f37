//! Keeps passwords out of the settings that are logged or served.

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
