//! Whole starts, with the changes that they make to the data directory.

use crate::{cluster, flags, founders, own_id};
use data_dir::{Data, DataDir, Marker};
use disk::sim::{Crash, SimDisk};
use start::{
    Answers, Error, Fit, Flags, InitialState, Listing, Next, Options, Peers, Refusal, Start, Started,
};
use std::sync::Arc;

fn dir(disk: &SimDisk) -> DataDir {
    DataDir { disk: Arc::new(disk.clone()), layout: flags(InitialState::New).layout }
}

/// The answers if the peers list `started` as the members that have run. With `None`, no peer answers.
fn answers(started: Option<&str>, has_leader: bool) -> Answers {
    let cluster = started.map(cluster);
    let listed = |cluster| Listing::Listed { cluster, own_id: own_id() };
    let led = cluster.clone().filter(|_| has_leader);
    Answers {
        other_data: Some(None),
        peers: Some(Peers { own_id: own_id(), clusters: Vec::from_iter(cluster.clone()), led }),
        founders: Some(founders()),
        listing: Some(cluster.map_or(Listing::Silent(String::new()), listed)),
        fit: Some(Fit::Fits),
        lists: Some(Vec::new()),
        ..Answers::default()
    }
}

fn start(disk: &SimDisk, flags: Flags, answers: Answers) -> Result<Started, Refusal> {
    let mut start = Start::new(dir(disk), flags, Options::default());
    *start.answers() = answers;
    match start.advance() {
        Ok(Next::Open(opening)) => Ok(start.open(&opening).unwrap().unwrap()),
        Err(Error::Refused(refusal)) => Err(*refusal),
        other => panic!("{other:?}"),
    }
}

fn alone(disk: &SimDisk, flags: Flags) -> Result<Started, Refusal> {
    start(disk, flags, answers(None, false))
}

fn new() -> Flags {
    flags(InitialState::New)
}

fn forcing(state: InitialState) -> Flags {
    Flags { forces_new_cluster: true, ..flags(state) }
}

#[test]
fn a_refusal_changes_no_file() {
    let disk = SimDisk::new();
    assert!(matches!(alone(&disk, forcing(InitialState::Existing)), Err(Refusal::NoAnswer(_))));
    assert_eq!(disk.changes(), 0);

    alone(&disk, new()).unwrap();
    dir(&disk).set(Marker::Cloned, true).unwrap();
    let changes = disk.changes();
    assert!(matches!(alone(&disk, forcing(InitialState::New)), Err(Refusal::Cloned { .. })));
    assert_eq!(disk.changes(), changes);
}

#[test]
fn evidence_outlasts_a_power_failure_until_the_operator_deletes_it() {
    let disk = SimDisk::new();
    assert!(matches!(start(&disk, new(), answers(Some("abc"), true)), Err(Refusal::Bootstrapped { .. })));
    disk.crash(Crash::DropUnsynced);
    assert_eq!(dir(&disk).disk.list("d".as_ref()).unwrap(), ["earlier-cluster"]);

    let text = alone(&disk, new()).unwrap_err().to_string();
    assert!(text.contains("had run before") && text.contains("delete d/earlier-cluster"), "{text}");
    dir(&disk).remove(Marker::EarlierCluster).unwrap();
    assert!(alone(&disk, new()).unwrap().findings.has_just_bootstrapped);
}

#[test]
fn only_a_cluster_with_a_leader_outweighs_the_evidence() {
    let disk = SimDisk::new();
    dir(&disk).remember_cluster("it was lost").unwrap();
    assert!(matches!(start(&disk, new(), answers(Some("bc"), false)), Err(Refusal::EarlierCluster { .. })));

    let started = start(&disk, new(), answers(Some("bc"), true)).unwrap();
    assert_eq!((started.opened.log.entries.len(), started.remotes.len()), (0, 2));
    assert_eq!(dir(&disk).earlier_cluster().unwrap(), None);
}

#[test]
fn a_forgotten_force_flag_acts_neither_on_an_empty_directory_nor_afterwards() {
    let disk = SimDisk::new();
    for _ in 0..2 {
        let started = alone(&disk, forcing(InitialState::New)).unwrap();
        assert!(started.opened.forced.is_none() && !started.findings.was_forced);
    }

    alone(&disk, new()).unwrap();
    assert!(alone(&disk, forcing(InitialState::New)).unwrap().findings.was_forced);
}

#[test]
fn a_forgotten_force_flag_does_not_stop_a_resync() {
    let disk = SimDisk::new();
    let started = start(&disk, forcing(InitialState::Existing), answers(Some("abc"), true)).unwrap();
    assert!(started.findings.repair.is_some() && dir(&disk).has(Marker::ForceUsed).unwrap());
}

#[test]
fn an_emptied_member_resyncs_if_any_peer_has_seen_it_run() {
    for (others, resyncs) in [("bc", false), ("abc", true)] {
        let answers =
            Answers { lists: Some(vec![cluster("bc"), cluster(others)]), ..answers(Some("bc"), false) };
        let started = start(&SimDisk::new(), flags(InitialState::Existing), answers).unwrap();
        assert_eq!(started.findings.repair.is_some(), resyncs, "{others}");
    }
}

#[test]
fn a_contradicted_bootstrap_is_undone_whenever_the_power_fails() {
    let disk = SimDisk::new();
    alone(&disk, new()).unwrap();
    dir(&disk).set(Marker::Stray, true).unwrap();
    disk.record_crash_points(100);
    assert!(matches!(alone(&disk, new()), Err(Refusal::EarlierCluster { .. })));

    let points = disk.take_crash_points();
    assert!(points.len() > 5);
    for (seed, (_, left)) in (0..).zip(points) {
        left.crash(Crash::Torn { seed });
        assert!(matches!(alone(&left, new()), Err(Refusal::EarlierCluster { .. })));
        assert_eq!(dir(&left).inspect(0).unwrap().data, Data::Missing);
    }
}

#[test]
fn a_founder_knows_that_it_has_just_bootstrapped_whenever_its_first_start_has_crashed() {
    let disk = SimDisk::new();
    disk.record_crash_points(200);
    alone(&disk, new()).unwrap();

    for (seed, (changes, left)) in (0..).zip(disk.take_crash_points()) {
        left.crash(Crash::Torn { seed });
        assert!(alone(&left, new()).unwrap().findings.has_just_bootstrapped, "after {changes} changes");
    }
}
