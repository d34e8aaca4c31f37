//! The settings from the command line.

use std::{path::PathBuf, rc::Rc, time::Duration};

use client::Config;
use session::Shell;

use super::{board::Board, store::Store};

pub struct Settings {
    /// Names the cluster and the user. It is escaped for a terminal.
    pub label: String,
    /// The findings that are intended.
    pub accepted: Vec<String>,
    pub config: Config,
    /// The time limit of each call.
    pub timeout: Duration,
    pub may_write: bool,
    pub shell: Shell,
    pub work_dir: PathBuf,
    pub store: Option<Store>,
    /// Only `quorate demo` has one.
    pub board: Option<Rc<Board>>,
}
