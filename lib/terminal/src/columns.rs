//! Aligned columns without borders, as `du` and `kubectl` print them.

use unicode_width::UnicodeWidthStr as _;

use crate::{Colour, Palette};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Align {
    Left,
    Right,
}

/// Put a column of keys last: it is not padded, so one long key does not widen the other rows.
#[derive(Clone, Debug)]
pub struct Columns<const N: usize> {
    pub headings: [(&'static str, Align); N],
    /// The cells must already be escaped.
    pub rows: Vec<[String; N]>,
}

impl<const N: usize> Columns<N> {
    #[must_use]
    pub fn draw(&self, palette: Palette) -> String {
        let headings = self.headings.map(|(text, _)| text.to_owned());
        let width = |column: usize| self.rows.iter().chain([&headings]).map(|row| row[column].width()).max();
        let widths: [usize; N] = std::array::from_fn(|column| width(column).unwrap_or(0));

        let line = |row: &[String; N]| {
            let cells: [String; N] = std::array::from_fn(|column| {
                let cell = &row[column];
                let (_, align) = self.headings[column];
                let pad = " ".repeat(widths[column] - cell.width());
                if align == Align::Left { format!("{cell}{pad}") } else { pad + cell }
            });
            cells.join("  ").trim_end().to_owned()
        };

        let lines =
            std::iter::once(palette.paint(Colour::Bold, &line(&headings))).chain(self.rows.iter().map(line));
        lines.map(|line| line + "\n").collect()
    }
}

/// Formats a count as `1,234,567`.
#[must_use]
pub fn grouped(count: u64) -> String {
    if count < 1000 { count.to_string() } else { format!("{},{:03}", grouped(count / 1000), count % 1000) }
}

/// Formats `1 key` and `1,000 keys`.
#[must_use]
pub fn counted(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", grouped(count), if count == 1 { "" } else { "s" })
}

/// Formats seconds in the largest unit that gives at least 2.
#[must_use]
pub fn span(seconds: f64) -> String {
    let units = [(86_400.0, "days"), (3600.0, "hours"), (60.0, "minutes")];
    let (length, unit) = units.into_iter().find(|(length, _)| seconds >= 2.0 * length).unwrap_or((1.0, "s"));
    format!("{:.0} {unit}", seconds / length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let rows =
            vec![[grouped(1_002_003), "世界".into(), "a".into()], [grouped(7), "b".into(), "long".into()]];
        let columns =
            Columns { headings: [("KEYS", Align::Right), ("WHO", Align::Left), ("KEY", Align::Left)], rows };
        assert_eq!(
            columns.draw(Palette::default()),
            "     KEYS  WHO   KEY\n1,002,003  世界  a\n        7  b     long\n"
        );
    }
}
