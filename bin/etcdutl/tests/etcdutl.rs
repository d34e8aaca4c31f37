//! Runs the etcdutl binary and checks its output and exit codes. `tests/conformance/utl` compares the files it writes
//! with those of Go's etcdutl.

use std::fs;
use std::path::Path;
use std::process::Command;

/// A database written by Go etcd 3.7.1.
const DATABASE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../core/state/golden/etcd-3.7.1.db");

/// Runs etcdutl in `dir`, and returns its standard output, standard error and exit code.
fn run(dir: &Path, line: &str) -> (String, String, i32) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_etcdutl"));
    let output = command.args(line.split(' ')).current_dir(dir).env_remove("ETCD_VERIFY").output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (text(output.stdout), text(output.stderr), output.status.code().unwrap())
}

#[test]
fn usage_errors_are_printed_before_and_after_the_usage() {
    let (out, err, code) = run(Path::new("/"), "migrate --force");
    let error = "Error: required flag(s) \"data-dir\", \"target-version\" not set\n";
    assert!(err.starts_with(&format!("{error}Usage:\n  etcdutl migrate [flags]\n")), "{err}");
    assert!(err.ends_with(&format!("\n\n{error}")), "{err}");
    assert_eq!((out.as_str(), code), ("", 1));
}

#[test]
fn status_and_hashkv_leave_the_database_unchanged() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path();
    fs::copy(DATABASE, dir.join("db")).unwrap();
    let (json, _, code) = run(dir, "snapshot status db -w json");
    assert!(json.starts_with("{\"hash\":") && json.ends_with(",\"version\":\"3.7.0\"}\n"), "{json}");
    assert_eq!(code, 0);
    let (table, _, _) = run(dir, "hashkv db -w table");
    assert!(table.contains("│ HASH REVISION │ COMPACT REVISION │\n"), "{table}");
    let (_, err, code) = run(dir, "hashkv db -w protobuf");
    assert_eq!((err.as_str(), code), ("Error: protobuf not supported as output format\n", 4));
    assert!(fs::read(dir.join("db")).unwrap() == fs::read(DATABASE).unwrap());
}

#[test]
fn a_locked_database_times_out() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path();
    fs::copy(DATABASE, dir.join("db")).unwrap();
    let disk = std::sync::Arc::new(disk::RealDisk);
    let store = bolt::Store::open(disk, &dir.join("db"), bolt::Options::default()).unwrap();
    let (_, err, code) = run(dir, "hashkv db --timeout 1ms");
    assert!(err.starts_with("Error: timeout: db is flocked by another process"), "{err}");
    assert_eq!(code, 1);
    drop(store);
    assert_eq!(run(dir, "hashkv db --timeout 1ms").2, 0);
}

#[test]
fn defragmenting_keeps_the_owner_and_mode_and_names_the_file_that_fails() {
    use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path();
    let database = dir.join("d/member/snap/db");
    let copy = "d/member/snap/db.tmp.defrag";
    fs::create_dir_all(dir.join(copy)).unwrap();
    fs::copy(DATABASE, &database).unwrap();
    fs::set_permissions(&database, fs::Permissions::from_mode(0o660)).unwrap();
    // Only root can give the file away.
    let _refused = chown(&database, Some(54321), Some(54322));
    let (_, err, _) = run(dir, "defrag --data-dir d");
    assert!(err.ends_with(&format!("(open {copy}: is a directory)\n")), "{err}");

    fs::remove_dir(dir.join(copy)).unwrap();
    let old = fs::metadata(&database).unwrap();
    assert_eq!(run(dir, "defrag --data-dir d").2, 0);
    let new = fs::metadata(&database).unwrap();
    assert_ne!(new.ino(), old.ino());
    assert_eq!((new.uid(), new.gid(), new.mode()), (old.uid(), old.gid(), old.mode()));
}

