//! Checks the flag table against `contract/flags.tsv`, and sets each flag from the command line, the environment and a
//! configuration file.

use super::{
    file,
    table::{self, Group, Row},
    value::Kind,
    *,
};
use std::collections::{BTreeMap, BTreeSet};

/// A row of `contract/flags.tsv`.
struct Known<'a> {
    kind: &'a str,
    default: &'a str,
    /// The flag's environment variable. In two rows, an explanation follows the variable's name.
    variable: &'a str,
    yaml: &'a str,
}

/// Reads the first section of `contract/flags.tsv`, keyed by flag name.
fn contract() -> BTreeMap<&'static str, Known<'static>> {
    let text = include_str!("../../../../contract/flags.tsv");
    let lines = text.lines().skip_while(|line| !line.starts_with("flag\t")).skip(1);
    lines
        .take_while(|line| !line.is_empty())
        .map(|line| {
            let cells: Vec<&str> = line.split('\t').collect();
            // Strip the explanation in parentheses.
            let bare = |cell: &'static str| cell.split(" (").next().unwrap_or(cell);
            (
                cells[0],
                Known {
                    kind: bare(cells[1]),
                    default: cells[2],
                    variable: bare(cells[3]),
                    yaml: bare(cells[4]),
                },
            )
        })
        .collect()
}

pub(super) fn contract_kind(kind: Kind) -> String {
    match kind {
        Kind::Bool => "bool".to_string(),
        Kind::Int => "int".to_string(),
        Kind::Int64 => "int64".to_string(),
        Kind::Uint => "uint".to_string(),
        Kind::Uint32 => "uint32".to_string(),
        Kind::Uint64 => "uint64".to_string(),
        Kind::Duration => "duration".to_string(),
        Kind::Text => "string".to_string(),
        Kind::Urls => "url-list".to_string(),
        Kind::Origins => "url-list or *".to_string(),
        Kind::TextSet => "string-set".to_string(),
        Kind::TextList => "string-list".to_string(),
        Kind::Choice(words) => format!("enum {}", words.join("|")),
        Kind::ChoiceList(words) => format!("enum-list {}", words.join("|")),
        Kind::Gates => "feature-gates".to_string(),
        Kind::Ignored => "ignored".to_string(),
    }
}

#[test]
fn the_table_is_that_of_etcd() {
    let known = contract();
    let ours: Vec<&Row> =
        table::flags().filter(|row| ![Group::Quorate, Group::Former].contains(&row.group)).collect();
    let names: BTreeSet<&str> = ours.iter().map(|row| row.name).collect();
    assert_eq!(names, known.keys().copied().collect());
    for row in ours {
        let name = row.name;
        let known = &known[row.name];
        let added = if name == "initial-cluster-state" { "|auto" } else { "" };
        assert_eq!(contract_kind(row.kind), format!("{}{added}", known.kind), "{name}");
        assert!(known.variable.starts_with(&row.variable()), "{name}");
        assert_eq!(row.yaml, Some(known.yaml).filter(|yaml| !yaml.starts_with('(')), "{name}");
        let default = match known.default.split(" (").next().unwrap_or_default() {
            text if text.starts_with("(empty") || text == "-" => "",
            // etcd always runs as `write-only`, whatever `--v2-deprecation` says. Our default is empty.
            "write-only" => "",
            // etcd lets every web page send requests.
            "*" if name == "cors" => "",
            text => text,
        };
        let mut value = row.kind.empty();
        if !default.is_empty() {
            row.kind.set(&mut value, default).expect(name);
        }
        assert_eq!(row.default_value(), value, "{name}");
    }
}

/// A value that is not the default, as text for a flag and as JSON for a file.
pub(super) fn sample(row: &Row) -> (String, String) {
    let both = |text: &str| (text.to_string(), text.to_string());
    let quoted = |text: &str| (text.to_string(), format!("\"{text}\""));
    match row.kind {
        Kind::Bool => both(if row.default == "true" { "false" } else { "true" }),
        Kind::Int | Kind::Int64 | Kind::Uint | Kind::Uint32 | Kind::Uint64 => both("77"),
        Kind::Duration if row.is_own() => quoted("1m1.5s"),
        Kind::Duration => ("1m1.5s".to_string(), "61500000000".to_string()),
        Kind::Text => quoted("some text"),
        Kind::Urls | Kind::Origins => quoted("http://127.0.0.1:1,unix://a:1"),
        Kind::TextSet if row.name == "host-whitelist" => quoted("a,b"),
        Kind::TextSet | Kind::TextList => ("a,b".to_string(), "[\"a\", \"b\"]".to_string()),
        Kind::Choice(words) => quoted(words.iter().find(|word| **word != row.default).expect("two words")),
        Kind::ChoiceList(words) => quoted(words[0]),
        Kind::Gates => quoted("LeaseCheckpoint=true"),
        Kind::Ignored => both("x"),
    }
}

/// Builds a document that nests `value` under a path such as `a.b.c`.
fn document(path: &str, value: &str) -> String {
    path.rsplit('.').fold(value.to_string(), |inner, key| format!("{{\"{key}\": {inner}}}"))
}

#[test]
fn every_flag_is_set_by_one_dash_or_two_by_its_variable_and_by_its_key() {
    for row in table::rows() {
        let (text, json) = sample(row);
        let mut expected = row.kind.empty();
        row.kind.set(&mut expected, &text).expect(row.name);
        let check = |flags: &Flags, source: &str| {
            assert_eq!(*flags.value(row.name), expected, "{} by {source}", row.name);
            assert_eq!(flags.given().collect::<Vec<_>>(), [row.name], "by {source}");
        };
        if row.group != Group::FileOnly {
            for line in [vec![format!("-{}={text}", row.name)], vec![format!("--{}={text}", row.name)]] {
                check(&parse(&line).expect("readable").flags, &line[0]);
            }
            if !row.kind.is_bool() {
                let line = [format!("--{}", row.name), text.clone()];
                check(&parse(&line).expect("readable").flags, "the next word");
            }
            // etcd ignores `ETCD_VERSION`.
            if row.name != "version" {
                let mut flags = Flags::default();
                let outcome = environment::apply(&mut flags, &[(row.variable(), text.clone())]);
                assert_eq!(outcome, Ok(Ok(())));
                check(&flags, &row.variable());
            }
        }
        if let Some(path) = row.yaml {
            for path in [path.to_string(), path.to_uppercase()] {
                check(&file::parse(&document(&path, &json)).expect("valid"), &path);
            }
        }
    }
}
