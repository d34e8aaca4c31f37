//! The choice of the cluster that stays, among those that continue the same data.

use serde::{Deserialize, Serialize};

/// `POST` with the query `cluster=ID` returns [`Kept`]. The ID is hexadecimal.
pub const PATH: &str = "/quorate/keep";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// The IDs of the clusters that give up their data.
    pub defeated: Vec<u64>,
}
