//! `kit up`: runs a command beside a new cluster.

use crate::{POLL_INTERVAL, Result, control};
use arguments::{Arguments, Syntax};
use kit::{Addresses, Cluster, Process, Setup, Signal, Timing};
use signal_hook::{consts, iterator::Signals};
use std::{
    env, path,
    process::{Command, ExitStatus},
    thread,
};

const SYNTAX: Syntax = Syntax {
    switches: &["tls"],
    options: &["members", "program", "port", "dir", "flag"],
    lists: &[],
    has_operands: true,
};

/// Returns the command's exit status. SIGTERM and SIGINT are passed on to the command, so that it can clean up.
pub fn run(words: &[String]) -> Result<ExitStatus> {
    let arguments = Arguments::parse(words.to_vec(), SYNTAX)?;
    let (name, rest) = arguments.operands().split_first().ok_or("up needs a command")?;
    let temporary = tempfile::tempdir()?;
    let setup = setup(&arguments, temporary.path())?;
    let mut cluster = Cluster::start(&setup)?;
    let listener = control::Listener::bind(temporary.path(), &cluster)?;
    let mut command = Command::new(name);
    command.args(rest).env(control::SOCKET_VARIABLE, &listener.path).env("KIT_DIR", &setup.directory);
    describe(&cluster, &mut command)?;

    let mut signals = Signals::new([consts::SIGTERM, consts::SIGINT])?;
    let mut process = Process::spawn(&mut command)?;
    loop {
        if let Some(status) = process.exited() {
            return Ok(status);
        }
        for signal in signals.pending() {
            process.signal(Signal::try_from(signal)?)?;
        }
        listener.serve_pending(&mut cluster);
        thread::sleep(POLL_INTERVAL);
    }
}

fn setup(arguments: &Arguments, temporary: &path::Path) -> Result<Setup> {
    let size = arguments.value_or("members", std::num::NonZeroUsize::MIN)?.get();
    let directory = path::absolute(arguments.value_or("dir", temporary.to_owned())?)?;
    Ok(Setup {
        addresses: arguments.value("port")?.map_or(Addresses::FreePorts, Addresses::Ports),
        has_client_tls: arguments.has("tls"),
        has_peer_tls: arguments.has("tls"),
        // Scripts compare with Go etcd, and stop members.
        timing: Timing::Etcd,
        flags: arguments.texts("flag").to_vec(),
        ..Setup::new(&crate::program(arguments)?, size, &directory)
    })
}

/// Sets the variables with which the command finds the programs and the members.
fn describe(cluster: &Cluster, command: &mut Command) -> Result<()> {
    let mut directories = vec![crate::own_directory()?];
    directories.extend(env::var_os("PATH").iter().flat_map(env::split_paths));
    command.env("PATH", env::join_paths(directories)?);
    // The caller's own settings, such as a user and a password, are meant for another cluster.
    for (name, _) in env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"ETCDCTL_")) {
        command.env_remove(name);
    }
    command.env("ETCDCTL_ENDPOINTS", cluster.client_urls().join(","));
    if let Some(files) = &cluster.certificates {
        command.env("ETCDCTL_CACERT", &files.authority);
        command.env("ETCDCTL_CERT", &files.certificate);
        command.env("ETCDCTL_KEY", &files.key);
    }
    Ok(())
}
