//! Tests that valid histories pass every checker, and that injected violations are found and reported concisely.

mod operations;
mod reference;
mod sources;
