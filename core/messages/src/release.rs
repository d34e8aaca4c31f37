//! The HTTP route that lets a member stop at once, if it has been told to shut down and is still waiting until that is
//! safe for the cluster (`--quorate-stop-wait`).

use serde::{Deserialize, Serialize};

/// `POST` returns [`Released`].
pub const PATH: &str = "/quorate/release";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Released {
    /// The name of the member that stops.
    pub name: String,
}
