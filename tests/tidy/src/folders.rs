//! Checks the form of the folders: `bin/` holds no library, and a module with children is `x.rs` beside `x/`.

use crate::Tree;

pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let mut findings = Vec::new();
    for (path, text) in tree.files() {
        if path.ends_with("/mod.rs") {
            findings.push(format!("{path}: a module with children is x.rs beside x/"));
        }

        let is_library =
            path.ends_with("/src/lib.rs") || path.ends_with("/Cargo.toml") && text.contains("[lib]");
        if path.starts_with("bin/") && is_library {
            findings.push(format!("{path}: bin/ holds no library"));
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_planted_violations_are_found() {
        for (path, text, count) in [
            ("bin/etcd/src/lib.rs", "", 1),
            ("bin/etcd/Cargo.toml", "[lib]\npath = 'src/server.rs'", 1),
            ("core/wal/src/read/mod.rs", "", 1),
            ("cli/ctl/src/lib.rs", "", 0),
            ("core/wal/src/chmod.rs", "", 0),
        ] {
            assert_eq!(check(&Tree::of_files(&[(path, text)])).len(), count, "{path}");
        }
    }
}
