//! The map in `ARCHITECTURE.md` lists exactly the folders of the tree, and the paths in that page exist.

use crate::Tree;
use std::collections::BTreeSet;

/// The top-level folders whose subfolders the map lists.
const MAPPED: [&str; 8] = ["bin/", "cli/", "core/", "lib/", "net/", "shell/", "tests/", "tools/"];

pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let document = tree.files().find(|(path, _)| *path == "ARCHITECTURE.md").map_or("", |(_, text)| text);
    let is_mapped = |path: &&str| MAPPED.iter().any(|top| path.starts_with(top));
    let paths = || tree.files().map(|(path, _)| path).filter(is_mapped);
    let folders: BTreeSet<String> =
        paths().filter_map(|path| Some(path[..path.match_indices('/').nth(1)?.0].to_owned())).collect();
    let listed = listed(document.split("```").nth(1).unwrap_or_default());

    let mut findings = Vec::new();
    findings.extend(folders.difference(&listed).map(|name| format!("ARCHITECTURE.md: the map lacks {name}")));
    let named = document.split('`').filter(|text| is_mapped(text) && !text.contains(char::is_whitespace));
    for name in listed.difference(&folders).map(String::as_str).chain(named) {
        let folder = format!("{}/", name.trim_end_matches('/'));
        if !paths().any(|path| path == name || path.starts_with(&folder)) {
            findings.push(format!("ARCHITECTURE.md: {name} does not exist"));
        }
    }
    findings
}

/// Returns the folders of the map. An indented line names one folder under the last line that is not indented.
fn listed(map: &str) -> BTreeSet<String> {
    let mut top = "";
    let mut folders = BTreeSet::new();
    for line in map.lines() {
        let name = line.split_whitespace().next().unwrap_or_default();
        match line.starts_with(' ') {
            true => _ = folders.insert(format!("{top}{name}")),
            false => top = name,
        }
    }
    folders
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn planted_differences_are_found() {
        let page =
            "```\ncore/  words\n  a  words\n  old  words\n```\n`core/a/src` `core/a/sr` `core/` `other/x`";
        let tree = Tree::of_files(&[
            ("ARCHITECTURE.md", page),
            ("core/a/src/lib.rs", ""),
            ("core/clippy.toml", ""),
            ("net/new/Cargo.toml", ""),
        ]);
        let expected = [
            "ARCHITECTURE.md: the map lacks net/new",
            "ARCHITECTURE.md: core/old does not exist",
            "ARCHITECTURE.md: core/a/sr does not exist",
        ];
        assert_eq!(check(&tree), expected);
    }
}
