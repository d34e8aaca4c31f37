//! Parses the list of hosts in a file or in a command's output, in the forms in which editors and tools write one.
//!
//! One invalid entry fails the whole list, because a partial list could hide a cluster.

use super::list_error::ListError;
use auto::Urls;
use notation::Url;
use std::collections::{BTreeMap, BTreeSet};

/// An error quotes this many characters of an invalid line.
const QUOTED_CHARS_MAX: usize = 200;
/// Word processors replace the straight quotes by the curly ones.
const QUOTES: [char; 6] = ['"', '\'', '‘', '’', '“', '”'];

/// Returns the URLs of each host, sorted. Entries with one name are one host, and a bare URL is a host of its own.
pub(super) fn parse(bytes: &[u8]) -> Result<Vec<Urls>, ListError> {
    let text = notation::text::decode_ascii(bytes)?.replace("\r\n", "\n");

    let mut hosts: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (number, line) in (1..).zip(text.split(['\n', '\r'])) {
        let line = line.split('#').next().unwrap_or_default().trim();
        for entry in entries(&line.replace(QUOTES, "")) {
            let (name, url) =
                parse_entry(entry).ok_or_else(|| ListError::Line { number, line: quoted(line) })?;
            hosts.entry(name.unwrap_or(&url).to_owned()).or_default().insert(url);
        }
    }

    Ok(hosts.into_values().map(Urls::from_iter).collect::<BTreeSet<_>>().into_iter().collect())
}

/// A line that looks like no address stays out of the log. The file may be that of a secret or a password by mistake.
fn quoted(line: &str) -> String {
    let has_port = line.split(':').skip(1).any(|rest| rest.starts_with(|it: char| it.is_ascii_digit()));
    let has_secret = notation::has_url_password(line) || tls::secret::refuse_as_argument(line).is_err();
    if (has_port || line.contains("://")) && !has_secret {
        line.chars().take(QUOTED_CHARS_MAX).collect()
    } else {
        "<hidden>".into()
    }
}

/// Splits a line at commas, and at white space between URLs. Drops the brackets and dashes of a JSON or YAML list.
fn entries(line: &str) -> Vec<&str> {
    let line = line.trim_prefix("- ");
    let mut entries = Vec::new();
    for part in line.trim_start_matches('[').trim_end_matches(']').split(',').map(str::trim) {
        match part.matches("://").count() {
            0 if part.is_empty() => {}
            0 | 1 => entries.push(part),
            _ => entries.extend(part.split_whitespace()),
        }
    }
    entries
}

/// Returns the name, if there is one, and the normalized URL.
fn parse_entry(entry: &str) -> Option<(Option<&str>, String)> {
    let before_url = entry.split("://").next().unwrap_or_default();
    let (name, url) = match before_url.rfind('=') {
        Some(at) => (Some(entry[..at].trim()), entry[at + 1..].trim()),
        None => (None, entry),
    };
    let url = Url::parse(url.trim_end_matches('/')).ok()?;

    let has_address = url.scheme().is_unix() || !url.host().is_empty() && url.port().parse::<u16>().is_ok();
    // In `a:1 b=http://b:1`, the first word is an invalid entry, and no part of the name.
    let is_name = |name: &str| !(name.is_empty() || name.contains(':') && name.contains(char::is_whitespace));
    // Reasons for waiting repeat the listed URLs.
    (has_address && name.is_none_or(is_name) && !notation::has_url_password(entry))
        .then(|| (name, url.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_grouped_by_name() {
        let hosts =
            parse(b"# hosts\n\nx=http://b:1\r\nmy y = http://a:2 # new\nmy y=http://a:1\nx=http://b:1");
        assert_eq!(hosts.expect("valid"), [vec!["http://a:1", "http://a:2"], vec!["http://b:1"]]);
    }

    #[test]
    fn every_way_to_save_a_list_gives_the_same_hosts() {
        for text in [
            "# our hosts\r\na=http://a:1\r\nb=http://[::1]:2\r\n",
            "a=http://a:1\rb=http://[::1]:2\r",
            "a=http://a:1\n\u{feff}b=http://[::1]:2",
            "a=http://a:1, b=http://[::1]:2,",
            "http://a:1/\nhttp://[::1]:2/",
            "http://a:1\thttp://[::1]:2",
            "a=http://a:1 b=http://[::1]:2",
            "\"a=http://a:1\"\nb='http://[::1]:2/'",
            "“http://a:1”,‘http://[::1]:2’",
            "ETCD_INITIAL_CLUSTER=\"a=http://a:1,b=http://[::1]:2\"",
            "[\"http://a:1\", \"http://[::1]:2\"]",
            "[\n  \"http://a:1\",\n  \"http://[::1]:2\"\n]",
            "- http://a:1\n- http://[::1]:2",
        ] {
            let marked = format!("\u{feff}{text}");
            for bytes in [
                text.into(),
                marked.clone().into_bytes(),
                marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
                marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            ] {
                assert_eq!(parse(&bytes).expect(text), [["http://[::1]:2"], ["http://a:1"]], "{bytes:?}");
            }
        }
    }

    #[test]
    fn an_invalid_entry_fails_the_list_and_its_line_is_named() {
        for line in [
            "b:1",
            "=http://b:1",
            "b=http://:1",
            "b=http://b:",
            "b=http://b:1/path",
            "b=http://b:1,c",
            "b:1 c=http://c:1",
            "b=http://b:1 c:1",
        ] {
            let error = parse(format!("a=http://a:1\r\n{line}\r\n").as_bytes()).expect_err(line).to_string();
            assert!(error.starts_with("line 2 ") && error.contains(line), "{error}");
        }
        for secret in [tls::secret::generate().unwrap(), "hunter2".into()] {
            assert!(!parse(secret.as_bytes()).unwrap_err().to_string().contains(&secret));
        }
        assert!(!parse(b"a=http://root:hunter2@a:1").unwrap_err().to_string().contains("hunter2"));
        let whole: Vec<u8> = "\u{feff}http://a:12".encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert!(matches!(parse(&whole[2..]), Err(ListError::Encoding(_))));
        assert!(parse(&whole[..whole.len() - 1]).is_err());
    }
}
