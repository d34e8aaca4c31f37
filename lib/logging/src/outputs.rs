//! Log outputs: stderr, stdout, files and the journal. Each line is one write, so that another process that shares the
//! file cannot split it.

use super::{
    Level,
    followed::FollowedFile,
    journal::Journal,
    queue::{Entry, Item, Queue},
    rotated::RotatedFile,
    rotation::Rotation,
};
use notation::quote;
use std::{
    fs::{self, OpenOptions},
    io::{self, Write},
    path::Path,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};
use thiserror::Error;

/// The longest time for which slow outputs delay the end of the process.
pub const FLUSH_TIME_MAX: Duration = Duration::from_secs(10);
const DEV_NULL: &str = "/dev/null";
/// The output name of the systemd journal.
pub const JOURNAL: &str = "systemd/journal";

#[derive(Debug, Error)]
pub enum SinkError {
    #[error("open sink {}: {reason}", quote(name))]
    Name { name: String, reason: String },
    #[error("can't find journal ({0})")]
    Journal(io::Error),
    #[error("{0}")]
    Thread(io::Error),
}

/// The one queue of stderr. It outlives a logger, and also takes panic messages and the errors of the other outputs.
static STDERR: OnceLock<Arc<Queue>> = OnceLock::new();

#[derive(Debug)]
pub struct Outputs {
    /// Sorted by name, without duplicates.
    queues: Vec<Arc<Queue>>,
    is_journal: bool,
}

#[derive(Debug)]
enum Sink {
    Stdout,
    Stderr,
    File(FollowedFile),
    Rotated(RotatedFile),
    Journal(Journal),
}

impl Outputs {
    /// Opens every output. `default` means stderr. Files are created or appended to, and rotated if `rotation` is set.
    pub fn open(names: &[String], rotation: Option<&Rotation>) -> Result<Outputs, SinkError> {
        let mut names: Vec<&str> =
            names.iter().map(|name| if name == "default" { "stderr" } else { name.as_str() }).collect();
        if names.contains(&DEV_NULL) {
            names.clear();
        }
        names.sort_unstable();
        names.dedup();

        let stderr = match STDERR.get() {
            Some(queue) => queue.clone(),
            None => Sink::Stderr.start().map(|queue| STDERR.get_or_init(|| queue).clone())?,
        };
        let open = |name: &&str| match Sink::open(name, rotation)? {
            Sink::Stderr => Ok(stderr.clone()),
            sink => sink.start(),
        };
        let queues = names.iter().map(open).collect::<Result<_, _>>()?;
        Ok(Outputs { queues, is_journal: names == [JOURNAL] })
    }

    /// True if the systemd journal is the only output. The journal does its own rate limiting.
    pub fn is_journal(&self) -> bool {
        self.is_journal
    }

    /// Queues a line for every output.
    pub fn write(&self, entry: Entry) {
        if let Some((last, others)) = self.queues.split_last() {
            for queue in others {
                queue.push(entry.clone());
            }
            last.push(entry);
        }
    }

    /// Waits for the queued lines. Stderr comes last, because the other outputs may add to it.
    pub fn flush(&self) {
        let deadline = Instant::now() + FLUSH_TIME_MAX;
        let is_other = |queue: &&Arc<Queue>| STDERR.get().is_none_or(|stderr| !Arc::ptr_eq(queue, stderr));
        for queue in self.queues.iter().filter(is_other).chain(STDERR.get()) {
            queue.flush(deadline);
        }
    }
}

/// Queues plain text for stderr. Returns false if no output has been opened yet.
pub fn write_to_stderr(level: Level, text: Vec<u8>) -> bool {
    let Some(queue) = STDERR.get() else { return false };
    queue.push(Entry { level, caller: String::new(), text });
    true
}

pub fn write_through(mut to: impl Write, line: &[u8]) -> io::Result<()> {
    to.write_all(line)?;
    to.flush()
}

impl Sink {
    fn open(name: &str, rotation: Option<&Rotation>) -> Result<Sink, SinkError> {
        match name {
            "stdout" => return Ok(Sink::Stdout),
            "stderr" => return Ok(Sink::Stderr),
            JOURNAL => return Journal::find().map(Sink::Journal).map_err(SinkError::Journal),
            _ => {}
        }

        let failed = |reason| SinkError::Name { name: name.to_string(), reason };
        // A directory, a pipe or a device is opened as without rotation. Behind a link, the file is rotated, and not the link.
        let is_special = fs::metadata(name).is_ok_and(|found| !found.is_file());
        if let Some(rotation) = rotation
            && !is_special
        {
            let path = if Path::new(name).is_symlink() { fs::canonicalize(name).ok() } else { None };
            let file = RotatedFile::new(path.unwrap_or(name.into()), rotation.clone());
            return file.map(Sink::Rotated).map_err(|error| failed(error.to_string()));
        }

        let path = if Path::new(name).is_absolute() { name } else { file_of_url(name).map_err(failed)? };
        let opened = FollowedFile::open(path.as_ref(), OpenOptions::new().create(true));
        opened.map(Sink::File).map_err(|error| failed(format!("open {path}: {}", notation::os_error(&error))))
    }

