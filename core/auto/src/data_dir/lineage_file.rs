//! Reads and writes the files that hold a member's [`Lineage`], its record of restores and split brains.

use super::DataDir;
use crate::Lineage;
use disk::small_file;
use member::restart::{
    markers::{LINEAGE, RECOVERED_AT, RECOVERED_FROM},
    recover::RecoveryPoint,
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, fmt::Display, io, path::PathBuf};

/// The content of the file `member/lineage.json`.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Stored {
    cluster_id: u64,
    lineage: Lineage,
}

/// Turns a parse error into an I/O error that names the file, since the operator must delete that file.
fn invalid<E: Display>(name: &'static str) -> impl Fn(E) -> io::Error {
    move |error| io::Error::other(format!("member/{name}: {error}"))
}

impl DataDir {
    fn member_file(&self, name: &str) -> PathBuf {
        self.path.join("member").join(name)
    }

    fn read_member_file(&self, name: &str) -> io::Result<String> {
        let bytes = small_file::read(&*self.disk, &self.member_file(name))?.unwrap_or_default();
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Reads the member's record of restores and split brains, from the files that `quorate restore` has left and from
    /// the member's own `lineage.json`.
    pub fn read_lineage(&self, cluster_id: u64) -> io::Result<Lineage> {
        let mut lineage = Lineage::default();
        for id in self.read_member_file(RECOVERED_FROM)?.split_whitespace() {
            lineage.ancestors.insert(u64::from_str_radix(id, 16).map_err(invalid(RECOVERED_FROM))?, None);
        }

        for line in self.read_member_file(RECOVERED_AT)?.lines() {
            let point: RecoveryPoint = serde_json::from_str(line).map_err(invalid(RECOVERED_AT))?;

            // Each line says where an old cluster's log ended at a restore, and several lines may name the same cluster.
            // The operator has seen all of them when restoring, so keep the one with the latest log entry.
            let known = lineage.ancestors.entry(point.cluster_id).or_default();
            if known.as_ref().is_none_or(|known| known.last <= point.last) {
                *known = Some(point);
            }
        }

        let text = self.read_member_file(LINEAGE)?;
        let stored: Stored = if text.is_empty() {
            Stored::default()
        } else {
            serde_json::from_str(&text).map_err(invalid(LINEAGE))?
        };
        if stored.cluster_id == cluster_id {
            lineage.merge(&stored.lineage);
        } else if lineage.ancestors.contains_key(&stored.cluster_id) {
            // `lineage.json` was written by the cluster from which this one was restored. Inherit its content, except for
            // the clusters that were in a split brain with it (`rivals`), because those have not met this cluster yet.
            lineage.merge(&Lineage { rivals: BTreeSet::new(), ..stored.lineage });
        }
        Ok(lineage)
    }

    pub fn write_lineage(&self, cluster_id: u64, lineage: Lineage) -> io::Result<()> {
        let bytes = serde_json::to_vec(&Stored { cluster_id, lineage })?;
        small_file::replace(&*self.disk, &self.member_file(LINEAGE), &bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use disk::{Disk, sim::SimDisk};
    use member::restart::Layout;
    use std::{path::Path, sync::Arc};

    #[test]
    fn a_recovery_keeps_the_ancestors_and_decisions_but_an_unrelated_cluster_takes_nothing() {
        let disk = SimDisk::new();
        let old = 0xa;
        disk.create_dir_all(Path::new("d/member")).unwrap();
        let layout = Layout { wal_dir: "d/wal".into(), snap_dir: "d/snap".into(), segment_bytes: 4096 };
        let dir = DataDir { disk: Arc::new(disk.clone()), path: "d".into(), layout };
        let written =
            Lineage { ancestors: [(1, None)].into(), rivals: [2].into(), defeated: [(3, 1)].into() };
        dir.write_lineage(old, written.clone()).unwrap();
        assert_eq!(dir.read_lineage(old).unwrap(), written);
        assert!(dir.read_lineage(0xb).unwrap().is_empty());

        small_file::replace(&disk, &dir.member_file(RECOVERED_FROM), b"a\n").unwrap();
        let ancestors = [(1, None), (old, None)].into();
        assert_eq!(dir.read_lineage(0xb).unwrap(), Lineage { ancestors, rivals: BTreeSet::new(), ..written });

        for name in [LINEAGE, RECOVERED_AT, RECOVERED_FROM] {
            small_file::replace(&disk, &dir.member_file(name), b"damaged").unwrap();
            assert!(dir.read_lineage(old).unwrap_err().to_string().contains(name));
        }
    }

    #[test]
    fn json_keys_are_stable() {
        let json = serde_json::json!({
            "cluster_id": 1, "lineage": {"ancestors": {"2": null}, "rivals": [3], "defeated": {"4": 5}}
        });
        let value: Stored = serde_json::from_value(json.clone()).unwrap();
        assert_eq!(serde_json::to_value(value).unwrap(), json);
    }
}
