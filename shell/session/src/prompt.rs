//! Reads a password from standard input: the whole line, without its end. A prompt turns the terminal's echo off.
//!
//! The terminal's settings are restored even if reading fails or the user presses Ctrl-C. A signal handler would outlive
//! the prompt, so the terminal passes that key on as input, and the prompt sends the signal afterwards.

use std::io::{self, IsTerminal as _, Read, Write as _, stdin};

use rustix::process::{Signal, kill_process_group};
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcgetpgrp, tcsetattr};

/// The code of a terminal's function that has no key (`_POSIX_VDISABLE`).
const NO_KEY: u8 = 0;

/// Size limit for the input line, in bytes.
const LINE_BYTES_MAX: usize = 4096;

/// Prints the prompt on standard output and reads one line of standard input.
///
/// # Errors
/// The echo cannot be turned off, reading or writing fails, or the line is too long or not UTF-8.
pub fn password(prompt: &str) -> io::Result<String> {
    if !stdin().is_terminal() {
        return ask(prompt, None);
    }

    let usual = tcgetattr(stdin())?;
    let interrupt = usual.special_codes[SpecialCodeIndex::VINTR];
    let mut hidden = usual.clone();
    hidden.local_modes -= LocalModes::ECHO;
    hidden.special_codes[SpecialCodeIndex::VINTR] = NO_KEY;
    hidden.special_codes[SpecialCodeIndex::VEOL] = interrupt;

    // The echo ends before the prompt appears, because a program may answer at once.
    tcsetattr(stdin(), OptionalActions::Now, &hidden)?;
    let input = ask(prompt, (interrupt != NO_KEY).then_some(interrupt));
    tcsetattr(stdin(), OptionalActions::Now, &usual)?;

    // Like the terminal, signal the whole group, so that a calling script ends too.
    if input.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::Interrupted)
        && let Ok(group) = tcgetpgrp(stdin())
    {
        kill_process_group(group, Signal::INT)?;
    }
    input
}

fn ask(prompt: &str, interrupt: Option<u8>) -> io::Result<String> {
    let mut output = io::stdout();
    write!(output, "{prompt}")?;
    output.flush()?;

    let input = read_line(stdin().lock(), interrupt);
    writeln!(output)?;
    input
}

/// Reads one line of standard input, without a prompt.
///
/// # Errors
/// Reading fails, or the line is too long or not UTF-8.
pub fn password_line() -> io::Result<String> {
    read_line(stdin().lock(), None)
}

/// Consumes only one line, because any further input belongs to the next prompt.
fn read_line(mut input: impl Read, interrupt: Option<u8>) -> io::Result<String> {
    let invalid = |reason: &str| io::Error::new(io::ErrorKind::InvalidData, reason);
    let mut line = Vec::new();
    let mut byte = [0];
    while input.read(&mut byte)? != 0 && byte[0] != b'\n' {
        if Some(byte[0]) == interrupt {
            return Err(io::ErrorKind::Interrupted.into());
        }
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
            assert_eq!(read_line(&mut input, None).expect("valid"), password);
        }
    }

    #[test]
    fn a_password_is_refused_rather_than_changed() {
        assert!(read_line(&[b'a'; LINE_BYTES_MAX][..], None).is_ok());
        assert!(read_line(&[b'a'; LINE_BYTES_MAX + 1][..], None).is_err());
        assert!(read_line(&b"caf\xe9\n"[..], None).is_err());
    }
}
