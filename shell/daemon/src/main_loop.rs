//! The main loop of a member: waits for input, gives the [`Server`] a turn, and repeats until the server exits.
//!
//! `core/server` makes every decision. [`Shell`] carries them out with threads, sockets and files.
//!
//! The loop's profile is flat (`bench/README.md`, "What limits these figures"). Huge pages, larger turns and prefetching
//! batches of index nodes gain nothing, so it uses none of them.

mod defragment;
mod shell;
mod start;

use self::shell::Shell;
use crate::{damage, start_error::StartError};
use config::Config;
use logging::fault;
use server::Server;
use std::process::ExitCode;

/// Starts the member, serves until it stops, and returns the exit code.
pub fn run(config: Config, connections_max: usize) -> ExitCode {
    match start_and_serve(config, connections_max) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // Go etcd calls every failed start "discovery failed", and scripts search the log for that.
            logging::fatal!(error:% = error, "etcd-message" = "discovery failed"; "cannot start: {error}");
            ExitCode::from(logging::EXIT_FAILURE)
        }
    }
}

fn start_and_serve(config: Config, connections_max: usize) -> Result<(), StartError> {
    fault::set_data_dir(&config.member.data_dir);
    let (mut server, mut shell): (Server, Shell) = start::start(config, connections_max)?;

    loop {
        let waited =
            shell.wait_until(server.wake_at()).map_err(notation::os_context("wait for network events"));
        waited.unwrap_or_else(|error| fault::die(&error));
        if !server.is_shutting_down() && shell.announce_stop_signal(&mut server) {
            server.shut_down();
        }

        let exit = server.turn(&mut shell).unwrap_or_else(|error| damage::stop(error));
        shell.follow_authentication(&server);
        shell.timer.round();

        if let Some(exit) = exit {
            shell.close(exit, &mut server);
            return Ok(());
        }
    }
}
