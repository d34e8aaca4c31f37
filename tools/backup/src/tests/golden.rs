//! Restores a backup of format version 1, which was written beside Go etcd. `golden/README.md` says how.

use std::path::Path;

use follow::{Hash, Interrupt};

use super::cluster::scratch;
use crate::{
    archive::Archive,
    catalog::{Chain, Target, choose},
    format::keys::Keys,
    replay::Replay,
    store::Directory,
};

#[test]
fn version_1_restores_to_the_hash_that_go_reported() {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("golden");
    let mut keys = Keys::default();
    keys.add_identity_file(&golden.join("key.txt")).unwrap();
    let archive = Archive { store: Box::new(Directory(golden.join("v1"))), keys };
    let chains = Chain::load_all(&archive).unwrap();
    assert!(chains[0].verified().is_some());
    assert_eq!(chains[0].name.key, archive.keys.id());
    let branch = &choose(&archive, &chains, Target::Latest, "").unwrap();
    let target = Target::Latest;
    let replay = Replay {
        archive: &archive,
        branch,
        target,
        hashes: &branch.hashes(),
        checks_revisions: true,
        interrupt: &Interrupt::default(),
    };
    let mut replayed = replay.run(scratch()).unwrap();
    assert_eq!((replayed.hashes_compared, replayed.replica.state().leases().len()), (1, 1));
    assert_eq!(
        replayed.replica.hash(5).unwrap(),
        Some(Hash { revision: 5, compact_revision: 3, hash: 1249110567 })
    );
}
