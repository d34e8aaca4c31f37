//! Shows the start of a value or of a difference as lines.

use keys::Line;
use maud::{Markup, html};
use terminal::{counted, line};

use super::syntax::Piece;

/// A value is cut after this many bytes, or lines.
pub const TEXT_BYTES_MAX: usize = 128 << 10;
const LINES_MAX: usize = 3000;
/// A dump is cut after this many bytes.
const DUMP_BYTES_MAX: usize = 16 << 10;
/// A difference is cut after this many lines, and each of them after this many characters.
const DIFFERENCE_LINES_MAX: usize = 300;
const DIFFERENCE_CHARS_MAX: usize = 500;

fn cut_note() -> Markup {
    html! { p.cut { "This is only the start of the value." } }
}

/// Escapes what is not printable, except tabs.
fn printable(bytes: &[u8]) -> String {
    bytes.split(|byte| *byte == b'\t').map(line).collect::<Vec<_>>().join("\t")
}

pub fn plain(line: &str) -> Vec<Piece<'_>> {
    vec![("", line)]
}

pub fn text(bytes: &[u8], split: fn(&str) -> Vec<Piece<'_>>) -> Markup {
    let shown = &bytes[..bytes.len().min(TEXT_BYTES_MAX)];
    let mut lines = shown.split_inclusive(|byte| *byte == b'\n');
    html! {
        pre.code.numbered {
            @for text in lines.by_ref().take(LINES_MAX) {
                span.line {
                    @for (class, piece) in split(&printable(text.strip_suffix(b"\n").unwrap_or(text))) {
                        @if class.is_empty() || piece.is_empty() { (piece) } @else { span class=(class) { (piece) } }
                    }
                    "\n"
                }
            }
        }
        @if shown.len() < bytes.len() || lines.next().is_some() { (cut_note()) }
    }
}

/// Two digits for each byte, with a space between them.
pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(" ")
}

pub fn dump(bytes: &[u8]) -> Markup {
    let letter = |byte: &u8| if (b' '..=b'~').contains(byte) { char::from(*byte) } else { '·' };
    html! {
        pre.code.dump tabindex="0" role="group" aria-label="The bytes" {
            @for (row, bytes) in bytes.chunks(16).take(DUMP_BYTES_MAX / 16).enumerate() {
                span.muted { (format!("{:06x}", row * 16)) } (format!("  {:47}  ", hex(bytes)))
                span.string { (bytes.iter().map(letter).collect::<String>()) } "\n"
            }
        }
        @if bytes.len() > DUMP_BYTES_MAX { (cut_note()) }
    }
}

pub fn difference(lines: &[Line]) -> Markup {
    html! {
        pre.code.difference {
            @for line in lines.iter().take(DIFFERENCE_LINES_MAX) {
                @let text = line.to_string();
                @let cut = text.char_indices().nth(DIFFERENCE_CHARS_MAX).map_or(text.len(), |(at, _)| at);
                span.line.added[matches!(line, Line::Added(_))].removed[matches!(line, Line::Removed(_))].muted[*line == Line::Gap] {
                    (&text[..cut])
                    @if cut < text.len() { em { " … " (counted(text[cut..].chars().count() as u64, "more character")) } }
                    "\n"
                }
            }
        }
        @if lines.len() > DIFFERENCE_LINES_MAX { p.cut { "Not shown: " (counted((lines.len() - DIFFERENCE_LINES_MAX) as u64, "more line")) "." } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_value_gives_a_bounded_page() {
        for byte in [b'\n', b'<', 0, 0xff] {
            let value = vec![byte; 4 << 20];
            for shown in [text(&value, plain).into_string(), dump(&value).into_string()] {
                assert!(shown.len() < 1 << 20 && shown.contains("only the start"), "{byte}: {}", shown.len());
            }
        }
        assert!(!text(b"a\n", plain).into_string().contains("only the start"));
    }
}
