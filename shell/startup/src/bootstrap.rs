//! Bootstraps a member that has no WAL, in a new or an existing cluster. Blocks on requests to the other members.

use super::{
    joining::{self, Remote},
    new_cluster,
    refusal::Refusal,
};
use config::{ClusterState, Config};
use member::restart;
use peer::Dialer;

/// Says whether the member starts a new cluster or joins one, and which peers to contact first.
#[derive(Debug)]
pub struct Start {
    pub beginning: restart::Bootstrap,
    /// The other members of the running cluster that this member joins. Empty for a new cluster.
    pub remotes: Vec<Remote>,
}

/// Checks the flags against each other and against the running members. Error texts match etcd's.
pub(super) fn begin(config: &Config, dialer: &Dialer) -> Result<Start, Refusal> {
    let members = config.cluster.initial_members()?;
    if config.cluster.learners_max < 0 {
        return Err(restart::Error::TooManyLearners.into());
    }

    match config.cluster.state {
        ClusterState::New => {
            let beginning = restart::Bootstrap::NewCluster(new_cluster::bootstrap(config, dialer, &members)?);
            Ok(Start { beginning, remotes: Vec::new() })
        }
        // Under `auto`, a host without data gets its `Start` before this step. So this host had a WAL a moment ago.
        ClusterState::Auto(_) => Err(Refusal::WalGone),
        ClusterState::Existing => {
            let (beginning, remotes) = joining::join(config, dialer, &members)?;
            Ok(Start { beginning, remotes })
        }
    }
}
