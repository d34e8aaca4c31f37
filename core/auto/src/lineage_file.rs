//! Reads and writes the files that hold a member's [`Lineage`], its record of restores and split brains.

use crate::Lineage;
use data_dir::{DataDir, Marker};
use member::restart::recover::RecoveryPoint;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, fmt::Display, io};

/// The content of the file `member/lineage.json`.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Stored {
    cluster_id: u64,
    lineage: Lineage,
}

/// Turns a parse error into an I/O error that names the file, since the operator must delete that file.
fn invalid<E: Display>(marker: Marker) -> impl Fn(E) -> io::Error {
    move |error| io::Error::other(format!("member/{}: {error}", marker.name()))
}

impl Lineage {
    /// Reads the member's record of restores and split brains, from the files that `quorate restore` has left and from
    /// the member's own `lineage.json`.
    pub fn read(dir: &DataDir, cluster_id: u64) -> io::Result<Lineage> {
        let read = |marker| dir.read_text(marker).map(Option::unwrap_or_default);
        let mut lineage = Lineage::default();
        for id in read(Marker::RecoveredFrom)?.split_whitespace() {
            lineage
                .ancestors
                .insert(u64::from_str_radix(id, 16).map_err(invalid(Marker::RecoveredFrom))?, None);
        }

        for line in read(Marker::RecoveredAt)?.lines() {
            let point: RecoveryPoint = serde_json::from_str(line).map_err(invalid(Marker::RecoveredAt))?;

            // Each line says where an old cluster's log ended at a restore, and several lines may name the same cluster.
            // The operator has seen all of them when restoring, so keep the one with the latest log entry.
            let known = lineage.ancestors.entry(point.cluster_id).or_default();
            if known.as_ref().is_none_or(|known| known.last <= point.last) {
                *known = Some(point);
            }
        }

        let text = read(Marker::Lineage)?;
        let stored: Stored = if text.is_empty() {
            Stored::default()
        } else {
            serde_json::from_str(&text).map_err(invalid(Marker::Lineage))?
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

    pub fn write(self, dir: &DataDir, cluster_id: u64) -> io::Result<()> {
        let bytes = serde_json::to_vec(&Stored { cluster_id, lineage: self })?;
        dir.write(Marker::Lineage, &bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use data_dir::Layout;
    use disk::{Disk, sim::SimDisk};
    use std::{path::Path, sync::Arc};

    #[test]
    fn a_recovery_keeps_the_ancestors_and_decisions_but_an_unrelated_cluster_takes_nothing() {
        let disk = SimDisk::new();
        let old = 0xa;
        disk.create_dir_all(Path::new("d/member")).unwrap();
        let dir = DataDir { disk: Arc::new(disk), layout: Layout::new("d".as_ref(), None) };
        let written = Lineage {
            ancestors: [(1, None)].into(),
            rivals: [2].into(),
            defeated: [(3, 1)].into(),
            conceded: None,
        };
        written.clone().write(&dir, old).unwrap();
        assert_eq!(Lineage::read(&dir, old).unwrap(), written);
        assert!(Lineage::read(&dir, 0xb).unwrap().is_empty());

        dir.write(Marker::RecoveredFrom, b"a\n").unwrap();
        let ancestors = [(1, None), (old, None)].into();
        assert_eq!(
            Lineage::read(&dir, 0xb).unwrap(),
            Lineage { ancestors, rivals: BTreeSet::new(), ..written }
        );

        for marker in [Marker::Lineage, Marker::RecoveredAt, Marker::RecoveredFrom] {
            dir.write(marker, b"damaged").unwrap();
            assert!(Lineage::read(&dir, old).unwrap_err().to_string().contains(marker.name()));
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
