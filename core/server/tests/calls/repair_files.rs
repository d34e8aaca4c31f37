//! The marks of a repair, and the decisions that a start takes from them.

use crate::hosts::{layout, new_cluster, url};
use disk::sim::SimDisk;
use member::{
    Part,
    restart::{Bootstrap, Opened, damaged::Ids},
};
use std::sync::Arc;
use units::MemberId;
use upkeep::repair::{self, Damage, Files, Findings, Obstacle, Progress, StartError, StartOptions};

const HOUR_MS: u64 = 3_600_000;

pub fn options() -> StartOptions {
    let (bolt, state) = Default::default();
    StartOptions {
        bolt,
        state,
        forces_new_cluster: false,
        repairs_max: 2,
        unix_ms: 0,
        seeds: vec![vec![url("a")]],
    }
}

pub fn damage(part: Part) -> Damage {
    Damage { part, evidence: "a wrong checksum".into(), is_failed_read: false }
}

/// The files of the last of `names`, as its first start creates them.
pub fn founded(names: &str) -> Files {
    founded_on(SimDisk::new(), names)
}

fn founded_on(disk: SimDisk, names: &str) -> Files {
    let files = Files { disk: Arc::new(disk), layout: layout() };
    let new = || Ok(Bootstrap::NewCluster(new_cluster(names, names.chars().last().unwrap())));
    repair::open(&files, &options(), new, |_| Err(Obstacle::NoAnswer)).unwrap();
    files
}

pub fn open(files: &Files, options: &StartOptions) -> Result<(Opened, Findings), StartError> {
    repair::open(
        files,
        options,
        || unreachable!("it has data"),
        |_| Ok(Ids { member_id: MemberId(1), cluster_id: 1 }),
    )
}

fn needs_repair(files: &Files) -> bool {
    open(files, &options()).unwrap().1.repair.is_some()
}

#[test]
fn a_mark_holds_although_the_files_look_intact() {
    let files = founded("abc");
    assert!(!needs_repair(&files));
    files.record(damage(Part::Log)).unwrap();
    assert!(needs_repair(&files) && needs_repair(&files));
}

#[test]
fn damage_is_recorded_again_only_if_it_has_spread_to_the_log() {
    let files = founded("abc");
    let parts = [Part::Database, Part::Database, Part::Log, Part::Log, Part::Database];
    assert_eq!(parts.map(|part| files.record(damage(part)).unwrap()), [true, false, true, false, false]);
}

#[test]
fn repairs_count_towards_their_limit_for_an_hour() {
    let files = founded("abc");
    for unix_ms in [0, 1000] {
        files.advance(Progress::Repaired(Part::Database), unix_ms).unwrap();
    }
    files.record(damage(Part::Database)).unwrap();
    let start = |unix_ms| open(&files, &StartOptions { unix_ms, ..options() });
    assert!(matches!(
        start(HOUR_MS - 1),
        Err(StartError::Unrepaired { obstacle: Obstacle::TooOften(2), .. })
    ));
    assert!(start(HOUR_MS).is_ok());
}

#[test]
fn a_forced_start_makes_a_new_cluster_and_removes_the_mark() {
    let files = founded("abc");
    files.record(damage(Part::Log)).unwrap();
    let forced = StartOptions { forces_new_cluster: true, ..options() };
    assert!(open(&files, &forced).unwrap().0.forced.is_some());
    assert!(!needs_repair(&files));
}

#[test]
fn a_sole_member_on_a_share_names_its_lost_database() {
    let disk = SimDisk::new();
    disk.protect_open_files();
    let files = founded_on(disk, "a");
    files.disk.remove_file(&files.layout.backend()).unwrap();
    files.record(damage(Part::Database)).unwrap();

    let error = open(&files, &options()).map(drop).unwrap_err();
    assert!(matches!(error, StartError::Unrepaired { obstacle: Obstacle::Alone, .. }), "{error}");
}
