//! Looks for data that a slip in `--data-dir` has missed.
//!
//! An empty directory is right for a first start, whatever its name. So only data at a path that was probably meant counts.

use data_dir::{DataDir, Layout};
use disk::{Disk, RealDisk, ancestors::parent};
use member::{comparison, restart::recover};
use start::OtherData;
use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Bitnami's image has this default, so its users mount a volume there and give no `--data-dir`.
const BITNAMI_DATA_DIR: &str = "/bitnami/etcd/data";

pub(super) fn other_data(member: &config::Member) -> Option<OtherData> {
    if member.data_dir_is_default && is_in_use(Path::new(BITNAMI_DATA_DIR)) {
        return Some(OtherData::Bitnami(BITNAMI_DATA_DIR));
    }
    meant(&member.data_dir).map(OtherData::Similar)
}

/// True if `dir` has a member's data, or is on another file system than the root, as a volume is.
fn is_in_use(dir: &Path) -> bool {
    let device = |dir: &Path| fs::metadata(dir).map(|found| found.dev()).ok();
    // The volume may belong to another user.
    let has_data = dir.join(Layout::MEMBER).try_exists().unwrap_or(dir.is_dir());
    has_data || dir.ancestors().find_map(device) != device(Path::new("/"))
}

/// True if `dir` has a store, and that is not proven never to have held a key or a user.
fn has_data(dir: &Path) -> bool {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let dir = DataDir { disk, layout: Layout::new(dir, None) };
    // The database answers at once for a store of any size. Only its WAL has the last writes.
    let is_blank = || {
        dir.is_database_blank()
            && recover::read_member(&dir.disk, &dir.layout).is_ok_and(|it| comparison::is_blank(&it.state))
    };
    dir.layout.backend().is_file() && !is_blank()
}

/// Finds data under the same name apart from white space and quotes, in the directory above, or in the subdirectory `default`.
/// kubeadm's data is in `/var/lib/etcd`, and that of Debian's package in `/var/lib/etcd/default`.
fn meant(given: &Path) -> Option<PathBuf> {
    let text = given.to_string_lossy();
    let bare_path = Path::new(bare(&text));
    let name = bare_path.file_name()?.to_string_lossy();

    let siblings = fs::read_dir(parent(bare_path)).into_iter().flatten().flatten();
    let namesakes = siblings.filter(|it| bare(&it.file_name().to_string_lossy()) == bare(&name));
    let nested = [parent(bare_path).to_owned(), bare_path.join("default")];

    // The given directory itself may have a database whose log is lost. The start then says so.
    let own = fs::canonicalize(given).ok();
    let mut candidates = namesakes.map(|it| bare_path.with_file_name(it.file_name())).chain(nested);
    candidates.find(|dir| fs::canonicalize(dir).ok() != own && has_data(dir))
}

/// Removes what an editor or a file of variables leaves around a value.
fn bare(text: &str) -> &str {
    text.trim_matches(|letter: char| letter.is_whitespace() || matches!(letter, '"' | '\''))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_data(dir: &Path) {
        fs::create_dir_all(dir.join("member/snap")).unwrap();
        fs::write(dir.join("member/snap/db"), "").unwrap();
    }

    #[test]
    fn data_under_nearly_the_same_name_is_found() {
        for (stored, given) in [
            ("data", "ROOT/data "),
            ("data ", "ROOT/data"),
            ("data", "ROOT/data\r"),
            ("data", "\"ROOT/data\""),
            ("data", " ROOT/data/"),
            ("data", "ROOT/data/member"),
            ("data", "ROOT/data/default"),
            ("data/default", "ROOT/data"),
        ] {
            let root = tempfile::tempdir().unwrap();
            with_data(&root.path().join(stored));
            let given = given.replace("ROOT", root.path().to_str().unwrap());
            assert_eq!(meant(given.as_ref()), Some(root.path().join(stored)), "{given:?}");
        }
    }

    #[test]
    fn a_new_directory_may_have_any_name() {
        let root = tempfile::tempdir().unwrap();
        with_data(&root.path().join("m1 "));
        fs::create_dir(root.path().join("m2")).unwrap();
        for given in ["m1 ", "m2 ", "m1.new", "member"] {
            assert_eq!(meant(&root.path().join(given)), None, "{given:?}");
        }
    }
}
