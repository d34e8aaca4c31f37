//! The rules of `CONTRIBUTING.md` that a program can check. Each rule has a test that gives it a deliberate violation.
//!
//! The rules read the text of the repository, a [`Tree`]. Every exception is listed with its reason in the rule's
//! module. `tests/it.rs` runs all [`RULES`].

mod circles;
mod docs;
mod folders;
mod launches;
mod layers;
mod leftovers;
mod length;
mod map;
mod models;
mod modules;
mod paths;
mod text_errors;
mod threads;
mod tree;
mod unrun_tests;

pub use tree::Tree;

/// A rule's name and its check. The check returns one line for each violation, starting with the file's path.
pub type Rule = (&'static str, fn(&Tree) -> Vec<String>);

/// All rules.
pub const RULES: &[Rule] = &[
    ("crates import no higher layer", layers::check),
    ("folders hold what their names say", folders::check),
    ("modules of a crate do not import each other in circles", circles::check),
    ("files are short", length::check),
    ("every module says what it is", docs::check),
    ("nothing is left half done", leftovers::check),
    ("tests stand where they are run", unrun_tests::check),
    ("members are launched by the kit", launches::check),
    ("no path of a developer's machine", paths::check),
    ("the public functions of core have typed errors", text_errors::check),
    ("the table of threads is complete", threads::check),
    ("the map is the tree", map::check),
    ("models and their modules name each other", models::check),
];
