//! Checks the names, permissions and writability of the member's directories, with etcd's messages.

use config::Member;
use data_dir::{Layout, Marker};
use logging::{EXIT_FAILURE, EXIT_USAGE, fatal, panic_line};
use notation::{os_error, quote};
use std::{
    fs, io,
    os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt},
    path::{self, Path, PathBuf},
    process::ExitCode,
};

/// Mode of directories that hold data.
const DIR_MODE: u32 = 0o700;
/// Permissions of the [`PROBE`] file, the same as for data files.
const FILE_MODE: u32 = 0o600;
/// The file that is created and removed to test whether a directory is writable.
const PROBE: &str = ".touch";
/// Any other entry of the data directory is logged as invalid.
const KNOWN_NAMES: [&str; 6] = [
    Layout::MEMBER,
    "proxy",
    Layout::ASIDE,
    "lost+found",
    Marker::Newcomer.name(),
    Marker::EarlierCluster.name(),
];

/// A system call that has failed on one of the member's directories. The texts are Go's.
#[derive(Debug, thiserror::Error)]
#[error("cannot {purpose} directory: {call} {}: {}", .path.display(), os_error(.error))]
pub struct DirError {
    purpose: &'static str,
    call: &'static str,
    path: PathBuf,
    error: io::Error,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirType {
    /// The directory holds no member data.
    Empty,
    /// The directory holds a member's data.
    Member,
}

impl DirType {
    fn as_str(self) -> &'static str {
        match self {
            DirType::Empty => "empty",
            DirType::Member => "member",
        }
    }
}

/// Classifies the data directory by its entries, and logs as etcd does. On failure, logs the error and returns the exit
/// code.
pub fn identify_data_dir(dir: &Path) -> Result<DirType, ExitCode> {
    let shown = dir.display().to_string();
    let names = list(dir).map_err(|error| {
        let call = if dir.exists() && !dir.is_dir() { "readdirent" } else { "open" };
        fatal!(dir:% = shown, error:% = format!("{call} {shown}: {}", os_error(&error)); "failed to list data directory");
        ExitCode::from(EXIT_FAILURE)
    })?;

    for filename in names.iter().filter(|name| !KNOWN_NAMES.contains(&name.as_str())) {
        log::warn!(filename:%, "data-dir":% = shown; "found invalid file under data directory");
    }

    let holds = |name: &str| names.iter().any(|found| found == name);
    match (holds(Layout::MEMBER), holds("proxy")) {
        (true, true) => {
            fatal!("invalid datadir; both member and proxy directories exist");
            Err(ExitCode::from(EXIT_FAILURE))
        }
        (false, true) => {
            log::info!("data-dir":% = shown, "dir-type" = "proxy"; "server has already been initialized");
            panic_line!("dir-type" = "proxy"; "v2 http proxy has already been deprecated in 3.6");
            Err(ExitCode::from(EXIT_USAGE))
        }
        (true, false) => {
            let kind = DirType::Member.as_str();
            log::info!("data-dir":% = shown, "dir-type" = kind; "server has already been initialized");
            Ok(DirType::Member)
        }
        (false, false) => {
            let kind = DirType::Empty.as_str();
            log::info!("data-dir":% = shown, "dir-type" = kind; "Initialize and start etcd server");
            Ok(DirType::Empty)
        }
    }
}

/// True if the member has a WAL. The bootstrap flags are then ignored.
pub fn is_initialized(member: &Member) -> bool {
    wal::Wal::exists(&disk::RealDisk, &member.layout().wal_dir).unwrap_or(false)
}

/// Returns the sorted names in a directory, or an empty list if the directory does not exist.
fn list(dir: &Path) -> io::Result<Vec<String>> {
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };

    let name = |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
    let mut names = entries.map(name).collect::<io::Result<Vec<String>>>()?;
    names.sort();
    Ok(names)
}

