//! Checks the translation against `contract/flags-earlier.tsv`, which lists all flags of etcd 3.4 to 3.6.

use super::{
    super::{environment, file, parse, tests::contract_kind, tests::sample, value::Kind},
    *,
};
use crate::{
    Config, Discovery,
    testing::{config, outcome},
};
use std::collections::BTreeSet;

/// The member's rows of the contract: flag, type and key.
fn earlier() -> Vec<[&'static str; 3]> {
    let lines = include_str!("../../../../../contract/flags-earlier.tsv").lines();
    let rows = lines.filter_map(|line| line.strip_prefix("etcd\t"));
    rows.map(|row| row.split('\t').take(3).collect::<Vec<_>>().try_into().expect("three cells")).collect()
}

fn given(line: &str) -> Flags {
    parse(&line.split_whitespace().map(Into::into).collect::<Vec<_>>()).expect(line).flags
}

/// Everything that the server reads from a configuration.
fn effect(config: Config) -> String {
    let gates = config.flags.gates().clone();
    let freelist = config.flags.text("backend-bbolt-freelist-type").to_owned();
    format!("{:?} {gates} {freelist}", Config { flags: Flags::default(), ..config })
}

#[test]
fn the_table_has_every_flag_and_key_of_the_earlier_releases() {
    let earlier = earlier();
    assert!(earlier.len() > 140);
    for [name, kind, key] in &earlier {
        let row =
            table::flags().find(|row| row.name == *name).unwrap_or_else(|| panic!("--{name} is missing"));
        assert!([&contract_kind(row.kind), "other"].contains(kind), "{name}: {kind}");
        // The file ignores this key, as it does every unknown one. No value of it asks for a removed feature.
        if *key != "-" && *name != "discovery-fallback" {
            assert_eq!(row.yaml, Some(*key), "{name}");
        }
    }
    let names: BTreeSet<_> = earlier.iter().map(|[name, ..]| *name).collect();
    assert!(former::FLAGS.iter().all(|former| names.contains(former.row.name)));
}

#[test]
fn a_former_flag_has_the_effect_of_its_successor_and_a_warning_names_it() {
    for Former { row, meaning } in former::FLAGS {
        let text = match (row.name, row.kind) {
            ("experimental-txn-mode-write-with-shared-buffer", _) => "false".to_owned(),
            (_, Kind::Text | Kind::TextSet) => "stdout".to_owned(),
            _ => sample(row).0,
        };
        let (new, named) = match *meaning {
            Meaning::Renamed(new) | Meaning::Fallback(new) => (format!("--{new}={text}"), format!("--{new}")),
            Meaning::Gate(gate) => [(); 2].map(|()| format!("--feature-gates={gate}={text}")).into(),
            Meaning::Implies(new, value) => [(); 2].map(|()| format!("--{new}={value}")).into(),
            Meaning::Removed { .. } | Meaning::NoEffect(_) => continue,
        };
        let needed = match row.name {
            "experimental-compact-hash-check-time" => "--feature-gates=CompactHashCheck=true",
            "experimental-enable-lease-checkpoint-persist" => "--feature-gates=LeaseCheckpoint=true",
            name if name.starts_with("experimental-distributed") => "--enable-distributed-tracing",
            _ => "",
        };
        let old = format!("--{}={text}", row.name);
        let effect_of = |line: &str| effect(config(&format!("{needed} {line}")));
        assert_eq!(effect_of(&old), effect_of(&new), "{old}");
        assert_eq!(effect_of(&format!("{old} {new}")), effect_of(&new), "{old}");
        assert_ne!(effect_of(&old), effect_of(""), "{old}");
        assert_eq!(
            translate(&mut given(&old)),
            Ok(vec![format!("--{} is deprecated; use {named}", row.name)])
        );
    }
}

