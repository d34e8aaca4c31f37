//! The files of a repository: the tracked ones, and the untracked ones that are not ignored.

use std::{collections::BTreeMap, fs, path::Path, process::Command};

/// The name of directories with generated code.
const GENERATED: &str = "/generated/";
/// The name of directories with recorded output of other programs.
const GOLDEN: &str = "/golden/";

/// The content of each text file, by its path relative to the root.
#[derive(Debug, Default)]
pub struct Tree {
    files: BTreeMap<String, String>,
}

impl Tree {
    /// The repository whose root is `root`.
    ///
    /// # Panics
    /// When git cannot list it.
    pub fn of_repository(root: &Path) -> Tree {
        let output = Command::new("git")
            .args(["-c", "safe.directory=*", "ls-files", "-z", "--cached", "--others", "--exclude-standard"])
            .current_dir(root)
            .output()
            .expect("git runs");
        assert!(output.status.success(), "git ls-files: {}", String::from_utf8_lossy(&output.stderr));
        let names = String::from_utf8(output.stdout).expect("file names are UTF-8");
        let mut files = BTreeMap::new();
        for name in names.split_terminator('\0') {
            // Skip binary files and unreadable paths, such as a deleted file that is still tracked, or a symbolic link
            // to a directory.
            if let Ok(bytes) = fs::read(root.join(name))
                && let Ok(text) = String::from_utf8(bytes)
            {
                files.insert(name.to_string(), text);
            }
        }
        Tree { files }
    }

    /// A tree made up for a test.
    pub fn of_files(files: &[(&str, &str)]) -> Tree {
        Tree { files: files.iter().map(|(path, text)| ((*path).to_string(), (*text).to_string())).collect() }
    }

    pub fn len(&self) -> usize {
        self.files.len()
    }

    pub fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    /// All files, in order of their paths.
    pub(crate) fn files(&self) -> impl Iterator<Item = (&str, &str)> {
        self.files.iter().map(|(path, text)| (path.as_str(), text.as_str()))
    }

    /// Hand-written Rust files.
    pub(crate) fn rust(&self) -> impl Iterator<Item = (&str, &str)> {
        self.files().filter(|(path, _)| path.ends_with(".rs") && !path.contains(GENERATED))
    }

    /// Hand-written Rust files, except tests.
    pub(crate) fn rust_sources(&self) -> impl Iterator<Item = (&str, &str)> {
        self.rust().filter(|(path, _)| !is_test(path))
    }

    /// All files except generated code and golden files.
    pub(crate) fn written(&self) -> impl Iterator<Item = (&str, &str)> {
        self.files().filter(|(path, _)| !path.contains(GENERATED) && !path.contains(GOLDEN))
    }
}

/// True for the integration tests of a package, and for a test module that has a file of its own. The `src/` files of
/// the packages in the top-level `tests/` directory count as ordinary sources.
fn is_test(path: &str) -> bool {
    path.ends_with("/tests.rs") || path.contains("/tests/") && !path.contains("/src/")
}

/// The lines of a Rust file, without the test module at its end.
pub(crate) fn lines_before_tests(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().collect();
    let is_tests =
        |pair: &[&str]| pair[0] == "#[cfg(test)]" && pair[1].contains("mod ") && pair[1].ends_with('{');
    lines.truncate(lines.windows(2).position(is_tests).unwrap_or(lines.len()));
    lines
}
