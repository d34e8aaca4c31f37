//! Output for people and scripts: text that cannot steer a terminal, colours, columns and progress.
//!
//! Keys, values, names and a server's messages come from other people. Each must pass through [`name`], [`line()`],
//! [`argument`] or [`json()`] before it is printed.

mod colour;
mod columns;
mod escape;
mod json;
mod progress;
pub mod screen;

pub use colour::{Colour, Palette, is_capable};
pub use columns::{Align, Columns, counted, grouped, span};
pub use escape::{argument, line, name};
pub use json::{Raw, json};
pub use progress::Progress;