/// The data, member and snapshot directories, each with the words for it in an error.
fn own_directories(layout: &Layout) -> [(&Path, &'static str); 3] {
    [
        (layout.data_dir(), "access data"),
        (layout.member_dir(), "access member"),
        (&layout.snap_dir, "access snapshot"),
    ]
}

/// Checks that those of the member's directories that exist are writable.
pub(crate) fn check(layout: &Layout) -> Result<(), DirError> {
    for (dir, purpose) in own_directories(layout).into_iter().filter(|(dir, _)| dir.exists()) {
        prepare_directory(dir, purpose)?;
    }
    if wal::Wal::exists(&disk::RealDisk, &layout.wal_dir).unwrap_or(false) {
        probe(&layout.wal_dir, "write to WAL")?;
    }
    Ok(())
}

/// Creates those of the member's directories that are missing.
pub(crate) fn create(layout: &Layout) -> Result<(), DirError> {
    let mut missing = own_directories(layout).into_iter().filter(|(dir, _)| !dir.exists());
    missing.try_for_each(|(dir, purpose)| prepare_directory(dir, purpose))
}

/// Creates the data directory if needed, and checks that it is writable.
pub fn prepare_data_directory(member: &Member) -> Result<(), DirError> {
    prepare_directory(&member.data_dir, "access data")
}

/// Creates the directory if needed, warns if its mode is not 0700, and checks that it is writable.
fn prepare_directory(dir: &Path, purpose: &'static str) -> Result<(), DirError> {
    match fs::metadata(dir) {
        Ok(metadata) => {
            let mode = metadata.permissions().mode();
            if mode & 0o777 != DIR_MODE {
                log::warn!(error:% = permission_warning(dir, mode); "check file permission");
            }
        }
        Err(_) => {
            let made = fs::DirBuilder::new().recursive(true).mode(DIR_MODE).create(dir);
            made.map_err(|error| DirError { purpose, call: "mkdir", path: dir.to_owned(), error })?;
        }
    }

    probe(dir, purpose)
}

/// Creates and removes a file in the directory.
fn probe(dir: &Path, purpose: &'static str) -> Result<(), DirError> {
    let probe = path::absolute(dir).unwrap_or_else(|_| dir.to_path_buf()).join(PROBE);
    let failed = |call, error| DirError { purpose, call, path: probe.clone(), error };
    // A killed process of another user may have left the file.
    _ = fs::remove_file(&probe);
    let made = fs::OpenOptions::new().write(true).create(true).truncate(true).mode(FILE_MODE).open(&probe);
    made.map_err(|error| failed("open", error))?;
    fs::remove_file(&probe).map_err(|error| failed("remove", error))
}

fn permission_warning(dir: &Path, mode: u32) -> String {
    format!(
        "directory {} exist, but the permission is {}. The recommended permission is \"-rwx------\" to prevent \
         possible unprivileged access to the data",
        quote(dir.display().to_string()),
        quote(mode_text(mode))
    )
}

/// A mode as Go prints it: type and attribute letters, then nine permission letters.
fn mode_text(mode: u32) -> String {
    const TYPE_MASK: u32 = 0o170_000;
    let mut text = match mode & TYPE_MASK {
        0o040_000 => "d".to_string(),
        0o120_000 => "L".to_string(),
        _ => String::new(),
    };
    for (bit, letter) in [(0o4000, 'u'), (0o2000, 'g'), (0o1000, 't')] {
        if mode & bit != 0 {
            text.push(letter);
        }
    }
    if text.is_empty() {
        text.push('-');
    }

    for (at, letter) in "rwxrwxrwx".chars().enumerate() {
        text.push(if mode & (0o400 >> at) != 0 { letter } else { '-' });
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_is_known_by_its_names() {
        let scratch = tempfile::tempdir().expect("made");
        let dir = scratch.path().join("data");
        assert_eq!(identify_data_dir(&dir), Ok(DirType::Empty));
        fs::create_dir_all(dir.join("fixtures")).expect("made");
        assert_eq!(identify_data_dir(&dir), Ok(DirType::Empty));
        fs::create_dir(dir.join("member")).expect("made");
        assert_eq!(identify_data_dir(&dir), Ok(DirType::Member));
        fs::create_dir(dir.join("proxy")).expect("made");
        assert_eq!(identify_data_dir(&dir), Err(ExitCode::from(1)));
        fs::remove_dir(dir.join("member")).expect("removed");
        assert_eq!(identify_data_dir(&dir), Err(ExitCode::from(2)));
        fs::write(scratch.path().join("file"), "").expect("written");
        assert_eq!(identify_data_dir(&scratch.path().join("file")), Err(ExitCode::from(1)));
    }

    #[test]
    fn a_member_with_a_log_is_initialized() {
        let scratch = tempfile::tempdir().expect("made");
        let member = Member {
            name: "m".to_string(),
            data_dir: scratch.path().to_owned(),
            data_dir_is_default: false,
            wal_dir: None,
        };
        assert!(!is_initialized(&member));
        fs::create_dir_all(member.layout().wal_dir).expect("made");
        fs::write(member.layout().wal_dir.join("0.tmp"), "").expect("written");
        assert!(!is_initialized(&member));
        fs::write(member.layout().wal_dir.join("0000000000000000-0000000000000000.wal"), "")
            .expect("written");
        assert!(is_initialized(&member));
    }

    #[test]
    fn directories_are_made_private_and_probed() {
        let scratch = tempfile::tempdir().expect("made");
        let dir = scratch.path().join("ends in a space ").join("b");
        prepare_directory(&dir, "access data").expect("created");
        assert_eq!(fs::metadata(&dir).expect("made").permissions().mode() & 0o777, 0o700);
        assert_eq!(fs::read_dir(&dir).expect("made").count(), 0);
        let file = scratch.path().join("file");
        fs::write(&file, "").expect("written");
        let error = prepare_directory(&file.join("d"), "access data").expect_err("a file is no directory");
        assert_eq!(
            error.to_string(),
            format!("cannot access data directory: mkdir {}/d: not a directory", file.display())
        );
    }

    #[test]
    fn a_log_that_cannot_be_written_is_named() {
        let scratch = tempfile::tempdir().expect("made");
        let wal_dir = scratch.path().join("wal");
        let member = Member {
            name: "m".into(),
            data_dir: scratch.path().join("d"),
            data_dir_is_default: false,
            wal_dir: Some(wal_dir.clone()),
        };
        check(&member.layout()).expect("writable");
        fs::create_dir_all(wal_dir.join(PROBE)).expect("made");
        fs::write(wal_dir.join("0000000000000000-0000000000000000.wal"), "").expect("written");
        let error =
            format!("cannot write to WAL directory: open {}/.touch: is a directory", wal_dir.display());
        assert_eq!(check(&member.layout()).unwrap_err().to_string(), error);
    }

    #[test]
    fn modes_are_shown_as_go_shows_them() {
        for (mode, text) in [
            (0o040_755, "drwxr-xr-x"),
            (0o040_700, "drwx------"),
            (0o041_777, "dtrwxrwxrwx"),
            (0o042_770, "dgrwxrwx---"),
            (0o100_600, "-rw-------"),
        ] {
            assert_eq!(mode_text(mode), text);
        }
        assert_eq!(
            permission_warning(Path::new("x/member"), 0o040_755),
            "directory \"x/member\" exist, but the permission is \"drwxr-xr-x\". The recommended permission is \
             \"-rwx------\" to prevent possible unprivileged access to the data"
        );
    }
}
