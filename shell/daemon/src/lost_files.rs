//! What a member without `auto` does after its files were deleted or moved while it ran.
//!
//! It cannot tell an accident from a teardown, such as `kubeadm reset`, which stops the member a moment later and needs the
//! directory to stay empty. It must not exit either, because a supervisor would start it without data. So it executes itself
//! again, serves nothing, and answers liveness probes. Only if no stop signal comes does it leave evidence of its cluster, and exit.

use crate::{
    os::{init::Init, restart},
    waiting_pages::WaitingPages,
};
use config::{ClusterState, Config};
use data_dir::DataDir;
use disk::{Lost, RealDisk};
use logging::fault;
use std::{
    env,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

/// The variables that tell the next run of this process which file was lost: by itself, or because the whole data directory was moved.
const LOST: &str = "QUORATE_LOST_FILE";
const MOVED: &str = "QUORATE_MOVED_FILE";

/// The time in which a deletion of all files ends. Files that are left by then need no wait, since a start judges them.
const SETTLE: Duration = Duration::from_secs(1);
/// The time in which a teardown stops the member.
const STOP_WITHIN: Duration = Duration::from_secs(60);

const REASON: &str = "this member has lost its data directory, and serves nothing until it is restarted";

/// Ends this run. The next one calls [`wait`].
pub fn begin_waiting(lost: &Lost, is_moved: bool) -> ! {
    restart::start_over_with(if is_moved { MOVED } else { LOST }, lost.to_string())
}

/// Returns false if the evidence cannot be stored.
pub fn leave_evidence(dir: &DataDir, lost: &str) -> bool {
    let stored = dir.remember_cluster(lost);
    stored.inspect_err(|error| log::warn!(error:%; "failed to record that this member has had data")).is_ok()
}

/// Returns at once, unless the last run of this process has lost its files. It then never returns.
pub fn wait(config: &Config) {
    let Ok(lost) = env::var(LOST).or_else(|_| env::var(MOVED)) else { return };
    let began = Instant::now();
    let dir = DataDir { disk: Arc::new(RealDisk), layout: config.member.layout() };
    let bootstraps = matches!(config.cluster.state, ClusterState::New);
    // A data directory that the operator has moved away must stay free for a restore.
    let exit_if_safe = || {
        if !bootstraps || env::var_os(MOVED).is_none() && leave_evidence(&dir, &lost) {
            fault::die(&lost);
        }
    };

    thread::sleep(SETTLE);
    if dir.has_log().unwrap_or(false) || dir.has_snapshot_files().unwrap_or(false) {
        exit_if_safe();
    }

    log::error!(
        error = lost, see = "docs/errors.md",
        action = "put the data back or restore a backup, and then restart the member. Without data, a restart may bootstrap a \
                  new, empty cluster";
        "{REASON}"
    );
    Init::from_environment().status(REASON);

    let mut pages = WaitingPages::after_loss(config);
    let mut serve = |timeout| match &mut pages {
        Some(pages) => pages.serve(timeout, None, REASON).unwrap_or_else(|_| thread::sleep(timeout)),
        None => thread::sleep(timeout),
    };
    while let Some(left) = STOP_WITHIN.checked_sub(began.elapsed()) {
        serve(left);
    }

    exit_if_safe();
    loop {
        serve(STOP_WITHIN);
    }
}
