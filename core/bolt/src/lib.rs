//! The B+tree file that etcd keeps as `member/snap/db`, in bbolt's format. Start at [`Store`].
//!
//! Pages are read with positional reads through a bounded cache instead of mmap, so a bad page is an `Err` and not a
//! signal. As in etcd, the freelist is not written. There is one writer and any number of readers; each reader sees the
//! last commit before it began. Positional reads also work on simulated disks, which mmap would not.
//!
//! Invariants: a page that an open [`ReadTx`] can reach is never overwritten; the meta page is written only after every
//! other dirty page is durable; a page is verified whenever it is read from the file (`page/checksum.rs`), and so is a
//! value that is read without its page (`places.rs`).

mod cache;
mod check;
mod commit;
mod edit;
mod file;
mod flaw;
mod freelist;
mod image;
pub mod loose;
mod meta;
mod page;
mod page_set;
mod placement;
mod places;
mod read;
mod read_ahead;
mod runs;
mod scan;
mod store;
mod stretch;

pub use check::PROBLEMS_MAX;
pub use flaw::Flaw;
pub use image::Image;
pub use page::KEY_MAX;
pub use places::{Listed, Place};
pub use read::{Cursor, ReadTx, list::ListReader, scrub::Slice};
pub use store::{
    Store,
    defragment::{Copied, Defragmentation, Progress, ReplacedFile, STEP_CHUNKS_MAX},
    verified::Verified,
    write::{Phase, WriteTx},
};

/// Why a store could not be opened or used. All but `NotReplaced` are fatal: the process must stop writing.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Io(#[from] std::io::Error),
    /// Another process has locked the file at this path.
    #[error(
        "{0} is flocked by another process: an etcd is running on this data directory; stop it, or correct --data-dir"
    )]
    Locked(String),
    /// The file system has refused to rename a defragmented copy over the database file. An SMB share does so while the
    /// database file is open.
    #[error("{0}")]
    NotReplaced(std::io::Error),
    #[error("invalid database: {0}")]
    Invalid(String),
    #[error("page {page}: {reason}")]
    Corrupt { page: u64, reason: Flaw },
    #[error("bucket not found: {0}")]
    NoBucket(String),
}

pub type Result<T> = std::result::Result<T, Error>;

/// Settings for [`Store::open`].
#[derive(Clone, Debug)]
pub struct Options {
    /// Bytes of pages kept in memory (clean pages; shared by all readers).
    pub cache_bytes: usize,
    /// Bytes of memory for the table that remembers where values lie in the file. The table lets a range request read a
    /// value without its whole leaf page.
    pub places_bytes: usize,
    /// The bucket whose values enter that table when the file is scanned, and when they are written. With `None`, values
    /// enter it only when a list reads them.
    pub listed: Option<Listed>,
    /// Page size of a file that is created; an existing file keeps its own.
    pub page_size: usize,
    /// Skips both fdatasyncs of a commit, for a scratch file.
    pub no_sync: bool,
    /// Approximate bytes copied per defragmentation step. Commits wait while a step runs.
    pub defragment_chunk_bytes: usize,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            cache_bytes: 32 << 20,
            places_bytes: 32 << 20,
            listed: None,
            page_size: 4096,
            no_sync: false,
            defragment_chunk_bytes: 512 << 10,
        }
    }
}
