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
        let keys = SingleKeys(tcgetattr(stdin()).ok()?);
        keys.resume().then_some(keys)
    }

    /// Sets the terminal's modes, which a shell resets while it suspends the process. Returns false in the background.
    pub fn resume(&self) -> bool {
        let mut single = self.0.clone();
        single.local_modes -= LocalModes::ICANON | LocalModes::ECHO;
        set_modes(&single)
    }

    /// Gives the terminal its earlier modes back.
    pub fn suspend(&self) {
        set_modes(&self.0);
    }
}

/// A background process that changed the terminal's modes would be stopped by SIGTTOU.
fn set_modes(modes: &Termios) -> bool {
    tcgetpgrp(stdin()) == Ok(rustix::process::getpgrp())
        && tcsetattr(stdin(), OptionalActions::Now, modes).is_ok()
}

impl Drop for SingleKeys {
    fn drop(&mut self) {
        self.suspend();
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn wide_letters_count_twice_and_colours_not_at_all() {
        assert_eq!(super::fit("\x1b[1mmember\x1b[0m\n世界\nlast\n", (3, 3)), "\x1b[1mmem\x1b[0m\n世\n");
    }
}