#[test]
fn a_restored_directory_can_be_migrated_and_defragmented() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path();
    fs::copy(DATABASE, dir.join("db")).unwrap();
    let (out, err, code) = run(dir, "snapshot restore db --skip-hash-check --data-dir d --wal-dir w/al");
    assert!(
        err.contains("\tinfo\t") && err.contains("\tadded member\t{\"cluster-id\": \"cdf818194e3a8c32\""),
        "{err}"
    );
    assert_eq!((out.as_str(), code), ("", 0));
    let (_, err, _) = run(dir, "snapshot restore db --skip-hash-check --data-dir d");
    assert_eq!(err, "Error: data-dir \"d\" not empty or could not be read\n");
    fs::rename(dir.join("w/al"), dir.join("d/member/wal")).unwrap();
    let (_, err, code) = run(dir, "migrate --data-dir d --target-version 3.6");
    assert!(err.ends_with("\tupdated storage version\t{\"new-storage-version\": \"3.6.0\"}\n"), "{err}");
    assert_eq!(code, 0);
    assert_eq!(run(dir, "defrag --data-dir d").2, 0);
}

#[test]
fn status_reports_damage() {
    use sha2::{Digest as _, Sha256};
    const PAGE: usize = 4096;
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path();
    let status = |bytes: &[u8]| {
        fs::write(dir.join("db"), bytes).unwrap();
        run(dir, "snapshot status db")
    };
    let plain = fs::read(DATABASE).unwrap();
    let saved = [&plain[..], &Sha256::digest(&plain)[..]].concat();
    assert_eq!(status(&saved), (status(&plain).0, String::new(), 0));
    let mut flipped = saved.clone();
    let mut zeroed = plain.clone();
    // Flip an unused bit at the end of the first meta page. Only the snapshot's checksum can detect that.
    flipped[PAGE - 1] ^= 1;
    zeroed[2 * PAGE..].fill(0);
    for (bytes, reason) in [
        (&flipped[..], "Error: DAMAGED: checksum does not match"),
        (&saved[..saved.len() - 1], "ends with 31 bytes"),
        (&saved[..3 * PAGE], "the file has 3 of "),
        (&zeroed[..], "page "),
        (&[][..], "Error: invalid database"),
    ] {
        let (out, err, code) = status(bytes);
        assert!(err.contains(reason) && err.contains("DAMAGED: "), "{reason}: {err}");
        assert_eq!((out.as_str(), code), ("", 1));
    }
    assert_eq!(run(dir, "snapshot status .").1, "Error: open .: is a directory\n");
}

#[test]
fn a_changed_value_in_a_copy_of_our_database_is_refused() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path();
    let restore = |name| run(dir, &format!("snapshot restore db --skip-hash-check --data-dir {name}"));
    fs::copy(DATABASE, dir.join("db")).unwrap();
    let disk = std::sync::Arc::new(disk::RealDisk);
    let mut store = bolt::Store::open(disk, &dir.join("db"), bolt::Options::default()).unwrap();
    let mut tx = store.begin();
    tx.put(b"meta", b"filler", &[b'~'; 9000]).unwrap();
    tx.commit().unwrap();
    let size = store.reader().size() as usize;
    drop(store);
    let mut bytes = fs::read(dir.join("db")).unwrap();
    bytes.truncate(size);
    fs::write(dir.join("db"), &bytes).unwrap();
    assert_eq!((run(dir, "snapshot status db").2, restore("intact").2), (0, 0));
    let value = bytes.windows(100).position(|window| window == [b'~'; 100]).unwrap();
    bytes[value + 8000] ^= 1;
    fs::write(dir.join("db"), &bytes).unwrap();
    for (_, err, code) in [run(dir, "snapshot status db"), restore("damaged")] {
        assert!(err.contains("checksum mismatch"), "{err}");
        assert!(err.contains("DAMAGED: "), "{err}");
        assert_eq!(code, 1, "{err}");
    }
}
