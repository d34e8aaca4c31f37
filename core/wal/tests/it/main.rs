//! Integration tests of the log: compatibility with Go's files, damage, crashes and full disks.

mod crash;
mod damage;
mod following;
mod foreign;
mod full;
mod golden;
mod segments;
mod snap_files;

use bytes::Bytes;
use disk::{Disk, OpenMode, RealDisk};
use proto::{
    etcdserverpb,
    raftpb::{Entry, EntryType},
    walpb,
};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};
use units::{Index, Term};

fn real() -> Arc<dyn Disk> {
    Arc::new(RealDisk)
}

/// An empty directory on the build's disk, because the system's temporary directory may be in memory.
fn scratch() -> tempfile::TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}

fn read(disk: &dyn Disk, path: &Path) -> Vec<u8> {
    let file = disk.open(path, OpenMode::Read).unwrap();
    let mut bytes = vec![0; file.len().unwrap() as usize];
    assert_eq!(file.read_at(&mut bytes, 0).unwrap(), bytes.len());
    bytes
}

fn write(disk: &dyn Disk, path: &Path, bytes: &[u8]) {
    disk.open(path, OpenMode::Truncate).unwrap().write_at(bytes, 0).unwrap();
}

/// Copies the files of a golden directory to where they may be changed.
fn copy_golden(name: &str, to: &Path) {
    let from = golden(name);
    RealDisk.create_dir_all(to).unwrap();
    for file in RealDisk.list(&from).unwrap() {
        write(&RealDisk, &to.join(&file), &read(&RealDisk, &from.join(&file)));
    }
}

fn golden(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("golden").join(name)
}

fn metadata() -> etcdserverpb::Metadata {
    etcdserverpb::Metadata { node_id: Some(7), cluster_id: Some(8) }
}

fn entry(term: u64, index: u64, data: Vec<u8>) -> Entry {
    Entry::new(EntryType::EntryNormal, Term(term), Index(index), Bytes::from(data))
}

fn snapshot(index: u64, term: u64) -> walpb::Snapshot {
    walpb::Snapshot { index: Some(index), term: Some(term), conf_state: None }
}
