//! A running member whose files are deleted, moved or replaced.

use crate::{Start, etcd, flags, free_ports};
use std::{fs, io, path::Path};

const SEGMENT: &str = "d/member/wal/0000000000000000-0000000000000000.wal";
const DATABASE: &str = "d/member/snap/db";

/// Changes the working directory of a running member, which must then exit and name `path`. Returns true if it has marked
/// its log as damaged.
fn marks_log(path: &str, change: impl FnOnce(&Path) -> io::Result<()>) -> bool {
    let mut call = etcd(&flags("a", free_ports(), ""));
    let mut member = call.start();
    member.until("ready to serve client requests");

    change(&call.dir).unwrap();
    let error = member.until("stopped after a fault")["error"].clone();
    assert_eq!(error, format!("{path} was deleted, moved or replaced while it was in use"));
    assert_eq!(member.end().1.code(), Some(1));
    call.dir.join("d/member/damaged.json").exists()
}

#[test]
fn a_member_exits_when_its_directory_is_moved() {
    assert!(!marks_log(SEGMENT, |dir| fs::rename(dir.join("d"), dir.join("moved"))));
}

#[test]
fn a_member_exits_when_its_database_is_deleted() {
    assert!(!marks_log(DATABASE, |dir| fs::remove_file(dir.join(DATABASE))));
}

#[test]
fn a_copy_in_place_of_the_open_segment_counts_as_damage() {
    assert!(marks_log(SEGMENT, |dir| {
        fs::copy(dir.join(SEGMENT), dir.join("copy"))?;
        fs::rename(dir.join("copy"), dir.join(SEGMENT))
    }));
}
