//! Checks that comments name their subject, and call a program, a client or a member "it". `CONTRIBUTING.md` has
//! further rules, which only a reader can check.

use crate::Tree;

/// A sentence that starts like this does not name its subject.
const OPENINGS: [&str; 10] =
    ["Of ", "Who ", "Whom ", "So many ", "So much ", "So long ", "What ", "Whatever ", "Those ", "The same "];

/// These words treat a program as a person.
const WORDS: [&str; 8] = ["he", "him", "his", "himself", "whoever", "somebody", "anybody", "everybody"];

pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let mut findings = Vec::new();
    for (path, text) in tree.written() {
        let marker = match path.rsplit('.').next() {
            Some("rs" | "go" | "proto") => "//",
            Some("sh" | "py" | "toml") => "#",
            _ => continue,
        };
        for (number, line) in (1..).zip(text.lines()) {
            let comment =
                line.trim_start().strip_prefix(marker).map(|rest| rest.trim_start_matches(['/', '!', ' ']));
            findings.extend(
                comment.and_then(offence).map(|found| format!("{path}:{number}: \"{}\"", found.trim())),
            );
        }
    }
    findings
}

fn offence(comment: &str) -> Option<&'static str> {
    let opens = |opening: &&str| comment.split(". ").any(|sentence| sentence.starts_with(opening));
    let occurs = |word: &&str| {
        comment.split(|c: char| !c.is_alphanumeric()).any(|other| other.eq_ignore_ascii_case(word))
    };
    OPENINGS.into_iter().find(opens).or(WORDS.into_iter().find(occurs))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn planted_comments_are_found() {
        let tree = Tree::of_files(&[
            (
                "a.rs",
                "/// Of the thread.\n    // It waits. Who sleeps wins.\n//! Offset of the header.\nlet he = 1;",
            ),
            ("b.sh", "# The client retries his write."),
        ]);
        assert_eq!(check(&tree), ["a.rs:1: \"Of\"", "a.rs:2: \"Who\"", "b.sh:1: \"his\""]);
    }
}
