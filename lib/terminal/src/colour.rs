//! Colours for standard output, if that is a terminal and `NO_COLOR` is not set.

use std::io::{IsTerminal, stdout};

/// The value is the code in the terminal's escape sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Colour {
    Bold = 1,
    Dim = 2,
    Red = 31,
    Green = 32,
    Yellow = 33,
    Cyan = 36,
}

/// The default has no colours.
#[derive(Clone, Copy, Debug, Default)]
pub struct Palette {
    has_colours: bool,
}

impl Palette {
    /// Has colours whatever the output is.
    pub const COLOURED: Palette = Palette { has_colours: true };

    #[must_use]
    pub fn of_stdout() -> Palette {
        let is_declined = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        Palette { has_colours: is_capable() && !is_declined }
    }

    /// `text` must already be escaped.
    #[must_use]
    pub fn paint(self, colour: Colour, text: &str) -> String {
        if self.has_colours { format!("\x1b[{}m{text}\x1b[0m", colour as u8) } else { text.to_owned() }
    }
}

/// True if standard output is a terminal that understands escape sequences.
#[must_use]
pub fn is_capable() -> bool {
    understands_escapes(&stdout())
}

pub(crate) fn understands_escapes(stream: &impl IsTerminal) -> bool {
    stream.is_terminal() && std::env::var_os("TERM").is_none_or(|term| term != "dumb")
}
