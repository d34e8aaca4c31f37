//! Finds JSON that a parser would alter.

/// True if `text` looks like JSON, and has a number that would be printed with other digits after parsing.
#[must_use]
pub fn alters_numbers(text: &str) -> bool {
    let mut is_quoted = false;
    let mut is_escaped = false;
    // Every character of a string counts as a separator, so that digits in strings are skipped.
    let is_separator = |c: char| {
        is_quoted ^= c == '"' && !is_escaped;
        is_escaped = c == '\\' && !is_escaped;
        is_quoted || !c.is_ascii_alphanumeric() && !"+-.".contains(c)
    };

    let mut numbers =
        text.split(is_separator).filter(|word| word.starts_with(|c: char| c == '-' || c.is_ascii_digit()));
    text.trim_start().starts_with(['{', '['])
        && numbers
            .any(|word| !word.parse::<serde_json::Number>().is_ok_and(|number| number.to_string() == word))
}

#[cfg(test)]
mod tests {
    use super::alters_numbers;

    #[test]
    fn only_numbers_outside_of_strings_count() {
        assert!(!alters_numbers(r#"{"1.10":[18446744073709551615,-2,0.5,true,"\" 1.10"]}"#));
        for number in ["1.10", "1e3", "123456789012345678901234567890", "1e400"] {
            assert!(alters_numbers(&format!(r#"["\\",{number}]"#)), "{number}");
        }
    }
}
