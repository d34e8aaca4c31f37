//! Parses and writes the script language.
//!
//! ```text
//! flags --quota-backend-bytes=100000      server flags; before the first step
//!
//! # A comment.
//! KV/Put @hasleader=true key: "a"         a call; @NAME=VALUE is metadata, the rest the request in text form
//! ----
//! header { revision: 2 }                  the response, up to the empty line
//! ```
//!
//! Steps besides calls:
//! - `times N CALL`: repeats the call N times, with `%d` counting from 0; only the last response is shown.
//! - `quiet CALL`: a call that must succeed; its response is not shown.
//! - `let NAME PATH CALL`: keeps a field of the response (`header.member_id`) for `$NAME` in later steps.
//! - `pick PATH CALL`: shows one field of the response alone.
//! - `until PATH VALUE CALL`: repeats the call until the field has that value; its responses are not shown.
//! - `raw PATH HEX`: a call with any path and body.
//! - `open NAME CALL`, `send NAME REQUEST`, `recv NAME [N]`: streams, and calls that do not complete at once.
//! - `events NAME N`: receives N watch events and shows them without their enclosing responses.
//! - `finish NAME`: closes the client's side and waits for the status. `drop NAME`: cancels the stream.
//! - `restart`, `kill`: stops the server with SIGTERM or SIGKILL, and starts it again on its data.
//! - `switch`, `switch kill`: like `restart` and `kill`, but alternates between the two binaries.
//! - `restore`: saves a snapshot, restores it with etcdutl, and starts the next binary on the result.
//! - `refused`: the other binary must refuse to start on the data; the main one is then restarted.
//!
//! `$pad{N}` in a request expands to N copies of `x`.

use std::fmt::Write;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The preceding comment lines, kept for `--rewrite`.
    pub comments: Vec<String>,
    pub command: String,
    pub expected: String,
    /// Line number in the file.
    pub line: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Script {
    pub flags: Vec<String>,
    /// The `flags` lines and the comments before them, kept for `--rewrite`.
    pub head: Vec<String>,
    pub steps: Vec<Step>,
}

const SEPARATOR: &str = "----";

pub fn parse(text: &str) -> Script {
    let mut script = Script::default();
    let mut comments = Vec::new();
    let mut lines = text.lines().enumerate().peekable();
    while let Some((number, line)) = lines.next() {
        if let Some(flags) = line.strip_prefix("flags ") {
            script.flags.extend(flags.split_whitespace().map(str::to_owned));
            script.head.append(&mut comments);
            script.head.push(line.to_owned());
        } else if line.starts_with('#') {
            comments.push(line.to_owned());
        } else if line.trim().is_empty() {
            // Preserve an empty line after a comment.
            if !comments.is_empty() {
                comments.push(String::new());
            }
        } else {
            let mut expected = String::new();
            if lines.next_if(|(_, next)| *next == SEPARATOR).is_some() {
                while let Some((_, response)) = lines.next_if(|(_, next)| !next.is_empty()) {
                    expected.push_str(response);
                    expected.push('\n');
                }
            }
            let step = Step {
                comments: std::mem::take(&mut comments),
                command: line.to_owned(),
                expected,
                line: number + 1,
            };
            script.steps.push(step);
        }
    }
    script
}

/// Formats the script with `responses` in place of the recorded ones.
pub fn write(script: &Script, responses: &[String]) -> String {
    assert_eq!(script.steps.len(), responses.len(), "a response for each step");
    let mut text = String::new();
    for line in &script.head {
        let _ = writeln!(text, "{line}");
    }
    for (step, response) in script.steps.iter().zip(responses) {
        if !text.is_empty() {
            text.push('\n');
        }
        for comment in &step.comments {
            let _ = writeln!(text, "{comment}");
        }
        let _ = write!(text, "{}\n{SEPARATOR}\n{response}", step.command);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trip() {
        let text = "# About.\n\nflags --a --b=c\n\n# First.\nKV/Put key: \"a\"\n----\nheader {\n}\n\nrestart\n----\n\nrecv w\n----\nx\n";
        let script = parse(text);
        assert_eq!(script.flags, ["--a", "--b=c"]);
        assert_eq!(script.steps.len(), 3);
        assert_eq!(script.steps[0].expected, "header {\n}\n");
        assert_eq!(script.steps[1].expected, "");
        assert_eq!(script.steps[2].line, 14);
        let responses: Vec<String> = script.steps.iter().map(|step| step.expected.clone()).collect();
        assert_eq!(write(&script, &responses), text);
    }

    #[test]
    fn steps_without_responses_parse() {
        let script = parse("KV/Put key: \"a\"\nKV/Put key: \"b\"\n");
        assert_eq!(script.steps.len(), 2);
        assert!(script.steps.iter().all(|step| step.expected.is_empty()));
    }
}
