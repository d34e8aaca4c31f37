//! The marks of a repair, and the decisions that a start takes from them.

use crate::hosts::{layout, new_cluster, url};
use data_dir::{Damage, DataDir, Part, Progress};
use disk::sim::SimDisk;
use member::restart::{self, Bootstrap};
use start::{Error, Flags, InitialState, Next, Obstacle, Options, Refusal, Start, Started};
use std::sync::Arc;

const HOUR_MS: u64 = 3_600_000;

pub fn flags() -> Flags {
    Flags {
        layout: layout(),
        state: InitialState::New,
        forces_new_cluster: false,
        repairs_max: 2,
        learners_max: 1,
        peer_urls: Vec::new(),
        seeds: vec![vec![url("a")]],
    }
}

pub fn damage(part: Part) -> Damage {
    Damage { part, evidence: "a wrong checksum".into(), is_failed_read: false }
}

/// The files of the last of `names`, as its first start creates them.
pub fn founded(names: &str) -> DataDir {
    founded_on(SimDisk::new(), names)
}

fn founded_on(disk: SimDisk, names: &str) -> DataDir {
    let files = DataDir { disk: Arc::new(disk), layout: layout() };
    let new = Bootstrap::NewCluster(new_cluster(names, names.chars().last().unwrap()));
    restart::open(&files, Default::default(), Default::default(), Some(new)).unwrap();
    files
}

/// Runs a start that needs no answer.
pub fn open(files: &DataDir, flags: Flags, unix_ms: u64) -> Result<Started, Refusal> {
    let mut start = Start::new(files.clone(), flags, Options { unix_ms, ..Options::default() });
    loop {
        match start.advance() {
            Ok(Next::Open(opening)) if let Some(started) = start.open(&opening).unwrap() => {
                return Ok(started);
            }
            Ok(Next::Open(_)) => {}
            Err(Error::Refused(refusal)) => return Err(*refusal),
            other => panic!("{other:?}"),
        }
    }
}

fn needs_repair(files: &DataDir) -> bool {
    open(files, flags(), 0).unwrap().findings.repair.is_some()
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
    let start = |unix_ms| open(&files, flags(), unix_ms);
    assert!(matches!(start(HOUR_MS - 1), Err(Refusal::Unrepaired { obstacle: Obstacle::TooOften(2), .. })));
    assert!(start(HOUR_MS).is_ok());
}

#[test]
fn a_forced_start_makes_a_new_cluster_and_removes_the_mark() {
    let files = founded("abc");
    files.record(damage(Part::Log)).unwrap();
    let forced = Flags { forces_new_cluster: true, ..flags() };
    assert!(open(&files, forced, 0).unwrap().opened.forced.is_some());
    assert!(!needs_repair(&files));
}

#[test]
fn a_sole_member_on_a_share_names_its_lost_database() {
    let disk = SimDisk::new();
    disk.protect_open_files();
    let files = founded_on(disk, "a");
    files.disk.remove_file(&files.layout.backend()).unwrap();
    files.record(damage(Part::Database)).unwrap();

    let error = open(&files, flags(), 0).map(drop).unwrap_err();
    assert!(matches!(error, Refusal::Unrepaired { obstacle: Obstacle::Alone, .. }), "{error}");
}
