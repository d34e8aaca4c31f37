//! Decides whether and how a member starts, and carries that out on its data directory.
//!
//! [`decide`] is a pure function of the [`Flags`], the inspection of the data directory, and what the start has [`Learned`] since
//! it began. `ARCHITECTURE.md` has its rows as a table. [`Start`] calls it again after each answer and each step, until it refuses
//! or names a way to open the data. The *driver*, the code that does the I/O, only answers its [`Question`]s.
//!
//! No file changes except through a [`Step`] or an [`Opening`] that the function has returned. A new reason not to start is a
//! row of that function, and belongs nowhere else.

#![deny(clippy::wildcard_enum_match_arm)]

mod decision;
mod facts;
mod opening;
mod refusal;
mod rows;
mod run;

pub use decision::{Decision, Opening, Question, Step};
pub use facts::{Answers, Fit, Flags, Identity, InitialState, Learned, Listing, OtherData, Peers};
pub use opening::{Options, Started};
pub use refusal::{Error, Obstacle, Refusal};
pub use rows::decide;
pub use run::{Next, Start};
