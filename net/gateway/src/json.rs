//! Translates between encoded protobuf and JSON, matching Go's `protojson` with the field names of the `.proto` files.
//! No message is built in memory, so a translation needs space only for its input and output. A library's tree of values
//! would take a gigabyte for 40 MB of keys.
//!
//! Maps and floating-point fields are unsupported; a test checks that the schema has none. Error messages match Go's.

mod parse;
mod print;
mod scalar;
mod value;
mod wire;

pub(crate) use notation::json::{Escape, put_text};
pub(crate) use parse::parse;
pub(crate) use print::{Printer, print};
pub(crate) use value::Scanner;

#[cfg(test)]
mod tests;
