//! The ways in which a stored page can be invalid. Each of them means that the file is corrupt.

/// The check that a page, or the tree at that page, has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Flaw {
    #[error("too short for a meta page")]
    ShortMeta,
    #[error("not a bolt file")]
    Magic,
    #[error("version {found} is not {expected}")]
    Version { found: u32, expected: u32 },
    #[error("page size {0}")]
    PageSize(usize),
    #[error("checksum mismatch")]
    Checksum,
    #[error("its layout is corrupted")]
    Layout,
    #[error("transaction {written} has overwritten this page of transaction {txid}")]
    Overwritten { written: u64, txid: u64 },
    #[error("shorter than a page header")]
    ShortPage,
    #[error("the page calls itself {0}")]
    OtherId(u64),
    #[error("neither branch nor leaf: flags {0:#x}")]
    Flags(u16),
    #[error("{0} elements do not fit")]
    Count(usize),
    #[error("a branch without children")]
    EmptyBranch,
    #[error("element {index} ends at {end}, beyond the page")]
    ElementEnd { index: usize, end: u64 },
    #[error("element {index} has a key of {key_len} bytes")]
    KeyLength { index: usize, key_len: u32 },
    #[error("key {0} is not above the one before")]
    KeyOrder(usize),
    #[error("a bucket value of {0} bytes")]
    ShortBucket(usize),
    #[error("an inline bucket's page is not a leaf")]
    InlineBranch,
    #[error("a bucket within an inline bucket")]
    BucketInInline,
    #[error("overflow {0} reaches beyond the file")]
    OverflowBeyondFile(u32),
    #[error("overflow {0} is too large")]
    OverflowTooLarge(u32),
    #[error("its overflow covers another page")]
    Overlap,
    #[error("the file ends within it")]
    Truncated,
    #[error("a reference outside of 2..{high_water}")]
    OutOfRange { high_water: u64 },
    #[error("referenced twice")]
    ReferencedTwice,
    #[error("not a freelist")]
    NotFreelist,
    #[error("the tree is too deep")]
    TooDeep,
    #[error("a leaf and a branch at the same depth")]
    UnevenDepth,
    #[error("a key is found or not, depending on the way")]
    AmbiguousKey,
}
