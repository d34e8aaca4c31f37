//! The text that several commands print.

use session::Shell;
use terminal::{Colour, Palette, argument, counted};

use crate::difference::Line;

/// A line of a difference is cut after this many characters, and a difference after this many lines. `show` cuts nothing.
const LINE_CHARS_MAX: usize = 2000;
const LINES_MAX: usize = 1000;
/// A longer key, in bytes, is not repeated in a suggested command.
const ARGUMENT_BYTES_MAX: usize = 1024;

/// Indents and colours a difference.
pub fn draw_difference(lines: &[Line], palette: Palette) -> String {
    let mut drawn = String::new();
    for line in lines.iter().take(LINES_MAX) {
        let mut text = line.to_string();
        if let Some((cut, _)) = text.char_indices().nth(LINE_CHARS_MAX) {
            text = format!(
                "{}… ({} more)",
                &text[..cut],
                counted(text[cut..].chars().count() as u64, "character")
            );
        }

        let text = match line {
            Line::Removed(_) => palette.paint(Colour::Red, &text),
            Line::Added(_) => palette.paint(Colour::Green, &text),
            Line::Unchanged(_) | Line::Gap => text,
        };
        drawn += &format!("    {text}\n");
    }

    if lines.len() > LINES_MAX {
        drawn += &format!("    … ({} more)\n", counted((lines.len() - LINES_MAX) as u64, "line"));
    }
    drawn
}

/// Quotes a key for a shell, if a command line can hold it.
pub fn key_argument(key: &[u8]) -> Option<String> {
    (key.len() <= ARGUMENT_BYTES_MAX && !key.contains(&0)).then(|| argument(key))
}

/// A `quorate undo` for the caller's cluster. Without `--apply`, it only prints its plan.
pub fn undo_command(shell: &Shell, flags: &str, key: &[u8]) -> String {
    let word = key_argument(key).unwrap_or("KEY".into());
    match key {
        [] => shell.again(&format!("quorate undo {flags}")),
        // After `--`, a key is not taken for a flag.
        [b'-', ..] => format!("{} -- {word}", undo_command(shell, flags, b"")),
        _ => shell.again(&format!("quorate undo {flags} {word}")),
    }
}
