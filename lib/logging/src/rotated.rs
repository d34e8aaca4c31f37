//! A log file that is rotated when it is full.
//!
//! Rotated files, called backups, are named `NAME-2006-01-02T15-04-05.000.EXT`, as in etcd, so that those left by Go
//! etcd are cleaned up too. A background thread compresses (`.gz`) and removes backups. A line is never split between
//! files. A file that cannot be rotated grows, and loses no line.

use super::{followed::FollowedFile, rotation::Rotation};
use flate2::{Compression, write::GzEncoder};
use jiff::{Timestamp, ZonedDateTime, civil::DateTime, tz::TimeZone};
use std::{
    fs::{self, DirBuilder, File, Metadata, OpenOptions},
    io,
    os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::mpsc::{SyncSender, sync_channel},
    thread,
    time::Duration,
};

const DIR_MODE: u32 = 0o755;
const FILE_MODE: u32 = 0o600;
const COMPRESSED: &str = ".gz";
/// The time format in backup names. Milliseconds are appended.
const TIME: &str = "%Y-%m-%dT%H-%M-%S";

#[derive(Debug)]
pub struct RotatedFile {
    path: PathBuf,
    rotation: Rotation,
    /// `None` until the first write.
    current: Option<FollowedFile>,
    /// Asks the background thread to compress and remove backups. At most one request is queued.
    clean: SyncSender<()>,
    /// True if the last rotation has failed, which is logged only once.
    is_stuck: bool,
}

impl RotatedFile {
    /// Starts the cleanup thread. The file is not opened yet.
    pub fn new(path: PathBuf, rotation: Rotation) -> io::Result<RotatedFile> {
        let (clean, requested) = sync_channel(1);
        let backups = Backups::of(&path);
        let rules = rotation.clone();
        thread::Builder::new()
            .name("log-files".into())
            .spawn(move || {
                for () in requested {
                    backups.clean_up(&rules, Timestamp::now());
                }
            })
            .map_err(notation::os_context("start thread log-files"))?;

        Ok(RotatedFile { path, rotation, current: None, clean, is_stuck: false })
    }

    pub fn write(&mut self, line: &[u8]) -> io::Result<()> {
        let length = line.len() as u64;
        let max = self.rotation.bytes_max;
        if length > max {
            return Err(io::Error::other(format!("write length {length} exceeds maximum file size {max}")));
        }
        self.write_any(line)
    }

    /// Lines that exceed the maximum size get a file of their own.
    pub fn write_any(&mut self, line: &[u8]) -> io::Result<()> {
        let length = line.len() as u64;
        let size = fs::metadata(&self.path).map_or(0, |named| named.len());
        let mut file = match self.current.take() {
            Some(file) if size + length <= self.rotation.bytes_max => file,
            Some(file) => self.rotate_or_keep(file),
            None => self.open_existing(length)?,
        };

        let written = file.write(line);
        self.current = Some(file);
        written.map_err(failed("write", &self.path))
    }

    /// Appends to the existing file if `length` more bytes fit, and rotates otherwise.
    fn open_existing(&mut self, length: u64) -> io::Result<FollowedFile> {
        // If the channel is full, a cleanup is already pending.
        let _ = self.clean.try_send(());

        let fits = fs::metadata(&self.path).is_ok_and(|found| found.len() + length < self.rotation.bytes_max);
        match FollowedFile::open(&self.path, &mut OpenOptions::new()) {
            Ok(file) if fits => Ok(file),
            Ok(file) => Ok(self.rotate_or_keep(file)),
            Err(_) => self.rotate(),
        }
    }

    /// Returns the `full` file if the rotation fails, as it does for a file that is mounted on its own.
    fn rotate_or_keep(&mut self, full: FollowedFile) -> FollowedFile {
        let rotated = self.rotate();
        if let Err(error) = &rotated
            && !self.is_stuck
        {
            log::warn!(
                error:% = error,
                action = "let the member write to the file's directory; in a container, mount the directory \
                          instead of the file";
                "cannot rotate a log file; it grows beyond its size"
            );
        }
        self.is_stuck = rotated.is_err();
        rotated.unwrap_or(full)
    }

    /// Renames any existing file to a backup, and creates a new one with the same mode and owner. Anything but a
    /// regular file stays where it is.
    fn rotate(&mut self) -> io::Result<FollowedFile> {
        let previous = match fs::symlink_metadata(&self.path) {
            Ok(metadata) if !metadata.is_file() => {
                let opened = FollowedFile::open(&self.path, OpenOptions::new().create(true).mode(FILE_MODE));
                return opened.map_err(failed("open", &self.path));
            }
            Ok(metadata) => {
                fs::rename(
                    &self.path,
                    Backups::of(&self.path).name_at(&ZonedDateTime::now(), self.rotation.local_time),
                )
                .map_err(failed("rename", &self.path))?;
                Some(metadata)
            }
            Err(_) => {
                let directory = self.path.parent().unwrap_or(Path::new(""));
                DirBuilder::new()
                    .recursive(true)
                    .mode(DIR_MODE)
                    .create(directory)
                    .map_err(failed("mkdir", directory))?;
                None
            }
        };

        create(&self.path, previous.as_ref())?;
        let _ = self.clean.try_send(());
        FollowedFile::open(&self.path, &mut OpenOptions::new()).map_err(failed("open", &self.path))
    }
}

