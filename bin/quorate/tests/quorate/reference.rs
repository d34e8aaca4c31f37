//! Compares `docs/reference/commands.md` with the help texts.
//!
//! `QUORATE_REGENERATE=1 cargo test -p quorate reference` writes the page.

use std::{env, fs};

use kit::Invocation;

use crate::QUORATE;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/commands.md");
const INTRODUCTION: &str = "\
# Commands and flags

This page is generated from the help texts. It has the tools of `quorate`, their [connection flags](#connection-flags), and
[a member's own flags](#flags-of-a-member). For the commands and flags that Go etcd has too, use `--help`.

`etcdctl` and `etcdutl` have the commands of Go etcd. `etcdctl` also has the flag `--secret-file`.
";
/// These commands are etcd's, or their output has a section of its own.
const LEFT_OUT: [&str; 5] = ["gateway", "grpc-proxy", "help", "member-flags", "options"];

fn output(line: &str) -> String {
    let finished = Invocation::new(QUORATE, line).run();
    assert_eq!(finished.code, Some(0), "{line}: {}", finished.stderr);
    finished.stdout
}

/// Returns the name and the description of each command that a help text lists.
fn listed_commands(help: &str) -> Vec<(&str, &str)> {
    let (_, usage) = help.split_once("\nUsage:").expect("a usage");
    let rows = usage.lines().filter_map(|line| line.strip_prefix("  ")?.split_once(' '));
    rows.map(|(name, text)| (name, text.trim_start()))
        .filter(|(name, text)| name.starts_with(char::is_lowercase) && text.starts_with(char::is_uppercase))
        .filter(|(name, _)| !LEFT_OUT.contains(name))
        .collect()
}

fn section(title: &str, text: &str) -> String {
    let lines = text.lines().filter(|line| !line.starts_with("Use \"") && !line.starts_with("  -h, --help"));
    let text = lines.collect::<Vec<_>>().join("\n");
    format!("\n## {title}\n\n```text\n{}\n```\n", text.trim_end().trim_end_matches("\n\nFlags:"))
}

/// Adds a row of the index and a section for each runnable command in `help`. `parent` is empty, or ends with a space.
fn add_commands(parent: &str, help: &str, index: &mut String, sections: &mut String) {
    for (name, description) in listed_commands(help) {
        let command = format!("{parent}{name}");
        let help = output(&format!("help {command}"));
        if listed_commands(&help).is_empty() {
            *index += &format!("| [{command}](#quorate-{}) | {description} |\n", command.replace(' ', "-"));
            *sections += &section(&format!("quorate {command}"), &help);
        } else {
            add_commands(&format!("{command} "), &help, index, sections);
        }
    }
}

#[test]
fn the_reference_has_todays_help_texts() {
    let mut page = format!("{INTRODUCTION}\n| command | what it does |\n|---|---|\n");
    let mut sections = String::new();
    add_commands("", &output("help"), &mut page, &mut sections);
    page += &sections;
    page += &section("Connection flags", &output("options"));

    let flags = output("member-flags");
    let own_flags = flags.split("\n\n").find_map(|group| group.strip_prefix("Quorate:\n"));
    page += &section("Flags of a member", own_flags.expect("a group of our flags"));

    if env::var_os("QUORATE_REGENERATE").is_some() {
        fs::write(PAGE, &page).expect("the page is writable");
    }
    let is_current = fs::read_to_string(PAGE).expect("the page exists") == page;
    assert!(is_current, "docs/reference/commands.md is stale: run this test with QUORATE_REGENERATE=1");
}
