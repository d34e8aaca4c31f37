//! Prints results in the format that `--write-out` selects.

use cobra::exit::{Outcome, write_line, write_out};
use cobra::format::Format;
use cobra::table::Table;

use std::fmt::{self, Display};

/// One value of a result, with its label in each format.
pub struct Item {
    /// The column heading in the table format.
    pub heading: &'static str,
    /// The label in the fields format.
    pub field: &'static str,
    /// The key in the JSON format.
    pub json: &'static str,
    /// The value in the table and simple formats.
    pub cell: String,
    /// The value in the fields and JSON formats.
    pub value: Value,
}

pub enum Value {
    Number(i64),
    /// Printed without JSON escaping.
    Text(String),
}

impl Item {
    /// Creates an item that is printed as a decimal number in every format.
    pub fn number(heading: &'static str, field: &'static str, json: &'static str, number: i64) -> Item {
        Item { heading, field, json, cell: number.to_string(), value: Value::Number(number) }
    }
}

impl Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Number(number) => write!(f, "{number}"),
            Value::Text(text) => f.write_str(text),
        }
    }
}

/// # Errors
/// The format is unsupported, or standard output cannot be written.
pub fn show(format: Format, items: &[Item]) -> Outcome {
    let row = || items.iter().map(|item| item.cell.clone()).collect();
    let table = || Table { headings: items.iter().map(|item| item.heading).collect(), rows: vec![row()] };
    match format {
        Format::Simple => write_out(table().lines().as_bytes()),
        Format::Table => write_out(table().draw().as_bytes()),
        Format::Fields => {
            let lines = items.iter().map(|item| format!("\"{}\" : {}\n", item.field, item.value));
            write_out(lines.collect::<String>().as_bytes())
        }
        Format::Json => {
            let members = items.iter().map(|item| match &item.value {
                Value::Number(number) => format!("\"{}\":{number}", item.json),
                Value::Text(text) => format!("\"{}\":\"{text}\"", item.json),
            });
            write_line(&format!("{{{}}}", members.collect::<Vec<_>>().join(",")))
        }
        Format::Protobuf => Err(format.unsupported()),
    }
}
