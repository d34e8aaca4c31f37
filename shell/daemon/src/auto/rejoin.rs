//! Turns a member that has lost its place into a newcomer.

use auto::Rejoin;
use config::Config;
use logging::fault;

/// Moves the member's data aside. The threads that write it must have stopped.
pub fn set_aside(config: &Config, reason: Rejoin) {
    let path = auto::set_aside(&super::data_dir(config), reason).unwrap_or_else(|error| fault::die(&error));
    log::warn!(
        reason:%, path:% = path.display(),
        action = "delete that data when you no longer need it",
        see = "docs/data-directory.md#the-directory-aside";
        "set this member's data aside; starting over without data"
    );
}
