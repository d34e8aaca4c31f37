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
pub use settings::KEY_FILE_VARIABLES;

/// All methods block.
pub trait Store: Send + Sync {
    /// Stores the object whole and durably, or not at all. After an error it may be either.
    fn put(&self, folder: &str, name: &str, content: Bytes) -> Result<(), Error>;

    fn get(&self, folder: &str, name: &str) -> Result<Bytes, Error>;

    /// The folders come in any order. Some stores keep listing a folder after its last object is deleted.
    fn folders(&self) -> Result<Vec<String>, Error>;

    /// Returns the names in `folder` that sort after `after`, in any order, each with its size in bytes.
    ///
    /// With `before`, the listing may end at the first name that does not sort before it. That saves requests, but in a
    /// store that lists in no order, it proves only the presence of a name.
    fn list(&self, folder: &str, after: &str, before: Option<&str>) -> Result<Vec<(String, u64)>, Error>;

    /// A missing object is no error.
    fn delete(&self, folder: &str, names: &[String]) -> Result<(), Error>;
}