fn failed(operation: &str, path: &Path) -> impl FnOnce(io::Error) -> io::Error {
    move |error| notation::os_context(format!("{operation} {}", path.display()))(error)
}

/// Creates an empty file with the mode of `like`, and with its owner if this process may set that.
fn create(path: &Path, like: Option<&Metadata>) -> io::Result<File> {
    let mode = like.map_or(FILE_MODE, |metadata| metadata.permissions().mode() & 0o777);
    let file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(mode)
        .open(path)
        .map_err(failed("open", path))?;

    if let Some(like) = like {
        // A file with another owner is better than a lost line.
        let _ = platform::filter::copy_owner(like, &file);
    }
    Ok(file)
}

/// The rotated backups of a log file.
struct Backups {
    directory: PathBuf,
    /// The part of a backup's name before the time.
    prefix: String,
    /// The part after the time, without `.gz`.
    suffix: String,
}

impl Backups {
    fn of(path: &Path) -> Backups {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let (stem, ending) = name.split_at(name.rfind('.').unwrap_or(name.len()));
        let directory = path.parent().filter(|parent| !parent.is_empty());
        Backups {
            directory: directory.unwrap_or(Path::new(".")).to_path_buf(),
            prefix: format!("{stem}-"),
            suffix: ending.to_string(),
        }
    }

    fn name_at(&self, now: &ZonedDateTime, local: bool) -> PathBuf {
        let time = if local { now.clone() } else { now.with_time_zone(TimeZone::UTC) };
        let Backups { directory, prefix, suffix } = self;
        directory.join(format!("{prefix}{}.{:03}{suffix}", time.strftime(TIME), time.millisecond()))
    }

    /// Parses the time in a backup's name. The time is read as UTC even if it was written as local time.
    fn time_in(&self, name: &str) -> Option<Timestamp> {
        let name = name.trim_suffix(COMPRESSED);
        let (time, milliseconds) = name.strip_circumfix(&self.prefix, &self.suffix)?.rsplit_once('.')?;
        if milliseconds.len() != 3 {
            return None;
        }

        let milliseconds: i64 = milliseconds.parse().ok()?;
        let time = DateTime::strptime(TIME, time).ok()?.to_zoned_datetime(TimeZone::UTC).ok()?;
        time.timestamp().checked_add(Duration::from_millis(milliseconds.unsigned_abs())).ok()
    }

    /// Removes backups beyond the age and count limits, and compresses the rest if `rules` say so. Failures are not
    /// logged, because this code is part of the logger; the next cleanup retries.
    fn clean_up(&self, rules: &Rotation, now: Timestamp) {
        let names = fs::read_dir(&self.directory).into_iter().flatten().flatten();
        let names = names.map(|entry| entry.file_name().to_string_lossy().into_owned());
        let mut files: Vec<_> =
            names.filter_map(|name| self.time_in(&name).map(|time| (time, name))).collect();
        files.sort_unstable();

        let mut kept = 0;
        let mut last = None;
        for (time, name) in files.into_iter().rev() {
            // If the process was killed during compression, a backup exists as both a plain and a `.gz` file. Count the
            // pair as one backup.
            kept += usize::from(last != Some(time));
            last = Some(time);

            let path = self.directory.join(&name);
            let is_too_old = rules.age_max.is_some_and(|age| now.duration_since(time) > age);
            let is_excess = rules.files_max.is_some_and(|max| kept > max);
            let _ = if is_too_old || is_excess {
                fs::remove_file(path)
            } else if rules.compress && !name.ends_with(COMPRESSED) {
                compress(&path)
            } else {
                Ok(())
            };
        }
    }
}

