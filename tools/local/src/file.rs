//! A file of variables, in the syntax of systemd's `EnvironmentFile=`. Unlike a shell, systemd substitutes nothing there.

use std::{
    collections::BTreeMap,
    fs,
    iter::Peekable,
    str::Chars,
    sync::{LazyLock, Once},
};

pub const MEMBER_FILE: &str = "/etc/default/etcd";
pub const AGENT_FILE: &str = "/etc/default/quorate-backup";

pub(crate) static MEMBER: LazyLock<Option<File>> = LazyLock::new(|| File::read(MEMBER_FILE));
pub(crate) static AGENT: LazyLock<Option<File>> = LazyLock::new(|| File::read(AGENT_FILE));

pub(crate) struct File {
    path: &'static str,
    pub variables: BTreeMap<String, String>,
    announcement: Once,
}

impl File {
    fn read(path: &'static str) -> Option<File> {
        let variables = parse(&notation::text::decode_lossy(&fs::read(path).ok()?));
        Some(File { path, variables, announcement: Once::new() })
    }

    /// Splits a variable as `$NAME` does in a unit's command line.
    pub fn words(&self, name: &str) -> Vec<String> {
        self.variables.get(name).and_then(|text| shlex::split(text)).unwrap_or_default()
    }

    pub fn is_announced(&self) -> bool {
        self.announcement.is_completed()
    }

    pub fn announce(&self) {
        self.announcement.call_once(|| cobra::complain!("Using the settings in {}.", self.path));
    }
}

/// Returns the line that gives a variable exactly this value.
pub fn assignment(name: &str, value: &str) -> String {
    if value.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_./:,=+@[]".contains(letter)) {
        return format!("{name}={value}\n");
    }
    let escaped =
        value.chars().flat_map(|letter| is_special(letter).then_some('\\').into_iter().chain([letter]));
    format!("{name}=\"{}\"\n", escaped.collect::<String>())
}

/// True for the characters that a backslash escapes within double quotes.
fn is_special(letter: char) -> bool {
    "\"\\`$".contains(letter)
}

fn parse(text: &str) -> BTreeMap<String, String> {
    let text = text.replace("\r\n", "\n");
    let mut rest = text.chars().peekable();
    let mut variables = BTreeMap::new();
    while rest.peek().is_some() {
        let name: String = std::iter::from_fn(|| rest.next_if(|letter| !"=\n".contains(*letter))).collect();
        if name.trim_start().starts_with(['#', ';']) {
            rest.find(|letter| *letter == '\n');
        } else if rest.next() == Some('=') {
            variables.insert(name.trim().to_owned(), value(&mut rest));
        }
    }
    variables
}

/// Reads a value and the end of its line. Quotes count only before the first unquoted character.
fn value(rest: &mut Peekable<Chars<'_>>) -> String {
    let mut value = String::new();
    loop {
        while rest.next_if(|letter| " \t".contains(*letter)).is_some() {}
        let Some(quote) = rest.next_if(|letter| "'\"".contains(*letter)) else { break };
        while let Some(letter) = rest.next().filter(|letter| *letter != quote) {
            match rest.next_if(|next| (quote, letter) == ('"', '\\') && (is_special(*next) || *next == '\n'))
            {
                Some('\n') => {}
                escaped => value.push(escaped.unwrap_or(letter)),
            }
        }
    }

    // White space at the end is dropped, unless it is quoted or escaped.
    let mut length = value.len();
    while let Some(letter) = rest.next().filter(|letter| *letter != '\n') {
        value.extend(if letter == '\\' { rest.next().filter(|next| *next != '\n') } else { Some(letter) });
        if !" \t".contains(letter) {
            length = value.len();
        }
    }
    value.truncate(length);
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_read_as_systemd_reads_it() {
        for (text, expected) in [
            ("A=a b  \r\n", "a b"),
            ("# A=x\n ; it's=\"\n\nno value\n A = a # b", "a # b"),
            ("A=x\nA=", ""),
            ("A=\"/var/lib/etcd \"\nB=b", "/var/lib/etcd "),
            ("A=a\\ ", "a "),
            ("A='$B \\\"'", "$B \\\""),
            ("A=\"a\\\"\\n\\\nb\nc\"", "a\"\\nb\nc"),
            ("A=--a \\\n  --b='c d'", "--a   --b='c d'"),
        ] {
            assert_eq!(parse(text)["A"], expected, "{text:?}");
        }
    }

    #[test]
    fn an_assignment_keeps_any_value() {
        for value in ["", "plain", " a\nB=b\\", "'$x' \"`y`\" #"] {
            assert_eq!(parse(&assignment("A", value)), [("A".to_owned(), value.to_owned())].into());
        }
    }
}
