//! A place for objects: folders of named byte strings. Stores differ in their conditional puts and in checking a body's
//! hash, so the backup relies on neither.

mod cloud;
mod directory;
mod listing;
mod profile;
mod refusal;
mod settings;
#[cfg(test)]
mod tests;
mod transport;

use bytes::Bytes;

pub use cloud::Cloud;
pub use directory::Directory;
pub use refusal::{Cause, Error};

/// All methods block.
pub trait Store: Send + Sync {
    /// Stores the object whole and durably, or not at all. After an error it may be either.
    fn put(&self, folder: &str, name: &str, content: Bytes) -> Result<(), Error>;

    fn get(&self, folder: &str, name: &str) -> Result<Bytes, Error>;

    fn folders(&self) -> Result<Vec<String>, Error>;

    /// Returns the names in `folder` that sort after `after` and before `before`, each with its size in bytes.
    fn list(&self, folder: &str, after: &str, before: Option<&str>) -> Result<Vec<(String, u64)>, Error>;

    /// A missing object is no error.
    fn delete(&self, folder: &str, names: &[String]) -> Result<(), Error>;
}
