//! The proxy subcommands of `etcd`: the TCP proxy `etcd gateway` ([`l4`]) and the API proxy `etcd grpc-proxy` ([`l7`]).
//!
//! Unlike a member, they run on tokio. Their messages, exit codes and log lines match etcd's proxies. Start at [`run`].

mod discovery;
mod failure;
mod flags;
mod l4;
mod l7;
mod metrics;
mod serve;
mod task;

pub use flags::PROGRAM;
pub use metrics::include_metrics;

use failure::Failure;
use flags::Parsed;
use std::{
    io::{self, Write},
    process::ExitCode,
};

/// Callbacks that the enclosing program provides.
#[derive(Clone, Copy, Debug)]
pub struct Process {
    /// Notifies the init system that the proxy is ready.
    pub ready: fn(),
    /// Enables debug logging.
    pub debug: fn(),
}

/// The subcommands that [`run`] handles.
pub const COMMANDS: [&str; 2] = ["gateway", "grpc-proxy"];

/// Runs a proxy until the process ends, or prints why it cannot start. `arguments` start with the program's name.
pub fn run(arguments: &[String], process: Process) -> ExitCode {
    let outcome = match flags::read(arguments) {
        Ok(Parsed::Text(text)) => {
            print(&mut io::stdout(), &text);
            return ExitCode::SUCCESS;
        }
        Ok(Parsed::Gateway(settings)) => {
            log::info!(args:serde = arguments; "Running: ");
            start(l4::run(settings, process.ready))
        }
        Ok(Parsed::GrpcProxy { settings, debug }) => {
            if debug {
                (process.debug)();
            }
            start(l7::run(*settings, process.ready))
        }
        Err(failure) => Err(failure),
    };

    match outcome {
        Ok(()) => return ExitCode::SUCCESS,
        Err(Failure::Out(text)) => print(&mut io::stdout(), &text),
        Err(Failure::Err(text)) => print(&mut io::stderr(), &format!("{text}\n")),
        Err(Failure::Usage(text)) => print(&mut io::stderr(), &text),
        Err(Failure::Logged) => {}
    }
    ExitCode::FAILURE
}

fn start(proxy: impl Future<Output = Result<(), Failure>> + Send + 'static) -> Result<(), Failure> {
    // A call passes through several tasks, and each may wake an idle thread. Those wake-ups cost as much as the call.
    let threads = std::thread::available_parallelism().map_or(1, |cores| cores.get().div_ceil(2));
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads)
        .enable_all()
        .thread_stack_size(proto::txn::STACK_BYTES)
        .build()
        .map_err(notation::os_context("start the event loop"))
        .map_err(Failure::error)?;
    // As a task, the loop that accepts connections needs no thread of its own.
    runtime.block_on(runtime.spawn(proxy)).map_err(Failure::error)?
}

/// Writes `text`, ignoring errors such as a closed pipe.
fn print(stream: &mut impl Write, text: &str) {
    log::logger().flush();
    let _gone = stream.write_all(text.as_bytes()).and_then(|()| stream.flush());
}
