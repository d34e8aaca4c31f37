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
    os::unix::fs::MetadataExt,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

/// The variables that tell the next run of this process which file was lost: by itself, or because the whole data directory was moved.
const LOST: &str = "QUORATE_LOST_FILE";
const MOVED: &str = "QUORATE_MOVED_FILE";

/// The time in which a deletion of all files ends, and the pause between two looks at the directory.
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

    // Files that are left, or have come back, need no wait, since a start judges them.
    let exit_if_files = || {
        if dir.has_log().unwrap_or(false) || dir.has_snapshot_files().unwrap_or(false) {
            exit_if_safe();
        }
    };
    thread::sleep(SETTLE);
    exit_if_files();

    log::error!(
        error = lost, see = "docs/errors.md#a-members-files-were-deleted-or-moved",
        action = "put the data back or restore a backup, and then restart the member. Without data, a restart may bootstrap a \
                  new, empty cluster";
        "{REASON}"
    );
    Init::from_environment().status(REASON);

    // A container's mount may lead to a deleted directory. Only a new container can see data at that path again.
    let is_dead_mount = dir.layout.data_dir().metadata().is_ok_and(|it| it.nlink() == 0);
    let mut pages = if is_dead_mount { None } else { WaitingPages::after_loss(config) };

    // `kubeadm reset` may take longer than a minute, but it has stopped the kubelet and its probes before. Its API server goes on dialling.
    let mut is_watched = pages.is_none() || config.listen.metrics_urls.is_empty();
    while !is_watched || began.elapsed() < STOP_WITHIN {
        match pages.as_mut().map(|pages| pages.serve(SETTLE, None, REASON)) {
            Some(Ok(was_probed)) => is_watched |= was_probed,
            Some(Err(_)) | None => thread::sleep(SETTLE),
        }
        exit_if_files();
    }

    exit_if_safe();
    // Liveness probes now fail, so that the wait has an end.
    drop(pages);
    loop {
        thread::park();
    }
}
