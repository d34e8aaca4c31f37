//! Prompts for a password with the terminal's echo turned off.
//!
//! Echo is restored even if reading fails. It is switched by running `stty`, whose failure is ignored so that the
//! prompt also works on a pipe.

use std::io::{self, Read as _, Write as _};
use std::process::Command;

/// Size limit for the input line, in bytes.
const LINE_BYTES_MAX: usize = 4096;

/// Prints the prompt on standard output and reads one line of standard input.
///
/// # Errors
/// Reading or writing fails, or the line is too long.
pub fn password(prompt: &str) -> io::Result<String> {
    let mut terminal = io::stdout();
    write!(terminal, "{prompt}")?;
    terminal.flush()?;
    echo(false);
    let input = read_line();
    echo(true);
    writeln!(terminal)?;
    Ok(String::from_utf8_lossy(&input?).trim().to_owned())
}

fn echo(on: bool) {
    // Without a terminal or without `stty`, the password is read anyway.
    let _ = Command::new("stty").arg(if on { "echo" } else { "-echo" }).status();
}

/// Consumes only one line, because any further input belongs to the next prompt.
fn read_line() -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    let mut byte = [0];
    let mut stdin = io::stdin().lock();
    while line.len() < LINE_BYTES_MAX {
        if stdin.read(&mut byte)? == 0 || byte[0] == b'\n' {
            return Ok(line);
        }
        line.push(byte[0]);
    }
    Err(io::Error::new(io::ErrorKind::InvalidData, "password too long"))
}
