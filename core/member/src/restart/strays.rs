//! Removes the temporary files that interrupted writes have left in the snapshot directory.

use disk::Disk;
use std::{io, path::Path};

/// Removes the temporary database files from `snap_dir`. A file that cannot be removed is logged, and stays.
pub(super) fn remove(disk: &dyn Disk, snap_dir: &Path) -> io::Result<()> {
    for name in disk.list(snap_dir)?.iter().filter(|name| is_stray(name)) {
        if let Err(error) = disk.remove_file(&snap_dir.join(name)) {
            log::warn!(error:%, see = "docs/errors.md"; "failed to remove a temporary file; it stays");
        }
    }
    Ok(())
}

/// True for the names that Quorate and Go etcd give to a database while they receive or defragment it.
fn is_stray(name: &str) -> bool {
    let number = name.strip_prefix("tmp").or_else(|| name.strip_prefix("db.tmp."));
    matches!(name, "db.tmp" | "db.tmp.defrag")
        || number.is_some_and(|digits| !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use disk::{OpenMode, sim::SimDisk};

    #[test]
    fn only_temporary_files_of_etcd_are_removed() {
        let disk = SimDisk::new();
        let dir = Path::new("snap");
        disk.create_dir_all(&dir.join("tmp1")).unwrap();
        let strays = ["db.tmp", "db.tmp.123", "db.tmp.defrag", "tmp0000000000", "tmp42"];
        let others = ["db", "db.tmp.backup", "tmp", "tmp-notes"];
        for name in strays.iter().chain(&others) {
            disk.open(&dir.join(name), OpenMode::Create).unwrap();
        }
        remove(&disk, dir).unwrap();
        assert_eq!(disk.list(dir).unwrap(), [&others[..], &["tmp1"]].concat());
    }
}
