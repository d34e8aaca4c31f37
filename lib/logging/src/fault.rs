//! Ends the process after a failed write or a damaged file, because the state on disk is then unknown.

use std::{fmt::Display, path::Path, sync::OnceLock};

/// The data directory, which [`die`] logs because an error about damaged content does not name its file.
static DATA_DIR: OnceLock<String> = OnceLock::new();

pub fn set_data_dir(path: &Path) {
    DATA_DIR.get_or_init(|| path.display().to_string());
}

/// Logs the fault and ends the process. No data is flushed: what was acknowledged is durable already.
pub fn die(error: &dyn Display) -> ! {
    let data_dir = DATA_DIR.get().map_or("", String::as_str);
    crate::fatal!(
        error:% = error, "data-dir" = data_dir,
        action = "remove the cause in `error`, such as a full or failing disk, and start the member";
        "stopped after a fault"
    );
    crate::flush();
    std::process::exit(i32::from(crate::EXIT_FAILURE))
}
