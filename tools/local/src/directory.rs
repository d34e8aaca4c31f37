//! Looks for signs that a member on this host does not use the data directory of the settings.

use procfs::process::{FDTarget, all_processes};
use std::{
    fs,
    path::{Path, PathBuf},
};
use terminal::argument;

const DATABASE: &str = "member/snap/db";
/// The folder of the units and drop-ins that an operator has written.
const OWN_UNITS: &str = "/etc/systemd/system";
/// A unit that has one of these words may give its member another directory.
const OVERRIDES: [&str; 6] = ["DATA_DIR", "data-dir", "WAL_DIR", "wal-dir", "config-file", "CONFIG_FILE"];

/// Returns the first sign, as a clause for an error.
pub fn other_directory(data_dir: &str) -> Option<String> {
    let own = Path::new(data_dir);
    let resolved = own.canonicalize().ok();
    let is_other = |dir: &PathBuf| dir.canonicalize().ok() != resolved;
    let shown = |path: PathBuf| argument(path.as_os_str().as_encoded_bytes());

    // kubeadm and the container's unit use the folder above the package's directory.
    let nearby = own.parent().into_iter().flat_map(|parent| entries(parent).chain([parent.to_owned()]));
    let is_empty = !own.join(DATABASE).exists();
    let stored = nearby.filter(|dir| is_empty && dir.join(DATABASE).is_file());
    if let Some(dir) = open_directories().chain(stored).find(is_other) {
        return Some(format!("a member on this host uses {}", shown(dir)));
    }

    let units = entries(OWN_UNITS.as_ref())
        .filter(|path| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("etcd")));
    let mut files = units.flat_map(|path| entries(&path).chain([path])).filter(|path| !path.is_symlink());
    let overrides = |text: String| {
        let mut lines = text.lines().filter(|line| !line.starts_with(['#', ';']));
        // A unit with a command of its own, such as the container's, need not have the package's default.
        let is_sign = |line: &str| {
            OVERRIDES.iter().any(|word| line.contains(word)) || is_empty && line.starts_with("ExecStart=")
        };
        lines.any(|line| is_sign(line) && !line.contains(data_dir))
    };
    let file = files.find(|path| fs::read_to_string(path).is_ok_and(overrides))?;
    Some(format!("{} may give the member another directory", shown(file)))
}

fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// The data directories whose database a process has open.
fn open_directories() -> impl Iterator<Item = PathBuf> {
    let files =
        all_processes().into_iter().flatten().flatten().flat_map(|process| process.fd()).flatten().flatten();
    files.filter_map(|file| match file.target {
        FDTarget::Path(path) if path.ends_with(DATABASE) => path.ancestors().nth(3).map(Path::to_owned),
        _ => None,
    })
}
