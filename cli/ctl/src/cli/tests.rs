//! Tests command resolution, help and completion against the command table.

use cobra::completion::{Files, candidates};
use cobra::help::{help, usage};
use cobra::parse::Arg;
use cobra::resolve::{Path, Resolved, find, resolve};

use super::action::Action;
use super::table::{OPTIONS_HINT, PROGRAM, ROOT};

fn args(line: &str) -> Vec<Arg> {
    line.split(' ').filter(|word| !word.is_empty()).map(|word| word.as_bytes().to_vec()).collect()
}

fn check(line: &str, path: &str, rest: &str) {
    match resolve(&ROOT, &args(line)) {
        Resolved::Run(run) => {
            assert_eq!((run.path.text().as_str(), run.args), (path, args(rest)), "{line}");
        }
        other => panic!("{line}: {other:?}"),
    }
}

#[test]
fn commands_by_name_and_prefix() {
    check("get a", "etcdctl get", "a");
    check("compact 3", "etcdctl compaction", "3");
    check("--endpoints x endpoint st", "etcdctl endpoint status", "");
    check("-w json --hex le gr 5", "etcdctl lease grant", "5");
    check("endpoint --cluster hash --rev 3", "etcdctl endpoint hashkv", "");
    check("put get put", "etcdctl put", "get put");
    check("get -- -x", "etcdctl get", "-x");
}

#[test]
fn help_instead_of_running() {
    for line in ["", "lease", "get --help", "get x -h", "--help get", "mem"] {
        assert!(matches!(resolve(&ROOT, &args(line)), Resolved::Help(_)), "{line}");
    }
}

#[test]
fn unknown_words() {
    let Resolved::UnknownCommand(_, error) = resolve(&ROOT, &args("gett")) else { panic!() };
    assert_eq!(error, "unknown command \"gett\" for \"etcdctl\"\n\nDid you mean this?\n\tget\n");
    let Resolved::UnknownCommand(_, error) = resolve(&ROOT, &args("e st")) else { panic!() };
    assert!(error.ends_with("\tget\n\tdel\n\tendpoint\n\telect\n"), "{error}");
}

#[test]
fn an_unknown_word_fails_in_every_group() {
    for group in ROOT.children.iter().filter(|command| !command.children.is_empty()) {
        for line in ["nosuch", "--debug nosuch x", "-- nosuch"].map(|rest| format!("{} {rest}", group.name()))
        {
            let Resolved::UnknownCommand(_, error) = resolve(&ROOT, &args(&line)) else { panic!("{line}") };
            assert_eq!(error, format!("unknown command \"nosuch\" for \"etcdctl {}\"", group.name()));
        }
    }
    // Both `grant-role` and `get` begin with this letter.
    assert!(matches!(resolve(&ROOT, &args("user g alice")), Resolved::UnknownCommand(..)));
}

fn path(words: &str) -> Path<Action> {
    find(&ROOT, &args(words)).unwrap().0
}

#[test]
fn the_usage_of_a_nested_command_shows_inherited_flags_apart() {
    let text = usage(&PROGRAM, &path("endpoint hashkv"));
    let heads: Vec<&str> = text.lines().map(|line| line.split("   ").next().unwrap()).collect();
    let expected = [
        "Usage:",
        "  etcdctl endpoint hashkv [flags]",
        "",
        "Flags:",
        "  -h, --help",
        "",
        "",
        "Global Flags:",
        "",
    ];
    assert_eq!(heads, expected);
}

#[test]
fn the_root_lists_every_command_under_its_group() {
    let text = help(&PROGRAM, &path(""));
    for child in ROOT.children {
        assert!(text.contains(&format!("\n  {:11} {}", child.name(), child.short)), "{}", child.name());
    }
    assert!(!text.contains("Flags:"));
    assert!(text.ends_with(OPTIONS_HINT));
}

#[test]
fn completed() {
    for (line, expected, files) in [
        ("le", &["lease"][..], Files::Forbidden),
        ("lease ", &["grant", "keep-alive", "list", "revoke", "timetolive"], Files::Forbidden),
        ("get --so", &["--sort-by"], Files::Forbidden),
        ("get --sort-by=V", &["VALUE", "VERSION"], Files::Allowed),
        ("get -w j", &["json"], Files::Allowed),
        ("get ", &[], Files::Allowed),
        ("completion f", &["fish"], Files::Forbidden),
        ("lease --endp", &["--endpoints"], Files::Forbidden),
        ("nothing x", &[], Files::Forbidden),
    ] {
        let words: Vec<Arg> = line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
        let (found, allowed) = candidates(&PROGRAM, &words);
        let found: Vec<&str> = found.iter().map(|(word, _)| word.as_str()).collect();
        assert_eq!((found.as_slice(), allowed), (expected, files), "{line}");
    }
}
