//! Drives the crate `start`: gives it the flags, answers its questions, and opens the data when it says so.

use crate::{Error, answer, directories, settings, wait_for_database};
use config::{ClusterState, Config};
use data_dir::DataDir;
use peer::Dialer;
use start::{Flags, InitialState, Next, Options, Start, Started};

/// Prepares a start. It touches no file.
pub fn begin(config: &Config, dir: DataDir, unix_ms: u64) -> Start {
    // A member with data ignores an invalid list. Without data, the question that needs the list reports it.
    let members = config.cluster.initial_members().map(|members| members.to_vec()).unwrap_or_default();
    let others = members.into_iter().filter(|other| other.name != config.member.name);

    let flags = Flags {
        layout: dir.layout.clone(),
        state: match config.cluster.state {
            ClusterState::New => InitialState::New,
            ClusterState::Existing => InitialState::Existing,
            ClusterState::Auto(_) => InitialState::Auto,
        },
        forces_new_cluster: config.cluster.force_new,
        repairs_max: config.cluster.repairs_max.try_into().unwrap_or(usize::MAX),
        learners_max: config.cluster.learners_max,
        peer_urls: config.advertise.peer_urls.iter().map(ToString::to_string).collect(),
        seeds: others.map(|other| other.peer_urls).collect(),
    };
    let options =
        Options { bolt: settings::bolt_options(config), state: settings::state_options(config), unix_ms };
    Start::new(dir, flags, options)
}

/// Runs the start to its end.
pub fn open(mut start: Start, config: &Config, dialer: &Dialer) -> Result<Started, Error> {
    let layout = config.member.layout();
    directories::check(&layout)?;
    wait_for_database(&layout.backend());

    let mut run = || loop {
        match start.advance()? {
            Next::Ask(question) => answer(question, start.answers(), config, dialer)?,
            Next::Open(opening) => {
                directories::create(&layout)?;
                if let Some(started) = start.open(&opening)? {
                    return Ok(started);
                }
            }
        }
    };
    run().inspect_err(|error: &Error| log::error!(error:err = *error; "bootstrap failed"))
}
