//! The end of a member's wait until it is safe to stop.

use serde::{Deserialize, Serialize};

/// `POST` returns [`Released`].
pub const PATH: &str = "/quorate/release";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Released {
    /// The member that now stops.
    pub name: String,
}
