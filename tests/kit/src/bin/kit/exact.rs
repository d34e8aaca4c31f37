//! `kit exact`: runs a member with an exact command line and environment, and tells when it serves.
//!
//! The kit cannot know the addresses of such a member, so it listens for the notification that systemd would get.

use crate::{POLL_INTERVAL, Result};
use arguments::{Arguments, Syntax};
use kit::{Invocation, Signal};
use signal_hook::{consts, iterator::Signals};
use std::{
    io::{self, Write},
    os::{
        linux::net::SocketAddrExt,
        unix::{
            net::{SocketAddr, UnixDatagram},
            process::parent_id,
        },
    },
    path::Path,
    process::{self, ExitStatus},
};

const SYNTAX: Syntax = Syntax { switches: &[], options: &["program", "env"], lists: &[], has_operands: true };

/// Returns the program's exit status. The program is killed if the caller of the kit dies.
pub fn run(words: &[String]) -> Result<ExitStatus> {
    let caller = parent_id();
    let arguments = Arguments::parse(words.to_vec(), SYNTAX)?;
    let name = format!("quorate-kit-ready-{}", process::id());
    let notifications = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name)?)?;
    notifications.set_read_timeout(Some(POLL_INTERVAL))?;
    let mut invocation = Invocation::in_directory(crate::program(&arguments)?, Path::new("."), "");
    invocation.command.args(arguments.operands()).env("NOTIFY_SOCKET", format!("@{name}"));
    for variable in arguments.texts("env") {
        let (name, value) = variable.split_once('=').ok_or("--env takes NAME=VALUE")?;
        invocation.command.env(name, value);
    }

    let mut signals = Signals::new([consts::SIGTERM, consts::SIGINT])?;
    let mut member = invocation.spawn(io::stderr(), io::stderr())?;
    let mut datagram = [0; 64];
    loop {
        // The socket is read after this check, so that a notification just before the exit is not lost.
        let exited = member.exited();
        if notifications.recv(&mut datagram).is_ok_and(|len| datagram[..len].starts_with(b"READY=1")) {
            writeln!(io::stdout(), "ready")?;
        }
        if let Some(status) = exited {
            return Ok(status);
        }
        if parent_id() != caller {
            return Ok(member.kill());
        }
        for signal in signals.pending() {
            member.signal(if signal == consts::SIGINT { Signal::SIGKILL } else { Signal::SIGTERM })?;
        }
    }
}
