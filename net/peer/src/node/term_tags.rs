//! Keeps a proposal with a term tag away from every process that would ignore the tag.
//!
//! The sender of such a proposal may propose its entries again, so a receiver that ignored the tag could make a write
//! happen twice. A member can restart as Go etcd while a message to it is queued.
//! [`crate::Event::TermTags`] is therefore only a hint, and each route has its own guarantee:
//!
//! - A stream carries tagged proposals only if its request had [`HEADER`]. Its queue ends with its connection.
//! - The pipeline posts them to [`PATH`], which a process that ignores tags does not serve.

/// The header of a stream request with which the reader promises to honor term tags.
pub(super) const HEADER: &str = "X-Quorate-Term-Tags";

/// The path that takes a posted message like `/raft`, on a member that honors term tags.
pub(super) const PATH: &str = "/raft/tagged";
