//! The HTTP route that resolves a split brain. When several clusters descend from the same data, the operator chooses one
//! to keep.

use serde::{Deserialize, Serialize};

/// `POST` with the query `cluster=ID` keeps the cluster with that hexadecimal ID, and returns [`Kept`].
pub const PATH: &str = "/quorate/keep";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// The IDs of the other clusters of the split brain, which discard their data.
    pub defeated: Vec<u64>,
}
