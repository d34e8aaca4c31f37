//! The real disk: names, permissions, short reads, locks.
use disk::{Disk, LockKind, OpenMode, RealDisk};
use std::{
    fs, io,
    os::unix::fs::{MetadataExt, PermissionsExt},
    path::PathBuf,
};

/// A fresh directory on the build's disk, because the system's temporary directory may be in memory.
fn scratch() -> tempfile::TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}

fn mode(path: &PathBuf) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

#[test]
fn creates_with_private_permissions() {
    let scratch = scratch();
    let dir = scratch.path().join("a/b");
    RealDisk.create_dir_all(&dir).unwrap();
    RealDisk.create_dir_all(&dir).unwrap();
    let file = dir.join("f");
    RealDisk.open(&file, OpenMode::Create).unwrap();
    assert_eq!((mode(&scratch.path().join("a")), mode(&dir), mode(&file)), (0o700, 0o700, 0o600));
}

#[test]
fn open_modes() {
    let scratch = scratch();
    let path = scratch.path().join("f");
    for mode in [OpenMode::Read, OpenMode::ReadWrite] {
        assert_eq!(RealDisk.open(&path, mode).unwrap_err().kind(), io::ErrorKind::NotFound);
    }
    RealDisk.open(&path, OpenMode::Create).unwrap().write_at(b"abc", 0).unwrap();
    assert_eq!(RealDisk.open(&path, OpenMode::Create).unwrap().len().unwrap(), 3);
    assert!(RealDisk.open(&path, OpenMode::Read).unwrap().write_at(b"x", 0).is_err());
    assert!(RealDisk.open(&path, OpenMode::Truncate).unwrap().is_empty().unwrap());
    assert_eq!(
        RealDisk.open(scratch.path(), OpenMode::Read).unwrap_err().kind(),
        io::ErrorKind::IsADirectory
    );
}

#[test]
fn names_are_taken_as_they_are() {
    let scratch = scratch();
    let dir = scratch.path().join("ends in a space ");
    RealDisk.create_dir_all(&dir).unwrap();
    for name in ["b ", "b", "a\u{e9}", " a"] {
        RealDisk.open(&dir.join(name), OpenMode::Create).unwrap();
    }
    assert_eq!(RealDisk.list(&dir).unwrap(), [" a", "a\u{e9}", "b", "b "]);
    RealDisk.rename(&dir.join("b "), &dir.join("c ")).unwrap();
    RealDisk.remove_file(&dir.join("b")).unwrap();
    RealDisk.sync_dir(&dir).unwrap();
    assert_eq!(RealDisk.list(&dir).unwrap(), [" a", "a\u{e9}", "c "]);
    assert!(RealDisk.exists(&dir.join("c ")).unwrap());
    assert!(!RealDisk.exists(&dir.join("c")).unwrap());
    RealDisk.remove_dir_all(&dir).unwrap();
    assert!(!RealDisk.exists(&dir).unwrap());
}

#[test]
fn reads_stop_at_the_end_and_growth_is_zero_filled() {
    let scratch = scratch();
    let file = RealDisk.open(&scratch.path().join("f"), OpenMode::Create).unwrap();
    file.write_at(b"xyz", 5).unwrap();
    let mut buf = [1; 16];
    assert_eq!(file.read_at(&mut buf, 0).unwrap(), 8);
    assert_eq!(&buf[..8], b"\0\0\0\0\0xyz");
    assert_eq!(file.read_at(&mut buf, 8).unwrap(), 0);
    file.allocate(4).unwrap();
    assert_eq!(file.len().unwrap(), 8);
    file.allocate(4096).unwrap();
    assert_eq!(file.len().unwrap(), 4096);
    file.set_len(6).unwrap();
    file.set_len(8).unwrap();
    file.uncache().unwrap();
    file.sync_data().unwrap();
    file.uncache().unwrap();
    assert_eq!(file.read_at(&mut buf, 0).unwrap(), 8);
    assert_eq!(&buf[..8], b"\0\0\0\0\0x\0\0");
}

#[test]
fn locks_exclude_other_descriptions_until_dropped() {
    let scratch = scratch();
    let path = scratch.path().join("f");
    for kind in [LockKind::OpenFileDescription, LockKind::Flock] {
        let first = RealDisk.open(&path, OpenMode::Create).unwrap();
        let second = RealDisk.open(&path, OpenMode::ReadWrite).unwrap();
        assert!(first.try_lock(kind).unwrap());
        assert!(first.try_lock(kind).unwrap(), "a lock held already is held");
        assert!(!second.try_lock(kind).unwrap());
        let share = first.clone();
        drop(first);
        assert!(!second.try_lock(kind).unwrap(), "another share of the file still holds it");
        drop(share);
        assert!(second.try_lock(kind).unwrap());
    }
}

#[test]
fn errors_keep_their_kind_and_name_the_current_path() {
    let scratch = scratch();
    let [old, new] = ["0.tmp", "0.wal"].map(|name| scratch.path().canonicalize().unwrap().join(name));
    let missing = RealDisk.open(&old, OpenMode::Read).unwrap_err();
    assert_eq!(missing.to_string(), format!("open {}: no such file or directory", old.display()));
    let [writable, read_only] =
        [OpenMode::Create, OpenMode::Read].map(|mode| RealDisk.open(&old, mode).unwrap());
    RealDisk.rename(&old, &new).unwrap();
    let refused = read_only.write_at(b"x", 0).unwrap_err();
    assert_eq!(refused.to_string(), format!("write {}: bad file descriptor", new.display()));
    let too_large = writable.allocate(u64::MAX).unwrap_err();
    assert_eq!(too_large.kind(), io::ErrorKind::FileTooLarge);
    assert_eq!(too_large.to_string(), format!("fallocate {}: file too large", new.display()));
}

#[test]
fn a_replacement_gets_the_owner_and_mode_but_a_link_does_not() {
    let scratch = scratch();
    let [old, new, link] = ["old", "new", "link"].map(|name| scratch.path().join(name));
    for path in [&old, &new] {
        RealDisk.open(path, OpenMode::Create).unwrap();
    }
    fs::set_permissions(&old, fs::Permissions::from_mode(0o660)).unwrap();
    // Only root can give the file away. For other users, both files have one owner anyway.
    let _refused = std::os::unix::fs::chown(&old, Some(54321), Some(54322));
    std::os::unix::fs::symlink(&new, &link).unwrap();
    assert!(RealDisk.copy_access(&old, &link).is_err());
    assert_eq!(mode(&new), 0o600);
    RealDisk.copy_access(&old, &new).unwrap();
    let [old, new] = [old, new].map(|path| fs::metadata(path).unwrap());
    assert_eq!((new.uid(), new.gid(), new.mode()), (old.uid(), old.gid(), old.mode()));
}
