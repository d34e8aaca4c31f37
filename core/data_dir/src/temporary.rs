//! Removes the temporary files that interrupted writes have left in the snapshot directory.

use crate::DataDir;
use std::io;

impl DataDir {
    /// Removes the temporary database files. A file that cannot be removed is logged, and stays.
    pub fn remove_temporary_files(&self) -> io::Result<()> {
        let snap_dir = &self.layout.snap_dir;
        for name in self.disk.list(snap_dir)?.iter().filter(|name| is_temporary(name)) {
            if let Err(error) = self.disk.remove_file(&snap_dir.join(name)) {
                log::warn!(
                    error:%,
                    action = "correct the owner of the file and of its directory, or move the file away";
                    "failed to remove a temporary file; it stays"
                );
            }
        }
        Ok(())
    }
}

/// True for the names that Quorate and Go etcd give to a database while they receive or defragment it.
fn is_temporary(name: &str) -> bool {
    let number = name.strip_prefix("tmp").or_else(|| name.strip_prefix("db.tmp."));
    matches!(name, "db.tmp" | "db.tmp.defrag")
        || number.is_some_and(|digits| !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Layout;
    use disk::{OpenMode, sim::SimDisk};
    use std::sync::Arc;

    #[test]
    fn only_temporary_files_of_etcd_are_removed() {
        let data = DataDir { disk: Arc::new(SimDisk::new()), layout: Layout::new("d".as_ref(), None) };
        let (disk, dir) = (&data.disk, &data.layout.snap_dir);
        disk.create_dir_all(&dir.join("tmp1")).unwrap();
        let temporary = ["db.tmp", "db.tmp.123", "db.tmp.defrag", "tmp0000000000", "tmp42"];
        let others = ["db", "db.tmp.backup", "tmp", "tmp-notes"];
        for name in temporary.iter().chain(&others) {
            disk.open(&dir.join(name), OpenMode::Create).unwrap();
        }
        data.remove_temporary_files().unwrap();
        assert_eq!(disk.list(dir).unwrap(), [&others[..], &["tmp1"]].concat());
    }
}
