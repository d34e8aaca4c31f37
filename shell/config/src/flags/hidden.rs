//! Keeps passwords out of the settings that are logged or served.

const HIDDEN: &str = "<hidden>";

pub(crate) fn shown_value(flag: &str, value: &str) -> String {
    match (flag, value.split_once(':')) {
        ("discovery-password", _) => HIDDEN.to_owned(),
        // A shell command may hold a token.
        ("quorate-peers-command", _) if !value.is_empty() => HIDDEN.to_owned(),
        // This is how etcdctl takes a password.
        ("discovery-user", Some((user, _))) => format!("{user}:{HIDDEN}"),
        _ => value.to_owned(),
    }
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
