//! The table of threads in `ARCHITECTURE.md` lists exactly the threads that a member starts.

use crate::Tree;
use std::collections::BTreeSet;

/// The directories with code that starts a member's threads.
const SOURCES: [&str; 3] = ["shell/", "lib/", "net/"];

/// The source fragments that directly precede a thread's name where the thread is started.
const BEFORE_NAME: [&str; 5] =
    ["start_thread(&format!(\"", ".name(\"", ".name(format!(\"", "Handshakes::start(\"", "start_thread(\""];

pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let document = tree.files().find(|(path, _)| *path == "ARCHITECTURE.md").map_or("", |(_, text)| text);
    let rows = document
        .lines()
        .skip_while(|line| !line.starts_with("| thread |"))
        .take_while(|line| !line.is_empty());
    let names =
        rows.filter_map(|row| row.split('|').nth(1)).flat_map(|cell| cell.split('`').skip(1).step_by(2));
    let listed: BTreeSet<&str> = names.map(stem).collect();

    let mut started = BTreeSet::new();
    let mut findings = Vec::new();
    for (path, text) in tree.rust_sources() {
        if !SOURCES.iter().any(|source| path.starts_with(source)) || !path.contains("/src/") {
            continue;
        }
        let code = text.split("mod tests {").next().unwrap_or(text);
        started.extend(BEFORE_NAME.iter().flat_map(|before| code.split(before).skip(1)).map(stem));
        if code.contains("thread::spawn(") {
            findings.push(format!("{path}: a thread without a name"));
        }
    }
    // A name such as `{name}-{n}` comes from a parameter, and `stem` returns "" for it. Ignore it: the real name is
    // found at the call that passes it in.
    started.remove("");
    findings.extend(started.difference(&listed).map(|name| format!("ARCHITECTURE.md: {name} is missing")));
    findings
        .extend(listed.difference(&started).map(|name| format!("ARCHITECTURE.md: {name} is never started")));
    findings
}

/// Returns the thread name at the start of `text`, without a number suffix: `reader-N` gives `reader`.
fn stem(text: &str) -> &str {
    text.split(|c: char| !c.is_ascii_lowercase() && c != '-').next().unwrap_or(text).trim_end_matches('-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn planted_differences_are_found() {
        let tree = Tree::of_files(&[
            ("ARCHITECTURE.md", "| thread | job |\n|---|---|\n| `pool-N`, `old` | `x` |\n\n| `other` |"),
            ("net/a/src/lib.rs", r#"b.name(format!("pool-{n}")); b.name("new".into()); thread::spawn(f);"#),
        ]);
        let expected = [
            "net/a/src/lib.rs: a thread without a name",
            "ARCHITECTURE.md: new is missing",
            "ARCHITECTURE.md: old is never started",
        ];
        assert_eq!(check(&tree), expected);
    }
}
