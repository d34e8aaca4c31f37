//! Starts in directories that the member shares with others.

use crate::{Logged, Start, etcd, flags, free_ports};
use std::{fs, os::unix::fs::symlink};

#[test]
fn a_member_keeps_a_linked_wal_directory_and_files_that_are_not_its_own() {
    let mut call = etcd(&(flags("a", free_ports(), "") + " --wal-dir link"));
    let others = ["ssd/postgres/table", "ssd/other.wal", "link.tmp/notes", "d/member/snap/tmp/notes"];
    let others = others.map(|name| call.dir.join(name));
    for path in &others {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "precious").unwrap();
    }
    symlink("ssd", call.dir.join("link")).unwrap();
    for _ in 0..2 {
        call.start().until("ready to serve client requests");
    }
    assert!(call.dir.join("link").is_symlink());
    assert!(call.dir.join("ssd/0000000000000000-0000000000000000.wal").is_file());
    others.iter().for_each(|path| assert_eq!(fs::read_to_string(path).unwrap(), "precious"));
}

#[test]
fn the_last_line_of_a_failed_start_says_the_cause() {
    let mut call = etcd(&flags("a", free_ports(), ""));
    fs::create_dir_all(call.dir.join("d/member/snap/db")).unwrap();
    let finished = call.run();
    assert_eq!(finished.code, Some(1));
    assert_eq!(
        finished.messages().pop().unwrap(),
        "fatal cannot start: open d/member/snap/db: is a directory"
    );
    assert!(finished.stderr.lines().last().unwrap().contains("discovery failed"));
}
