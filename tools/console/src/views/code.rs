//! Shows the start of a value or of a difference as lines.

use keys::Line;
use maud::{Html, html};
use terminal::{counted, line};

use super::syntax::Piece;

/// A value is cut after this many bytes, or lines.
pub const TEXT_BYTES_MAX: usize = 128 << 10;
const LINES_MAX: usize = 3000;
/// A dump is cut after this many bytes.
const DUMP_BYTES_MAX: usize = 16 << 10;
/// Limits the unchanged characters on each side of a change in a line.
const CONTEXT_CHARS_MAX: usize = 200;

fn cut_note() -> Html {
    html! { p.cut { "This is only the start of the value." } }
}

/// Escapes what is not printable, except tabs.
fn printable(bytes: &[u8]) -> String {
    bytes.split(|byte| *byte == b'\t').map(line).collect::<Vec<_>>().join("\t")
}

pub fn plain(line: &str) -> Vec<Piece<'_>> {
    vec![("", line)]
}

pub fn text(bytes: &[u8], split: fn(&str) -> Vec<Piece<'_>>) -> Html {
    let shown = &bytes[..bytes.len().min(TEXT_BYTES_MAX)];
    let mut lines = shown.split_inclusive(|byte| *byte == b'\n');

    html! {
        pre.code.numbered {
            @for text in lines.by_ref().take(LINES_MAX) {
                span.line {
                    @for (class, piece) in split(&printable(text.trim_suffix(b"\n"))) {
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

pub fn dump(bytes: &[u8]) -> Html {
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

/// One of several differences on a page.
pub fn difference(lines: &[Line]) -> Html {
    difference_within(lines, 300, 600)
}

/// The difference of a write that the user is to confirm. The limit on an edited value bounds it too.
pub fn whole_difference(lines: &[Line]) -> Html {
    difference_within(lines, 10_000, TEXT_BYTES_MAX)
}

/// `chars_max` limits the changed characters of a line.
fn difference_within(lines: &[Line], lines_max: usize, chars_max: usize) -> Html {
    let left_out = lines.len().saturating_sub(lines_max) as u64;
    let is_changed = |line: &Line| matches!(line, Line::Removed(_) | Line::Added(_));
    let runs = lines.chunk_by(|a, b| is_changed(a) && is_changed(b));
    let partnered =
        runs.flat_map(|run| run.iter().enumerate().map(move |(at, line)| (line, partner(run, at))));

    html! {
        pre.code.difference {
            @for (line, partner) in partnered.take(lines_max) {
                @match line {
                    Line::Unchanged(text) => span.line { "  " (start(text, CONTEXT_CHARS_MAX)) "\n" },
                    Line::Removed(text) => span.line.removed { "- " (changed(text, partner, chars_max)) "\n" },
                    Line::Added(text) => span.line.added { "+ " (changed(text, partner, chars_max)) "\n" },
                    Line::Gap => span.line.muted { "…\n" },
                }
            }
        }
        @if left_out > 0 { p.cut { "Not shown: " (counted(left_out, "more line")) "." } }
    }
}

/// Returns the line that has replaced the one `at`, or that it has replaced, if `run` adds as many lines as it removes.
fn partner(run: &[Line], at: usize) -> Option<&str> {
    let removed = run.partition_point(|line| matches!(line, Line::Removed(_)));
    match &run[(at + removed) % run.len()] {
        Line::Removed(text) | Line::Added(text) if run.len() == 2 * removed => Some(text),
        _ => None,
    }
}

/// Marks the part in which `text` differs from its partner. That part is shown even at the end of a long line.
fn changed(text: &str, partner: Option<&str>, chars_max: usize) -> Html {
    let Some(partner) = partner else { return start(text, chars_max) };

    let shared = |pairs: &mut dyn Iterator<Item = (char, char)>| -> usize {
        pairs.take_while(|(a, b)| a == b).map(|(c, _)| c.len_utf8()).sum()
    };
    let (head, rest) = text.split_at(shared(&mut text.chars().zip(partner.chars())));
    let tail_bytes = shared(&mut rest.chars().rev().zip(partner[head.len()..].chars().rev()));
    let (middle, tail) = rest.split_at(rest.len() - tail_bytes);

    let skipped = head.char_indices().nth_back(CONTEXT_CHARS_MAX).map_or(0, |(at, _)| at);
    html! {
        @if skipped > 0 { em { "… " } }
        (&head[skipped..]) mark { (start(middle, chars_max)) } (start(tail, CONTEXT_CHARS_MAX))
    }
}

fn start(text: &str, chars_max: usize) -> Html {
    let (shown, rest) = text.split_at(text.char_indices().nth(chars_max).map_or(text.len(), |(at, _)| at));
    html! { (shown) @if !rest.is_empty() { em { " … " (counted(rest.chars().count() as u64, "more character")) } } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_at_the_end_of_a_long_line_is_marked() {
        let [old, new] = ["1ö", "22ö"].map(|end| "ä".repeat(9000) + end);
        let shown = difference(&[
            Line::Gap,
            Line::Removed(old),
            Line::Added(new),
            Line::Gap,
            Line::Added("x".into()),
        ])
        .into_string();
        assert!(shown.contains("ä<mark>1</mark>ö") && shown.contains("ä<mark>22</mark>ö"), "{shown}");
        assert!(shown.len() < 2000 && shown.contains("+ x\n"), "{shown}");
    }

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