    /// Starts the output's thread. A failed write is reported on stderr, and never stops the server.
    fn start(mut self) -> Result<Arc<Queue>, SinkError> {
        let write = move |item| {
            let entry = match item {
                Item::Line(entry) => entry,
                Item::Gap(lines) => super::gap_entry(lines),
            };

            match (self.write(&entry), &self) {
                (Ok(()), _) | (_, Sink::Stderr) => {}
                (Err(_), Sink::Journal(_)) => _ = write_to_stderr(entry.level, entry.text),
                (Err(error), _) => {
                    write_to_stderr(
                        Level::Error,
                        format!("{} write error: {error}\n", super::now_text()).into(),
                    );
                }
            }
        };

        Queue::start(write).map(Arc::new).map_err(SinkError::Thread)
    }

    fn write(&mut self, entry: &Entry) -> io::Result<()> {
        match self {
            Sink::Stdout => write_through(io::stdout().lock(), &entry.text),
            Sink::Stderr => write_through(io::stderr().lock(), &entry.text),
            Sink::File(file) => file.write(&entry.text),
            Sink::Rotated(file) => file.write(&entry.text),
            Sink::Journal(journal) => journal.write(entry),
        }
    }
}

/// Returns the path of a `file:` URL, or `name` itself if it has no scheme. Any other scheme is an error.
fn file_of_url(name: &str) -> Result<&str, String> {
    let scheme_end = name.find(':').filter(|end| {
        let scheme = &name[..*end];
        scheme.starts_with(|c: char| c.is_ascii_alphabetic())
            && scheme.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
    });
    let Some(end) = scheme_end else { return Ok(name) };

    let scheme = &name[..end];
    let rest = &name[end + 1..];
    if !scheme.eq_ignore_ascii_case("file") {
        return Err(format!("no sink found for scheme {}", quote(scheme.to_ascii_lowercase())));
    }
    Ok(rest.strip_prefix("//localhost").or_else(|| rest.strip_prefix("//")).unwrap_or(rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_output_that_cannot_be_opened_is_named() {
        for (name, text) in [
            ("/nonexist/x", r#"open sink "/nonexist/x": open /nonexist/x: no such file or directory"#),
            ("/", r#"open sink "/": open /: is a directory"#),
            ("http://x/x", r#"open sink "http://x/x": no sink found for scheme "http""#),
        ] {
            let error = Outputs::open(&[name.to_string()], None).expect_err(name);
            assert_eq!(error.to_string(), text);
        }
    }

    #[test]
    fn rotation_moves_neither_a_directory_nor_a_link() {
        let dir = tempfile::tempdir().unwrap();
        let rotation =
            Rotation { bytes_max: 4, age_max: None, files_max: None, local_time: false, compress: false };
        let open = |path: &Path| Sink::open(path.to_str().unwrap(), Some(&rotation));
        assert!(open(dir.path()).is_err_and(|error| error.to_string().contains("is a directory")));

        let [link, file] = ["link", "file"].map(|name| dir.path().join(name));
        fs::write(&file, "old").unwrap();
        std::os::unix::fs::symlink(&file, &link).unwrap();
        let Ok(Sink::Rotated(mut rotated)) = open(&link) else { panic!("a file is rotated") };
        rotated.write(b"new").unwrap();

        assert!(link.is_symlink());
        assert_eq!(fs::read_to_string(&link).unwrap(), "new");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 3);
    }

    #[test]
    fn outputs_are_opened_once_and_dev_null_silences_all() {
        let open = |names: &[&str]| {
            let names: Vec<String> = names.iter().map(ToString::to_string).collect();
            Outputs::open(&names, None).expect("standard outputs open").queues.len()
        };
        assert_eq!(open(&["default", "stderr"]), 1);
        assert_eq!(open(&["stdout", "stderr", "stdout"]), 2);
        assert_eq!(open(&["stdout", "/dev/null"]), 0);
    }
}
