//! The file of the audit log. It has a queue and a thread like any output, but takes whole batches of finished lines.
//!
//! Every line is written or counted as dropped. The count also appears in the file, where the lines are missing.

use crate::{
    Level, Rotation,
    followed::FollowedFile,
    outputs::{FLUSH_TIME_MAX, write_through},
    queue::{Entry, Item, Queue},
    rotated::RotatedFile,
};
use jiff::Timestamp;
use std::{
    fs::{self, OpenOptions},
    io,
    os::unix::fs::FileTypeExt as _,
    path::{Path, PathBuf},
    sync::{
        OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Instant,
};

/// Lines are dropped while this many bytes wait. That is about 80,000 usual lines.
const QUEUED_BYTES_MAX: usize = 16 << 20;
/// Lines are written in pieces of about this size, since a file rotates only between two writes.
const PIECE_BYTES: usize = 64 << 10;

static QUEUE: OnceLock<Queue> = OnceLock::new();
static DROPPED: AtomicU64 = AtomicU64::new(0);

pub fn dropped_lines() -> u64 {
    DROPPED.load(Relaxed)
}

/// True if `path` stands for standard output or standard error.
pub fn is_stream(path: &Path) -> bool {
    Target::stream(path).is_some()
}

/// Opens the file, once in a process.
pub fn open(path: &Path, rotation: &Rotation) -> io::Result<()> {
    let mut writer = Writer { target: Target::open(path, rotation)?, missing: 0, is_failing: false };
    let queue = Queue::start(move |item| writer.take(item))?;
    QUEUE.set(queue).map_err(|_| io::Error::other("an audit log is already open"))
}

/// Queues `count` whole lines without waiting.
pub fn write(mut text: Vec<u8>, count: u64) {
    if let Some(queue) = QUEUE.get() {
        text.shrink_to_fit();
        let entry = Entry { level: Level::Info, caller: String::new(), text };
        queue.push_lines(entry, count, QUEUED_BYTES_MAX, &DROPPED);
    }
}

pub(crate) fn flush() {
    if QUEUE.get().is_some_and(|queue| !queue.flush(Instant::now() + FLUSH_TIME_MAX)) {
        log::warn!("the audit log is blocked or slow, and lacks its last lines");
    }
}

enum Target {
    /// Under systemd, the standard streams are sockets, which cannot be opened as `/dev/stdout` and `/dev/stderr`.
    Stdout,
    Stderr,
    File(RotatedFile),
    /// A pipe, a device or a link such as `/dev/stdout`, which a rotation must not rename. It is opened at the first
    /// write, because a pipe waits for its reader then.
    Other(PathBuf, Option<FollowedFile>),
}

impl Target {
    /// The names are those of `--log-outputs`, and `-` is that of kube-apiserver's audit log.
    fn stream(path: &Path) -> Option<Target> {
        match path.to_str()? {
            "stdout" | "-" => Some(Target::Stdout),
            "stderr" => Some(Target::Stderr),
            _ => None,
        }
    }

    fn open(path: &Path, rotation: &Rotation) -> io::Result<Target> {
        if let Some(stream) = Target::stream(path) {
            return Ok(stream);
        }

        let kind = fs::metadata(path).map(|found| found.file_type());
        if kind.as_ref().is_ok_and(|kind| kind.is_fifo()) {
            return Ok(Target::Other(path.into(), None));
        }

        let is_special = kind.is_ok_and(|kind| !kind.is_file()) || path.is_symlink();
        let mut target = if is_special {
            Target::Other(path.into(), None)
        } else {
            Target::File(RotatedFile::new(path.into(), rotation.clone())?)
        };

        // An empty write opens the file, so that an unusable path is reported now.
        target.write(b"")?;
        Ok(target)
    }

    fn write(&mut self, text: &[u8]) -> io::Result<()> {
        match self {
            Target::Stdout => write_through(io::stdout().lock(), text),
            Target::Stderr => write_through(io::stderr().lock(), text),
            Target::File(file) => file.write_any(text),
            Target::Other(path, open) => {
                // A failed write closes the file, and the next write opens it again.
                let mut file = match open.take() {
                    Some(file) => file,
                    None => FollowedFile::open(path, &mut OpenOptions::new())?,
                };
                file.write(text)?;
                *open = Some(file);
                Ok(())
            }
        }
    }
}

struct Writer {
    target: Target,
    /// The dropped lines that the file does not mention yet.
    missing: u64,
    /// True if the last write has failed, and may have left a part of a line.
    is_failing: bool,
}

impl Writer {
    fn take(&mut self, item: Item) {
        let text = match item {
            Item::Line(entry) => entry.text,
            Item::Gap(lines) => {
                self.missing += lines;
                Vec::new()
            }
        };
        self.note_gap();

        let mut rest = &text[..];
        while !rest.is_empty() {
            // A piece ends with a whole line, so that a rotation splits none.
            let start = PIECE_BYTES.min(rest.len() - 1);
            let end =
                rest[start..].iter().position(|byte| *byte == b'\n').map_or(rest.len(), |at| start + at + 1);
            let (piece, after) = rest.split_at(end);

            // No line is written until the file has the count of the lines dropped before it.
            if self.missing > 0 || !self.write(piece) {
                let lines = piece.iter().filter(|byte| **byte == b'\n').count() as u64;
                self.missing += lines;
                DROPPED.fetch_add(lines, Relaxed);
                self.note_gap();
            }
            rest = after;
        }
    }

    fn note_gap(&mut self) {
        if self.missing > 0 {
            let start = if self.is_failing { "\n" } else { "" };
            let now = Timestamp::now();
            let lines = self.missing;
            if self.write(format!("{start}{{\"time\":\"{now:.3}\",\"dropped\":{lines}}}\n").as_bytes()) {
                self.missing = 0;
            }
        }
    }

    fn write(&mut self, text: &[u8]) -> bool {
        let written = self.target.write(text);
        if let Err(error) = &written
            && !self.is_failing
        {
            log::warn!(
                error:% = error,
                action = "free disk space, or move the audit log to another disk",
                see = "docs/audit.md#when-lines-are-lost";
                "cannot write the audit log; dropping its lines"
            );
        }
        self.is_failing = written.is_err();
        written.is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &str) -> Item {
        Item::Line(Entry { level: Level::Info, caller: String::new(), text: text.into() })
    }

    #[test]
    fn lines_that_cannot_be_written_are_counted_where_they_are_missing() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("audit.log");
        let rotation = Rotation::parse("{}").unwrap();
        let mut writer =
            Writer { target: Target::open(&path, &rotation).unwrap(), missing: 0, is_failing: false };
        writer.take(lines("1\n"));
        let file = std::mem::replace(&mut writer.target, Target::Other("/dev/full".into(), None));
        writer.take(lines(&"lost\n".repeat(PIECE_BYTES)));
        writer.take(Item::Gap(4));
        writer.target = file;
        writer.take(lines("2\n3\n"));
        let text = fs::read_to_string(path).unwrap();
        assert!(
            text.starts_with("1\n\n{\"time\":\"") && text.ends_with("\",\"dropped\":65540}\n2\n3\n"),
            "{text}"
        );
        assert_eq!(dropped_lines(), PIECE_BYTES as u64);
    }

    #[test]
    fn only_a_file_is_rotated_and_a_bad_path_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let rotation = Rotation::parse("{}").unwrap();
        assert!(matches!(Target::open(Path::new("/dev/null"), &rotation), Ok(Target::Other(..))));
        assert!(Target::open(dir.path(), &rotation).is_err() && dir.path().is_dir());
        assert!(Target::open(Path::new("/dev/null/audit.log"), &rotation).is_err());
    }
}
