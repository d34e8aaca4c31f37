//! Log outputs: stderr, stdout, files and the journal. Each line is one write, so that another process that shares the
//! file cannot split it.

use super::{Line, journal::Journal, rotated::RotatedFile, rotation::Rotation};
use notation::quote;
use std::{
    fs::{File, OpenOptions},
    io::{self, Write},
    path::Path,
    sync::Mutex,
};
use thiserror::Error;

const DEV_NULL: &str = "/dev/null";
/// The output name of the systemd journal.
pub const JOURNAL: &str = "systemd/journal";

#[derive(Debug, Error)]
pub enum SinkError {
    #[error("open sink {}: {reason}", quote(name))]
    Name { name: String, reason: String },
    #[error("can't find journal ({0})")]
    Journal(io::Error),
}

#[derive(Debug)]
pub struct Outputs {
    /// Sorted by name, without duplicates.
    sinks: Vec<Sink>,
}

#[derive(Debug)]
enum Sink {
    Stdout,
    Stderr,
    File(File),
    Rotated(Mutex<RotatedFile>),
    Journal(Journal),
}

impl Outputs {
    /// Opens every output. `default` means stderr. Files are created or appended to, and rotated if `rotation` is set.
    pub fn open(names: &[String], rotation: Option<&Rotation>) -> Result<Outputs, SinkError> {
        let mut names: Vec<&str> =
            names.iter().map(|name| if name == "default" { "stderr" } else { name.as_str() }).collect();
        if names.contains(&DEV_NULL) {
            return Ok(Outputs { sinks: Vec::new() });
        }
        names.sort_unstable();
        names.dedup();
        let sinks = names.into_iter().map(|name| Sink::open(name, rotation)).collect::<Result<_, _>>()?;
        Ok(Outputs { sinks })
    }

    /// True if the systemd journal is the only output. The journal does its own rate limiting.
    pub fn is_journal(&self) -> bool {
        matches!(self.sinks[..], [Sink::Journal(_)])
    }

    /// Writes a line to every output. A failure is reported on stderr if possible, and never stops the server.
    pub fn write(&self, line: &Line<'_>, text: &[u8]) {
        for sink in &self.sinks {
            if let Err(error) = sink.write(line, text) {
                let report = format!("{} write error: {error}\n", super::now_text());
                _ = write_through(io::stderr().lock(), report.as_bytes());
            }
        }
    }
}

fn write_through(mut to: impl Write, line: &[u8]) -> io::Result<()> {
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
        if let Some(rotation) = rotation {
            let file = RotatedFile::new(name.into(), rotation.clone());
            return file
                .map(|file| Sink::Rotated(Mutex::new(file)))
                .map_err(|error| failed(error.to_string()));
        }
        let path = if Path::new(name).is_absolute() { name } else { file_of_url(name).map_err(failed)? };
        let opened = OpenOptions::new().append(true).create(true).open(path);
        opened.map(Sink::File).map_err(|error| failed(format!("open {path}: {}", notation::os_error(&error))))
    }

    fn write(&self, line: &Line<'_>, text: &[u8]) -> io::Result<()> {
        match self {
            Sink::Stdout => write_through(io::stdout().lock(), text),
            Sink::Stderr => write_through(io::stderr().lock(), text),
            Sink::File(file) => write_through(file, text),
            Sink::Rotated(file) => file.lock().expect("a write does not panic").write(text),
            Sink::Journal(journal) => {
                journal.write(line, text).or_else(|_| write_through(io::stderr().lock(), text))
            }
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
    let (scheme, rest) = (&name[..end], &name[end + 1..]);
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
    fn outputs_are_opened_once_and_dev_null_silences_all() {
        let open = |names: &[&str]| {
            let names: Vec<String> = names.iter().map(ToString::to_string).collect();
            Outputs::open(&names, None).expect("standard outputs open").sinks.len()
        };
        assert_eq!(open(&["default", "stderr"]), 1);
        assert_eq!(open(&["stdout", "stderr", "stdout"]), 2);
        assert_eq!(open(&["stdout", "/dev/null"]), 0);
    }
}
