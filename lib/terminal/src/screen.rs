//! A view that fills the terminal: its size, and keys that arrive without Enter.

use std::io::{stdin, stdout};

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcgetpgrp, tcgetwinsize, tcsetattr};
use unicode_width::UnicodeWidthChar as _;

/// The rows and columns of standard output, if it has a size.
#[must_use]
pub fn size() -> Option<(usize, usize)> {
    let size = tcgetwinsize(stdout()).ok().filter(|size| size.ws_row > 0 && size.ws_col > 0)?;
    Some((size.ws_row.into(), size.ws_col.into()))
}

/// Cuts a text so that it neither wraps nor scrolls. Colours take no room, and stay.
#[must_use]
pub fn fit(text: &str, (rows, columns): (usize, usize)) -> String {
    let cut = |line: &str| {
        let mut width = 0;
        let mut is_colour = false;
        let fits = |c: &char| {
            // A colour's escape sequence runs from ESC to `m`.
            let is_free = is_colour || *c == '\x1b';
            is_colour = is_free && *c != 'm';
            width += if is_free { 0 } else { c.width().unwrap_or(0) };
            is_free || width <= columns
        };
        line.chars().filter(fits).chain(['\n']).collect::<String>()
    };

    // The last row stays empty, because its newline would scroll.
    text.lines().take(rows.saturating_sub(1)).map(cut).collect()
}

/// While it exists, standard input gives each key at once, and shows none.
#[derive(Debug)]
pub struct SingleKeys(Termios);

impl SingleKeys {
    /// Returns `None` unless standard input is a terminal with this process in the foreground.
    #[must_use]
    pub fn begin() -> Option<SingleKeys> {
        let before = tcgetattr(stdin()).ok()?;
        // A background process that changes the terminal's modes is stopped by SIGTTOU.
        if tcgetpgrp(stdin()) != Ok(rustix::process::getpgrp()) {
            return None;
        }

        let mut single = before.clone();
        single.local_modes -= LocalModes::ICANON | LocalModes::ECHO;
        tcsetattr(stdin(), OptionalActions::Now, &single).ok()?;
        Some(SingleKeys(before))
    }
}

impl Drop for SingleKeys {
    fn drop(&mut self) {
        let _is_gone = tcsetattr(stdin(), OptionalActions::Now, &self.0);
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn wide_letters_count_twice_and_colours_not_at_all() {
        assert_eq!(super::fit("\x1b[1mmember\x1b[0m\n世界\nlast\n", (3, 3)), "\x1b[1mmem\x1b[0m\n世\n");
    }
}
