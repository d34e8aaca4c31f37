//! Keys from AWS's shared credentials file. A static pod has no other way to hide them from the Kubernetes API.

/// The names in a profile, which are also those of `object_store`'s settings.
const NAMES: [&str; 3] = ["aws_access_key_id", "aws_secret_access_key", "aws_session_token"];

/// Returns the names and values of a profile's credentials.
pub fn credentials(file: &str, profile: &str) -> Vec<(String, String)> {
    let is_heading = |line: &str| {
        line.strip_prefix('[').and_then(|rest| rest.split(']').next()).map(str::trim) == Some(profile)
    };
    let lines = file.lines().map(str::trim);
    let section =
        lines.skip_while(|line| !is_heading(line)).skip(1).take_while(|line| !line.starts_with('['));

    let pairs = section
        .filter_map(|line| line.split_once('='))
        .map(|(name, value)| (name.trim().to_lowercase(), value.trim().to_owned()));
    pairs.filter(|(name, value)| NAMES.contains(&name.as_str()) && !value.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_the_keys_of_one_profile_are_read() {
        let file = "[default]\r\naws_access_key_id=a\r\n# aws_session_token = old\r\nregion = b\r\n\r\n\
                    [backup] ; comment\r\n AWS_SECRET_ACCESS_KEY = c/d==\r\n";
        let found = |profile| {
            super::credentials(file, profile)
                .iter()
                .map(|(name, value)| format!("{name} {value}"))
                .collect::<Vec<_>>()
        };
        assert_eq!(found("default"), ["aws_access_key_id a"]);
        assert_eq!(found("backup"), ["aws_secret_access_key c/d=="]);
        assert!(found("absent").is_empty());
    }
}
