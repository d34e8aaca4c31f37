//! The steps of a migration, on surveys that are built by hand.

use proto::authpb::Permission;

use super::*;
use crate::{examples::*, survey::Role};

fn at(version: &str) -> Survey {
    let mut survey = cluster(3);
    set_status(&mut survey, &[1, 2, 3], |status| status.version = version.into());
    survey
}

fn install(survey: &mut Survey, id: usize, version: &str) {
    set_metrics(survey, &[id], "etcd_server_go_version{server_go_version=\"none (Quorate 1)\"} 1");
    set_status(survey, &[id], |status| status.version = version.into());
}

/// Compares the stage, the next member and the findings. Returns the steps.
#[track_caller]
fn expect(survey: &Survey, stage: Stage, member: Option<&str>, findings: &[&str]) -> String {
    let report = plan_migration(survey, &Shell::default());
    let migration = report.migration.unwrap();
    let found: Vec<_> = report.findings.iter().map(|finding| finding.id).collect();
    assert_eq!((migration.stage, migration.member.as_deref(), &found[..]), (stage, member, findings));
    format!("{:?}", migration.next)
}

#[test]
fn followers_go_first_and_the_last_limit_warns() {
    let mut survey = at("3.5.16");
    for (id, part) in [(2, "snapshot save"), (3, "VERSION_MAX=3.5"), (1, "move-leader 2")] {
        assert!(expect(&survey, Stage::Replace, Some(&format!("m{id}")), &[]).contains(part), "{part}");
        install(&mut survey, id, "3.5.0");
    }
    for (id, findings) in [(2, &[][..]), (3, &[]), (1, &["migrate-way-back"])] {
        expect(&survey, Stage::Finish, Some(&format!("m{id}")), findings);
        install(&mut survey, id, "3.7.5");
    }
    expect(&survey, Stage::Done, None, &[]);
}

#[test]
fn the_last_go_member_warns_if_no_other_holds_the_version_down() {
    for (version, findings) in [("3.4.23", &["migrate-way-back"][..]), ("3.7.5", &[])] {
        let mut survey = at(version);
        [2, 3].into_iter().for_each(|id| install(&mut survey, id, "3.7.5"));
        let steps = expect(&survey, Stage::Replace, Some("m1"), findings);
        assert_eq!(steps.contains("VERSION_MAX"), !findings.is_empty());
    }
}

#[test]
fn flags_pass_through_the_parser_of_the_server() {
    let mut survey = at("3.5.16");
    // A variable may give the advertised URL that these flags lack.
    set_flags(
        &mut survey,
        &[2],
        "--experimental-initial-corrupt-check --listen-client-urls http://127.0.0.1:1",
    );
    assert!(expect(&survey, Stage::Replace, Some("m2"), &[]).contains("InitialCorruptCheck"));
    set_flags(&mut survey, &[2], "--proxy=on --config-file /missing");
    assert!(expect(&survey, Stage::Replace, Some("m2"), &[]).contains("in its configuration file"));
    set_flags(&mut survey, &[2], "--enable-v2");
    assert!(!expect(&survey, Stage::Replace, Some("m2"), &["migrate-setting"]).contains("Keep this setting"));
    set_flags(&mut survey, &[2], "");
    for flags in ["--proxy=on", "--unheard-of"] {
        set_flags(&mut survey, &[3], flags);
        expect(&survey, Stage::Blocked, None, &["migrate-setting"]);
    }
}

#[test]
fn a_protection_that_would_not_be_enforced_names_its_member() {
    let https = "--listen-client-urls https://10.0.0.3:2379";
    for (flags, stage, next) in [
        ("--client-cert-auth --listen-client-urls http://0.0.0.0:2379".into(), Stage::Blocked, None),
        (format!("--client-cert-auth --auto-tls {https}"), Stage::Blocked, None),
        // A variable may name the CA, and the file may repeat the flag.
        (format!("--client-cert-auth --cert-file a --key-file b {https}"), Stage::Replace, Some("m2")),
        ("--client-cert-auth --config-file /missing".into(), Stage::Replace, Some("m2")),
    ] {
        let mut survey = at("3.5.16");
        set_flags(&mut survey, &[3], &flags);
        let report = plan_migration(&survey, &Shell::default());
        let finding = report.findings.iter().find(|it| it.id == "migrate-setting").expect(&flags);
        for part in ["m3's settings", "or remove --client-cert-auth"] {
            assert!(finding.message.contains(part), "{}", finding.message);
        }

        let migration = report.migration.unwrap();
        assert_eq!((migration.stage, migration.member.as_deref()), (stage, next), "{flags}");
    }
}

#[test]
fn an_unknown_member_or_release_blocks() {
    expect(&at("3.3.27"), Stage::Blocked, None, &["migrate-release"; 3]);
    let mut survey = at("3.5.16");
    silence(&mut survey, 3);
    expect(&survey, Stage::Blocked, None, &[]);
}

#[test]
fn a_role_needs_13_permissions_and_a_shared_key_unless_it_differs_already() {
    let list = |keys: &str| {
        keys.bytes().map(|key| Permission { key: vec![key].into(), ..Default::default() }).collect()
    };
    for (copies, is_named) in [
        (["aabcdefghijk"; 2], false),
        (["aabcdefghijkl"; 2], true),
        (["abcdefghijklm"; 2], false),
        (["ab", "aab"], true),
    ] {
        let mut survey = at("3.7.5");
        survey.roles = vec![Role { name: "app".into(), copies: copies.map(list).into() }];
        expect(&survey, Stage::Replace, Some("m2"), &["migrate-role"][..is_named.into()]);
        (1..=3).for_each(|id| install(&mut survey, id, "3.7.5"));
        expect(&survey, Stage::Done, None, &["migrate-role"][..(copies[0] != copies[1]).into()]);
    }
}
