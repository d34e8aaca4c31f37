//! Runs every tidy rule on this repository.

use std::{path::Path, thread};
use tidy::{RULES, Tree};

/// Minimum number of files that must be found, because an empty tree would pass every rule.
const FILES_MIN: usize = 50;

#[test]
fn the_repository_is_tidy() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let tree = Tree::of_repository(&root);
    assert!(tree.len() >= FILES_MIN, "{} files in {}", tree.len(), root.display());

    // Several rules parse every file, so they run side by side.
    let mut report = String::new();
    thread::scope(|scope| {
        let runs: Vec<_> = RULES.iter().map(|(name, check)| (name, scope.spawn(|| check(&tree)))).collect();
        for (name, run) in runs {
            for finding in run.join().unwrap() {
                report.push_str(&format!("\n{name}: {finding}"));
            }
        }
    });
    assert!(report.is_empty(), "{report}");
}