#[test]
fn variables_and_keys_are_translated_too() {
    let mut from_variables = Flags::default();
    let variables = [("ETCD_EXPERIMENTAL_SNAPSHOT_CATCHUP_ENTRIES", "7"), ("ETCD_DEBUG", "true")];
    let variables = variables.map(|(key, value)| (key.to_owned(), value.to_owned()));
    assert_eq!(environment::apply(&mut from_variables, &variables), Ok(Ok(())));
    let from_file = file::parse("experimental-snapshot-catch-up-entries: 7\ndebug: true").expect("valid");
    for mut flags in [from_variables, from_file] {
        assert_eq!(translate(&mut flags).expect("valid").len(), 2);
        assert_eq!((flags.uint("snapshot-catchup-entries"), flags.text("log-level")), (7, "debug"));
    }
}

#[test]
fn a_file_may_have_empty_keys_and_the_types_of_earlier_releases() {
    let text = "experimental-compact-hash-check-time:\nproxy: off\nlog-output: []\n\
        peer-transport-security: {allowed-cn: a, allowed-hostname: ''}";
    let mut flags = file::parse(text).expect("valid");
    translate(&mut flags).expect("valid");
    assert_eq!(flags.duration("compact-hash-check-time").to_string(), "1m0s");
    assert_eq!(flags.texts("log-outputs"), ["default"]);
    assert_eq!(flags.texts("peer-cert-allowed-cn"), ["a"]);
    assert!(flags.texts("peer-cert-allowed-hostname").is_empty());
    assert!(translate(&mut file::parse("proxy: on").expect("valid")).is_err());
}

/// The error texts come from etcd 3.6.
#[test]
fn contradicting_names_are_refused() {
    for (line, error) in [
        (
            "--experimental-corrupt-check-time=1m --corrupt-check-time=2m",
            "cannot set --experimental-corrupt-check-time and --corrupt-check-time at the same time, please use \
             --corrupt-check-time only",
        ),
        (
            "--experimental-initial-corrupt-check --feature-gates=InitialCorruptCheck=false",
            "cannot specify both flags: --experimental-initial-corrupt-check=true and \
             --feature-gates=InitialCorruptCheck=false at the same time, please just use \
             --feature-gates=InitialCorruptCheck=false",
        ),
    ] {
        assert_eq!(outcome(line).expect_err(line).to_string(), error);
    }
    let found = config("--debug --log-level=warn --log-output=stdout --log-outputs=stderr");
    assert_eq!(effect(found), effect(config("--log-level=warn --log-outputs=stderr")));
}

#[test]
fn a_removed_feature_is_refused_only_if_it_is_asked_for() {
    for (line, start) in [
        ("--experimental-enable-v2v3=/v2", "--experimental-enable-v2v3 asks for the v2 API"),
        ("--proxy=on", "--proxy asks for the v2 proxy"),
        ("--proxy readonly", "--proxy asks for the v2 proxy"),
    ] {
        assert!(outcome(line).expect_err(line).to_string().starts_with(start), "{line}");
    }
    for line in [
        "--enable-v2",
        "--experimental-enable-v2v3=",
        "--proxy off",
        "--proxy-failure-wait 5000",
        "--discovery=",
        "--discovery-proxy=http://a",
        "--discovery-fallback=proxy",
        "--debug=false",
        "--logger=capnslog",
        "--log-package-levels=etcdserver=WARNING",
        "--next-cluster-version-compatible",
        "--auto-compaction-mode=",
    ] {
        assert_eq!(effect(config(line)), effect(config("")), "{line}");
        assert_eq!(translate(&mut given(line)).expect(line).len(), 1, "{line}");
    }
    assert!(matches!(config("--discovery=http://a/b").cluster.discovery, Discovery::V2));
}

#[test]
fn the_documentation_names_every_former_flag() {
    let page = include_str!("../../../../../docs/migrate.md");
    for Former { row, meaning } in former::FLAGS {
        let follows_the_rule =
            matches!(meaning, Meaning::Renamed(new) if row.name == format!("experimental-{new}"));
        assert!(follows_the_rule || page.contains(&format!("`--{}`", row.name)), "{}", row.name);
    }
}
