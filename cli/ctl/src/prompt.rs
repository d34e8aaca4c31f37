//! Reads a password from standard input: the whole line, without its end. A prompt turns the terminal's echo off.
//!
//! Echo is restored even if reading fails. It is switched by running `stty`, whose failure is ignored so that the
//! prompt also works on a pipe.

use std::io::{self, Read, Write as _};
use std::process::Command;

/// Size limit for the input line, in bytes.
const LINE_BYTES_MAX: usize = 4096;

/// Prints the prompt on standard output and reads one line of standard input.
///
/// # Errors
/// Reading or writing fails, or the line is too long or not UTF-8.
pub fn password(prompt: &str) -> io::Result<String> {
    let mut terminal = io::stdout();
    write!(terminal, "{prompt}")?;
    terminal.flush()?;
    echo(false);
    let input = password_line();
    echo(true);
    writeln!(terminal)?;
    input
}

/// Reads one line of standard input, without a prompt.
///
/// # Errors
/// Reading fails, or the line is too long or not UTF-8.
pub fn password_line() -> io::Result<String> {
    read_line(io::stdin().lock())
}

fn echo(on: bool) {
    // Without a terminal or without `stty`, the password is read anyway.
    let _ = Command::new("stty").arg(if on { "echo" } else { "-echo" }).status();
}

/// Consumes only one line, because any further input belongs to the next prompt.
fn read_line(mut input: impl Read) -> io::Result<String> {
    let invalid = |reason: &str| io::Error::new(io::ErrorKind::InvalidData, reason);
    let mut line = Vec::new();
    let mut byte = [0];
    while input.read(&mut byte)? != 0 && byte[0] != b'\n' {
        if line.len() == LINE_BYTES_MAX {
            return Err(invalid("password too long"));
        }
        line.push(byte[0]);
    }
    line.pop_if(|last| *last == b'\r');
    String::from_utf8(line).map_err(|_| invalid("password is not valid UTF-8"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_the_whole_line_and_no_more() {
        let mut input = &b" my pass\tphrase \nwindows\r\n\nunfinished"[..];
        for password in [" my pass\tphrase ", "windows", "", "unfinished"] {
            assert_eq!(read_line(&mut input).expect("valid"), password);
        }
    }

    #[test]
    fn a_password_is_refused_rather_than_changed() {
        assert!(read_line(&[b'a'; LINE_BYTES_MAX][..]).is_ok());
        assert!(read_line(&[b'a'; LINE_BYTES_MAX + 1][..]).is_err());
        assert!(read_line(&b"caf\xe9\n"[..]).is_err());
    }
}
