//! Keeps tables of the manual equal to the code that they describe.
//!
//! A test builds the tables of a page, and calls [`check`]. With `QUORATE_REGENERATE=1`, that call writes them to the page.
//! The text around the tables is written by hand. Only one test may check each page, because tests run at the same time.

use std::{env, fs, ops::Range};

const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs");

/// The first table after a heading.
#[derive(Debug)]
pub struct Table {
    /// The whole line, such as `### Quorum`.
    heading: &'static str,
    text: String,
}

impl Table {
    #[must_use]
    pub fn new<const N: usize>(
        heading: &'static str,
        columns: [&str; N],
        rows: impl IntoIterator<Item = [String; N]>,
    ) -> Table {
        let mut text = format!("| {} |\n|{}\n", columns.join(" | "), "---|".repeat(N));
        text.extend(rows.into_iter().map(|cells| format!("| {} |\n", cells.join(" | "))));
        Table { heading, text }
    }

    /// Finds the present table in `page`. Returns `None` if the heading is missing, or its section has no table.
    fn place(&self, page: &str) -> Option<Range<usize>> {
        let section = page.find(&format!("\n{}\n", self.heading))? + self.heading.len() + 1;
        let start = section + page[section..].find("\n|")? + 1;
        if page[section..start].contains("\n##") {
            return None;
        }

        let rows = page[start..].split_inclusive('\n').take_while(|line| line.starts_with('|'));
        Some(start..start + rows.map(str::len).sum::<usize>())
    }
}

/// Compares the page `docs/NAME` with `tables`.
///
/// # Panics
/// The page lacks one of the tables, or has other rows in one.
pub fn check(name: &str, tables: &[Table]) {
    let path = format!("{DOCS}/{name}");
    let mut page = fs::read_to_string(&path).expect("the page exists");

    for table in tables {
        let heading = table.heading;
        let place =
            table.place(&page).unwrap_or_else(|| panic!("docs/{name} has no table under {heading:?}"));
        if page[place.clone()] != table.text {
            assert!(
                env::var_os("QUORATE_REGENERATE").is_some(),
                "docs/{name} is stale under {heading:?}: edit the code, and run this test with QUORATE_REGENERATE=1"
            );
            page.replace_range(place, &table.text);
            fs::write(&path, &page).expect("the page is writable");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_found_only_in_its_own_section() {
        let page = "# Page\n\n## Empty\n\nText.\n\n## Full\n\nText.\n\n| a |\n|---|\n| 1 |\n\n| b |\n";
        let table = |heading| Table::new(heading, ["a"], [["1".to_owned()]]);

        let full = table("## Full");
        assert_eq!(page[full.place(page).unwrap()], full.text);
        assert_eq!(table("## Empty").place(page), None);
        assert_eq!(table("## Missing").place(page), None);
    }
}
