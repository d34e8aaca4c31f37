//! `pod end-founding`: records outside the volumes that the cluster has run. Repeating it does no harm.

use std::{thread, time::Duration};

use cobra::{
    complain,
    exit::{self, Outcome, write_line},
    flag::Flags,
};
use serde_json::json;

use crate::api::Api;

/// The pause between two requests. For this long after its first run, a cluster could be founded again.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const STILL_ALLOWED: &str = "A new bootstrap is still allowed";

pub struct Args<'a> {
    stateful_set: &'a str,
    config_map: &'a str,
    /// The number of ready pods that shows a running cluster.
    ready_min: u64,
    deployment: Option<&'a str>,
}

impl<'a> Args<'a> {
    pub fn parse(flags: &'a Flags) -> Args<'a> {
        Args {
            stateful_set: flags.string("stateful-set"),
            config_map: flags.string("config-map"),
            ready_min: flags.uint("ready"),
            deployment: Some(flags.string("deployment")).filter(|name| !name.is_empty()),
        }
    }
}

pub fn end(args: &Args<'_>) -> Outcome {
    let api = Api::of_pod().map_err(exit::with(exit::ERROR))?;
    retry(STILL_ALLOWED, || {
        let set = api.stateful_set(args.stateful_set)?;
        match set["status"]["readyReplicas"].as_u64().unwrap_or(0) {
            ready if ready >= args.ready_min => Ok(()),
            ready => Err(format!("{ready} pods are ready")),
        }
    });

    let patch = json!({ "data": { "ETCD_QUORATE_FOUNDING": "false" } });
    retry(STILL_ALLOWED, || api.patch_config_map(args.config_map, &patch));
    write_line("The cluster is running. Empty pods can no longer bootstrap a new one.")?;

    // This step comes last, because it deletes this pod, and tells a waiting Helm that the record exists.
    if let Some(deployment) = args.deployment {
        retry("The Deployment still runs", || api.scale_to_zero(deployment));
    }
    Ok(())
}

/// Repeats the step until it succeeds, and prints each new reason. Even a refusal may pass, since roles take effect late.
fn retry(consequence: &str, step: impl Fn() -> Result<(), String>) {
    let mut reported = String::new();
    while let Err(reason) = step() {
        if reason != reported {
            complain!("{consequence}: {}", terminal::line(&reason));
            reported = reason;
        }
        thread::sleep(RETRY_INTERVAL);
    }
}
