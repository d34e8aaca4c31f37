//! Draws tables with box-drawing characters, centred headings and right-aligned cells.

use unicode_width::UnicodeWidthStr as _;

/// A table of text. Every row must have one cell per heading.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Table {
    pub headings: Vec<&'static str>,
    pub rows: Vec<Vec<String>>,
}

impl Table {
    #[must_use]
    pub fn draw(&self) -> String {
        let headings: Vec<String> =
            self.headings.iter().map(|text| text.to_uppercase().replace('_', " ")).collect();
        let widths: Vec<usize> = (0..headings.len())
            .map(|column| {
                let cells = self.rows.iter().map(|row| row[column].width());
                cells.chain([headings[column].width()]).max().unwrap_or(0)
            })
            .collect();

        let rule = |left: char, middle: &str, right: char| {
            // A cell has a space on each side.
            let parts: Vec<String> = widths.iter().map(|width| "─".repeat(width + 2)).collect();
            format!("{left}{}{right}\n", parts.join(middle))
        };

        let mut out = rule('┌', "┬", '┐');
        out.push_str(&line(&headings, &widths, |pad| pad / 2));
        if !self.rows.is_empty() {
            out.push_str(&rule('├', "┼", '┤'));
            for row in &self.rows {
                out.push_str(&line(row, &widths, |pad| pad));
            }
        }
        out.push_str(&rule('└', "┴", '┘'));
        out
    }

    /// Formats the rows for `--write-out=simple`: one line per row, with commas between the cells.
    #[must_use]
    pub fn lines(&self) -> String {
        self.rows.iter().map(|row| row.join(", ") + "\n").collect()
    }
}

/// Draws one row. `left` takes a cell's total padding and returns how many of those spaces go before the text.
fn line(cells: &[String], widths: &[usize], left: impl Fn(usize) -> usize) -> String {
    let cells: Vec<String> = cells
        .iter()
        .zip(widths)
        .map(|(cell, width)| {
            let pad = width - cell.width();
            let before = left(pad);
            format!(" {}{cell}{} ", " ".repeat(before), " ".repeat(pad - before))
        })
        .collect();
    format!("│{}│\n", cells.join("│"))
}

#[cfg(test)]
mod tests {
    use super::Table;

    #[test]
    fn drawn() {
        let rows = vec![vec!["127.0.0.1:23790".into(), "true".into(), "1.095913ms".into(), String::new()]];
        let table = Table { headings: vec!["endpoint", "health", "took", "error"], rows };
        let expected = "\
┌─────────────────┬────────┬────────────┬───────┐
│    ENDPOINT     │ HEALTH │    TOOK    │ ERROR │
├─────────────────┼────────┼────────────┼───────┤
│ 127.0.0.1:23790 │   true │ 1.095913ms │       │
└─────────────────┴────────┴────────────┴───────┘
";
        assert_eq!(table.draw(), expected);
    }

    #[test]
    fn without_rows_only_the_headings() {
        let table = Table { headings: vec!["hash_revision"], rows: vec![] };
        assert_eq!(table.draw(), "┌───────────────┐\n│ HASH REVISION │\n└───────────────┘\n");
    }
}
