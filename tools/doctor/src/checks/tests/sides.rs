//! Members whose data differs, and the steps for keeping each side.

use super::*;
use crate::survey::Position;

const DIFFERS: [(&str, Severity); 1] = [("hash-mismatch", Critical)];

#[test]
fn either_side_can_be_kept_after_a_snapshot_of_the_other() {
    let mut survey = cluster(3);
    answer(&mut survey, 3).hash.as_mut().unwrap().value = 6;
    has(
        &expect(&survey, &DIFFERS),
        "To keep the data of m1, m2:
    Save the data of m3: etcdctl snapshot save given-up-3.db --command-timeout 10m --endpoints localhost:3
    Stop m3, and move its data directory aside.
    Then: quorate member replace 3 --peer-urls http://localhost:23 --endpoints localhost:1,localhost:2
    While this command waits, start the member with the settings that it prints.
    To keep the data of m3:
    Save the data of m1: etcdctl snapshot save given-up-1.db --command-timeout 10m --endpoints localhost:1
    Stop all members, and move the data directories of m1, m2 aside.
    On the host of m3, with its data directory as DIR: quorate restore --data-dir DIR --use DIR
    Follow the steps that this command prints.",
    );
    answer(&mut survey, 2).hash.as_mut().unwrap().value = 7;
    let text = expect(&survey, &DIFFERS);
    let lost: Vec<&str> = text.lines().filter_map(|line| line.split("directories of ").nth(1)).collect();
    assert_eq!(lost, ["m2, m3 aside.", "m1, m3 aside.", "m1, m2 aside."]);
    assert!(!text.contains("member replace") && !text.contains("$ "), "{text}");
}

#[test]
fn a_member_that_fits_both_sides_makes_no_majority() {
    let mut survey = cluster(3);
    answer(&mut survey, 2).position = Some(Position { revision: 99, indexes: 8990..=9000 });
    answer(&mut survey, 3).position = Some(Position { revision: 99, indexes: 9000..=9000 });
    has(&expect(&survey, &[("revision-mismatch", Critical)]), "No majority agrees");
}

#[test]
fn a_contradicted_member_is_named_without_hashes() {
    let mut survey = cluster(3);
    set_metrics(&mut survey, &[1, 3], "quorate_hash_mismatch_peers 1");
    set_metrics(&mut survey, &[2], "quorate_unfit_to_lead{reason=\"data-differs\"} 1");
    has(&expect(&survey, &DIFFERS), "the same hash now");
    (1..=3).for_each(|id| answer(&mut survey, id).hash = Err("too large".into()));
    has(&expect(&survey, &DIFFERS), "the data of m2 differed from a majority's\n");
    assert_eq!(diagnose(&survey, &Shell::default()).findings[0].members, ["m2"]);
    set_metrics(&mut survey, &[2], "quorate_unfit_to_lead{reason=\"data-differs\"} 0");
    has(&expect(&survey, &DIFFERS), ": quorate doctor --compare --endpoints");
}

#[test]
fn a_member_that_refuses_clients_holds_back_no_step_of_its_own_remedy() {
    let mut survey = cluster(3);
    let metrics = ["quorate_unfit_to_lead", "quorate_refusing_clients"]
        .map(|name| format!("{name}{{reason=\"data-differs\"}} 1"));
    set_metrics(&mut survey, &[2], &metrics.join("\n"));

    let report = expect(&survey, &[("member-refusing", Critical), ("hash-mismatch", Critical)]);
    assert!(!report.contains("Fix member-refusing first"), "{report}");
}

#[test]
fn a_requested_comparison_warns_of_a_voter_without_a_hash() {
    let mut survey = cluster(3);
    let mut report = Report::default();
    require_hashes(&survey, &mut report);
    require_hashes(&cluster(1), &mut report);
    assert!(report.findings.is_empty());
    silence(&mut survey, 3);
    require_hashes(&survey, &mut report);
    assert_eq!(report.findings[0].message, "the keys of m3 were not compared");
}