fn compress(path: &Path) -> io::Result<()> {
    let mut from = File::open(path)?;
    let mut name = path.as_os_str().to_owned();
    name.push(COMPRESSED);
    let mut to = GzEncoder::new(create(Path::new(&name), Some(&from.metadata()?))?, Compression::default());
    io::copy(&mut from, &mut to)?;
    to.finish()?;
    fs::remove_file(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jiff::SignedDuration;

    fn names(dir: &Path) -> Vec<String> {
        let entries = fs::read_dir(dir).expect("readable").flatten();
        let mut names: Vec<_> =
            entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
        names.sort();
        names
    }

    fn rotation(bytes_max: u64) -> Rotation {
        Rotation { bytes_max, age_max: None, files_max: None, local_time: false, compress: false }
    }

    #[test]
    fn a_full_file_is_rotated_and_keeps_its_mode() {
        let scratch = tempfile::tempdir().expect("made");
        let path = scratch.path().join("new/a.log");
        let open = || RotatedFile::new(path.clone(), rotation(10)).expect("a thread");
        let mut file = open();
        file.write(b"one\n").expect("written");
        file.write(b"two\n").expect("written");
        assert_eq!(fs::metadata(&path).expect("there").permissions().mode() & 0o777, 0o600);
        fs::set_permissions(&path, fs::Permissions::from_mode(0o640)).expect("ours");
        assert!(file.write(b"twelve bytes").is_err());
        // After a restart the existing file is used until it is full.
        let mut file = open();
        file.write(b"3").expect("written");
        assert_eq!(fs::read(&path).expect("there"), b"one\ntwo\n3");
        file.write(b"four\n").expect("written");
        assert_eq!(fs::read(&path).expect("there"), b"four\n");
        assert_eq!(fs::metadata(&path).expect("there").permissions().mode() & 0o777, 0o640);
        let backups: Vec<_> = fs::read_dir(scratch.path().join("new")).expect("there").flatten().collect();
        let texts: Vec<_> = backups.iter().map(|entry| fs::read(entry.path()).expect("there")).collect();
        assert_eq!(texts.len(), 2, "{backups:?}");
        assert!(texts.contains(&b"one\ntwo\n3".to_vec()), "{backups:?}");
    }

    #[test]
    fn a_file_that_cannot_be_rotated_loses_no_line() {
        let scratch = tempfile::tempdir().expect("made");
        // The name of a backup would be longer than a file system allows.
        let path = scratch.path().join("a".repeat(250));
        for _start in 0..2 {
            let mut file = RotatedFile::new(path.clone(), rotation(5)).expect("a thread");
            file.write(b"one\n").and_then(|()| file.write(b"two\n")).expect("written");
        }
        assert_eq!(fs::read(&path).expect("there"), b"one\ntwo\none\ntwo\n");
    }

    #[test]
    fn backups_are_recognized_by_name() {
        let backups = Backups::of(Path::new("log/a.b.log"));
        let now: ZonedDateTime = "2026-01-02T03:04:05.678+01:00[+01:00]".parse().expect("a time");
        assert_eq!(backups.name_at(&now, true), Path::new("log/a.b-2026-01-02T03-04-05.678.log"));
        assert_eq!(backups.name_at(&now, false), Path::new("log/a.b-2026-01-02T02-04-05.678.log"));
        for name in ["a.b-2026-01-02T02-04-05.678.log", "a.b-2026-01-02T02-04-05.678.log.gz"] {
            assert_eq!(backups.time_in(name), Some(now.timestamp()), "{name}");
        }
        for name in ["a.b.log", "a.b-2026-01-02T02-04-05.log", "a-2026-01-02T02-04-05.678.log", "a.b-old.log"]
        {
            assert_eq!(backups.time_in(name), None, "{name}");
        }
        let backups = Backups::of(Path::new("log"));
        assert_eq!(backups.prefix, "log-");
        assert_eq!(backups.suffix, "");
    }

    #[test]
    fn old_and_excess_backups_are_removed_and_the_rest_compressed() {
        let scratch = tempfile::tempdir().expect("made");
        let days = ["01", "02", "03", "04", "05"];
        for day in days {
            fs::write(scratch.path().join(format!("a-2026-01-{day}T00-00-00.000.log")), day)
                .expect("written");
        }
        fs::write(scratch.path().join("a-2026-01-05T00-00-00.000.log.gz"), "half").expect("written");
        fs::write(scratch.path().join("a.log"), "new").expect("written");
        let backups = Backups::of(&scratch.path().join("a.log"));
        let now = "2026-01-06T12:00:00Z".parse().expect("a time");
        backups.clean_up(&Rotation { files_max: Some(4), ..rotation(1) }, now);
        assert_eq!(names(scratch.path()).len(), 6);
        let age_max = Some(SignedDuration::from_hours(3 * 24));
        backups.clean_up(&Rotation { age_max, compress: true, ..rotation(1) }, now);
        assert_eq!(
            names(scratch.path()),
            ["a-2026-01-04T00-00-00.000.log.gz", "a-2026-01-05T00-00-00.000.log.gz", "a.log"]
        );
        let packed = File::open(scratch.path().join("a-2026-01-05T00-00-00.000.log.gz")).expect("there");
        let text = io::read_to_string(flate2::read::GzDecoder::new(packed)).expect("compressed");
        assert_eq!(text, "05");
    }
}
