//! Keeps a member from bootstrapping beside its own data, because of a slip in `--data-dir`.
//!
//! An empty directory is right for a first start, whatever its name. So only data at a path that was probably meant counts.

use crate::{Error, is_initialized};
use config::{ClusterState, Config};
use disk::ancestors::parent;
use std::{
    fs,
    path::{Path, PathBuf},
};

/// Bitnami's image has this default, so its users mount a volume there and give no `--data-dir`.
const BITNAMI_DATA_DIR: &str = "/bitnami/etcd/data";

/// Fails if the member could bootstrap an empty cluster, although such data exists. Call this before any file is created.
pub fn check_meant_dir(config: &Config) -> Result<(), Error> {
    if matches!(config.cluster.state, ClusterState::Existing) || is_initialized(&config.member) {
        return Ok(());
    }

    let given = &config.member.data_dir;
    // The volume may belong to another user.
    let bitnami = Path::new(BITNAMI_DATA_DIR);
    if config.member.data_dir_is_default && bitnami.join("member").try_exists().unwrap_or(bitnami.is_dir()) {
        return Err(Error::BitnamiData(BITNAMI_DATA_DIR));
    }

    match meant(given) {
        Some(meant) => Err(Error::OtherDataDir { given: given.clone(), meant }),
        None => Ok(()),
    }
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
    candidates.find(|dir| dir.join("member/snap/db").is_file() && fs::canonicalize(dir).ok() != own)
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
