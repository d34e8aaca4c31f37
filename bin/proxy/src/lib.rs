//! The proxies that `etcd` can be instead of a member: `etcd gateway` passes TCP connections on ([`l4`]), `etcd grpc-proxy`
//! speaks etcd's API and answers some of it itself ([`l7`]).
//!
//! They never hold data of their own. They run on tokio, which the member does without: its runtime is started here and nowhere
//! else. Texts, exit codes and log lines are those of etcd's proxies. Start at [`run`].

mod discovery;
mod failure;
mod flags;
mod l4;
mod l7;
mod lot;
mod metrics;
mod serve;

pub use metrics::include_metrics;

use failure::Failure;
use flags::Chosen;
use std::{
    io::{self, Write},
    process::ExitCode,
};

/// What the program around it does for a proxy.
#[derive(Clone, Copy, Debug)]
pub struct Process {
    /// Tells the init system that clients are served.
    pub ready: fn(),
    /// Makes the log tell details.
    pub debug: fn(),
}

/// First arguments for which [`run`] is there.
pub const COMMANDS: [&str; 2] = ["gateway", "grpc-proxy"];

/// Runs a proxy until the process ends, or says why not. `arguments` begin with the program's name.
pub fn run(arguments: &[String], process: Process) -> ExitCode {
    let outcome = match flags::read(arguments) {
        Ok(Chosen::Text(text)) => {
            say(&mut io::stdout(), &text);
            return ExitCode::SUCCESS;
        }
        Ok(Chosen::Gateway(settings)) => {
            log::info!(args:serde = arguments; "Running: ");
            start(l4::run(settings, process.ready))
        }
        Ok(Chosen::GrpcProxy { settings, debug }) => {
            if debug {
                (process.debug)();
            }
            start(l7::run(*settings, process.ready))
        }
        Err(failure) => Err(failure),
    };
    match outcome {
        Ok(()) => return ExitCode::SUCCESS,
        Err(Failure::Out(text)) => say(&mut io::stdout(), &text),
        Err(Failure::Err(text)) => say(&mut io::stderr(), &format!("{text}\n")),
        Err(Failure::Usage(text)) => say(&mut io::stderr(), &text),
        Err(Failure::Logged) => {}
    }
    ExitCode::FAILURE
}

fn start(proxy: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().map_err(Failure::error)?;
    runtime.block_on(proxy)
}

/// Whoever should read it may be gone.
fn say(stream: &mut impl Write, text: &str) {
    let _gone = stream.write_all(text.as_bytes()).and_then(|()| stream.flush());
}
