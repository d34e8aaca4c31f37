//! Follows `--quorate-cluster-size-file`. While the file is missing or invalid, the last size stays.

use config::{Auto, read_cluster_size};
use std::{mem::replace, path::PathBuf};

pub(super) struct SizeFile {
    path: PathBuf,
    size: usize,
    /// True if the last reading has failed.
    has_failed: bool,
}

impl SizeFile {
    pub fn of(auto: &Auto) -> Option<SizeFile> {
        Some(SizeFile { path: auto.size_file.clone()?, size: auto.size, has_failed: false })
    }

    /// Returns the size if it has changed.
    pub fn read_change(&mut self) -> Option<usize> {
        let read = read_cluster_size(&self.path);
        let had_failed = replace(&mut self.has_failed, read.is_err());

        match read {
            Ok(size) if size != self.size => {
                log::info!(from = self.size, to = size; "the cluster size in the file has changed");
                self.size = size;
                return Some(size);
            }
            Err(error) if !had_failed => {
                log::warn!(
                    path:% = self.path.display(), error:%, size = self.size,
                    action = "write one number, 1 or higher, into the file, or the next start will fail; no \
                              restart is needed";
                    "cannot read the cluster size; keeping the last one"
                );
            }
            _ => {}
        }
        None
    }
}
