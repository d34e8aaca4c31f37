//! Keeps a member without data from bootstrapping a new, empty cluster if there is evidence that it has belonged to a
//! cluster before.
//!
//! The evidence may be gone by the next start: the peer that knows the member stops, and a supervisor starts the member
//! again and again. So the evidence is kept in a marker file, until the member has a log again or the operator deletes
//! the marker. A join ignores the marker, because it takes its data from a cluster.

use super::{Bootstrap, Error, Layout, markers};
use disk::{Disk, ancestors::parent, small_file};
use std::{fmt::Display, io, path::PathBuf};

/// The marker file is beside `member/`, not in it, because a restore replaces that directory as a whole.
fn path(layout: &Layout) -> PathBuf {
    layout.data_dir().join(markers::EARLIER_CLUSTER)
}

pub fn remember(disk: &dyn Disk, layout: &Layout, evidence: &dyn Display) -> io::Result<()> {
    let path = path(layout);
    disk.create_dir_all(parent(&path))?;
    small_file::replace(disk, &path, format!("{evidence}\n").as_bytes())?;
    disk::ancestors::sync(disk, parent(&path), 1)
}

pub fn evidence(disk: &dyn Disk, layout: &Layout) -> io::Result<Option<String>> {
    let text = small_file::read(disk, &path(layout))?;
    Ok(text.map(|text| String::from_utf8_lossy(&text).trim().to_owned()))
}

pub fn forget(disk: &dyn Disk, layout: &Layout) -> io::Result<()> {
    small_file::remove(disk, &path(layout))
}

/// Checks the caller's decision on how a member without a WAL starts. If the peers say that the member has run before,
/// records that in the marker file. If the marker file exists, refuses to bootstrap a new cluster.
pub(super) fn admit(
    disk: &dyn Disk,
    layout: &Layout,
    beginning: Result<Bootstrap, Error>,
) -> Result<Bootstrap, Error> {
    match &beginning {
        Err(Error::Bootstrapped(id) | Error::DataGone(id)) => {
            remember(disk, layout, &format_args!("a peer has reported that member {id:x} had run before"))?;
        }
        Err(Error::PeerServes(url)) => {
            remember(disk, layout, &format_args!("its peer {url} has served a cluster without this member"))?;
        }
        Ok(Bootstrap::NewCluster(_) | Bootstrap::NewAutoCluster(_)) => {
            if let Some(evidence) = evidence(disk, layout)? {
                return Err(Error::EarlierCluster { evidence, marker: path(layout).display().to_string() });
            }
        }
        Ok(Bootstrap::Join { .. }) | Err(_) => {}
    }
    beginning
}

#[cfg(test)]
mod tests {
    use super::super::{InitialMember, NewCluster, open};
    use super::*;
    use disk::sim::{Crash, SimDisk};
    use std::sync::Arc;
    use units::MemberId;

    fn layout() -> Layout {
        Layout { wal_dir: "d/member/wal".into(), snap_dir: "d/member/snap".into(), segment_bytes: 4096 }
    }

    fn start(disk: &SimDisk, beginning: Result<Bootstrap, Error>) -> Result<(), Error> {
        let disk: Arc<dyn Disk> = Arc::new(disk.clone());
        open(&disk, &layout(), Default::default(), Default::default(), || beginning).map(drop)
    }

    fn new_cluster() -> Bootstrap {
        let members = vec![InitialMember { name: "a".into(), peer_urls: vec!["http://a:2380".into()] }];
        Bootstrap::NewCluster(NewCluster { token: "t".into(), name: "a".into(), members })
    }

    #[test]
    fn a_refusal_outlasts_a_power_failure_until_the_operator_deletes_it() {
        for refusal in [Error::Bootstrapped(MemberId(7)), Error::DataGone(MemberId(7))] {
            let disk = SimDisk::new();
            start(&disk, Err(refusal)).unwrap_err();
            disk.crash(Crash::DropUnsynced);

            let text = start(&disk, Ok(new_cluster())).unwrap_err().to_string();
            assert!(text.contains("member 7 had run before"), "{text}");
            assert!(text.contains("delete d/earlier-cluster"), "{text}");

            disk.remove_file("d/earlier-cluster".as_ref()).unwrap();
            start(&disk, Ok(new_cluster())).unwrap();
        }
    }

    #[test]
    fn a_join_ends_the_marker() {
        let disk = SimDisk::new();
        remember(&disk, &layout(), &"it was lost").unwrap();
        start(&disk, Ok(Bootstrap::Join { member_id: MemberId(7), cluster_id: 1 })).unwrap();
        assert_eq!(evidence(&disk, &layout()).unwrap(), None);
    }
}
