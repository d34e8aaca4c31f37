//! Version 1 of the stored format. Every later build must read it: `golden/` has a backup that the tests restore.

pub mod keys;
pub mod name;
pub mod payload;
