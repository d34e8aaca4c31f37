//! The command line of `quorate console`.

use std::{net::SocketAddr, rc::Rc};

use backup::{Source, flags::INSTANCE};
use client::{Config, Login};
use cobra::{
    complain,
    exit::{self, Failure, Outcome, bad_args, write_line},
    flag::{Flag, Flags},
    parse::Arg,
    resolve::Invocation,
    spec::{Command, Positional},
};
use doctor::ACCEPT;
use follow::flags::{WORK_DIR, work_dir};
use notation::os_error;
use session::{Session, Shell};
use terminal::{line, name};
use tokio::{
    net::TcpListener,
    task::{LocalSet, spawn_local},
};

use crate::{
    state::{Console, Settings, Store, board::Board},
    web::{self, Guard},
};

pub const LISTEN: Flag =
    Flag::string("listen", "127.0.0.1:0", "the loopback address to listen on; the port 0 selects a free one");
pub const BEYOND: Flag = Flag::bool(
    "listen-beyond-loopback",
    "allow any address in --listen, for a container whose port is forwarded",
);
const LABEL: Flag =
    Flag::string("label", "", "the cluster's name on every page; by default, its first endpoint");
const WRITE: Flag = Flag::bool("write", "allow editing, creating and deleting keys, and undo");
const BACKUP: Flag =
    Flag::string("backup", "", "also show this backup location: a directory, or s3://BUCKET/PREFIX");

pub static COMMAND: Command<()> = Command {
    usage: "console [options]",
    short: "Shows the cluster in a browser",
    long: "Prints a URL, at which a browser on this machine sees the cluster's health, keys, usage and backups. The URL\n\
           holds a secret, and anyone who has it can do what your credentials allow. Without --write, nothing can be changed.\n",
    example: "  quorate console\n  quorate console --endpoints https://10.0.0.1:2379 --cacert ca.pem --user root --write",
    flags: &[LISTEN, BEYOND, LABEL, WRITE, ACCEPT, BACKUP, INSTANCE, WORK_DIR],
    action: Some(()),
    positional: Positional::Exactly(0),
    ..Command::NONE
};

/// Serves until the process is ended.
///
/// # Errors
/// The command line is wrong, or the address is taken.
pub fn run(mut run: Invocation<()>, _argv: &[Arg]) -> Outcome {
    session::block_on(LocalSet::new().run_until(async {
        doctor::use_host_settings(&mut run.flags);
        let session = Session::open(&mut run)?;
        let settings = settings(session.config, &run.flags)?;
        let Port { listener, guard } = Port::open(&run.flags).await?;

        let ability = if settings.may_write { "can change keys" } else { "is read-only" };
        complain!("The console {ability}. Open this URL, and keep it secret. Ctrl-C ends it.");
        write_line(&guard.url())?;
        web::serve(listener, Rc::new(guard), Console::start(settings)).await
    }))
}

/// Serves a console that may write, as a task of the caller's [`LocalSet`], and returns its URL. It reads no variables.
///
/// # Errors
/// A directory is unusable.
pub fn start_for_demo(
    Port { listener, guard }: Port,
    config: Config,
    backup: &str,
    work_dir: &str,
    board: Rc<Board>,
) -> Result<String, Failure> {
    let mut flags = Flags::new(session::GLOBAL.iter().chain(COMMAND.flags));
    let endpoints = config.endpoints.join(",");
    for (name, value) in [
        ("endpoints", endpoints.as_str()),
        (LABEL.name, "demo"),
        (WRITE.name, "true"),
        (BACKUP.name, backup),
        (WORK_DIR.name, work_dir),
    ] {
        flags.set(flags.lookup(name).expect("the console has this flag"), value).map_err(bad_args)?;
    }

    // The demo tells its user to export this variable, and etcdctl refuses the flag beside it.
    let shell = Shell::new(&flags, ["ETCDCTL_ENDPOINTS".to_owned()].into());
    let settings = Settings { board: Some(board), shell, ..settings(config, &flags)? };

    let url = guard.url();
    spawn_local(web::serve(listener, Rc::new(guard), Console::start(settings)));
    Ok(url)
}

/// The console's listener, and the secret of its URL.
pub struct Port {
    listener: TcpListener,
    guard: Guard,
}

impl Port {
    /// Listens as the flags [`LISTEN`] and [`BEYOND`] say.
    ///
    /// # Errors
    /// The address is wrong, or taken.
    pub async fn open(flags: &Flags) -> Result<Port, Failure> {
        let address = address(flags)?;
        let unbound =
            |error| Failure::new(exit::ERROR, format!("cannot listen on {address}: {}", os_error(&error)));
        let listener = link::bind_port(address, false).and_then(TcpListener::from_std).map_err(unbound)?;

        if !address.ip().is_loopback() {
            complain!(
                "Warning: other hosts may reach {address}. Only the secret in the URL keeps them out, and nothing is encrypted."
            );
        }
        Ok(Port { guard: Guard::new(listener.local_addr().map_err(unbound)?), listener })
    }
}

fn address(flags: &Flags) -> Result<SocketAddr, Failure> {
    let text = flags.string(LISTEN.name);
    match text.parse::<SocketAddr>() {
        Ok(address) if address.ip().is_loopback() || flags.bool(BEYOND.name) => Ok(address),
        Ok(_) => Err(bad_args(
            "--listen must be a loopback address; from another machine, forward the port with ssh -L; in a container, add --listen-beyond-loopback",
        )),
        Err(_) => {
            Err(bad_args(format!("--listen {text:?} is not an address and port, such as 127.0.0.1:8080")))
        }
    }
}

fn settings(mut config: Config, flags: &Flags) -> Result<Settings, Failure> {
    let timeout = flags.duration("command-timeout").to_std();
    if let Some(name) = ["write-out", "hex"].into_iter().find(|name| flags.changed(name)) {
        return Err(bad_args(format!("the console does not take --{name}")));
    } else if timeout.is_zero() {
        return Err(bad_args("--command-timeout must be positive"));
    } else if flags.bool(INSTANCE.name) && !flags.changed(BACKUP.name) {
        return Err(bad_args("--instance-credentials needs --backup"));
    }

    // The pages explain every failure.
    if !flags.bool("debug") {
        config.logger = session::logging::SILENT;
    }

    let url = flags.string(BACKUP.name);
    let source = flags.changed(BACKUP.name).then(|| Source::open(url, flags)).transpose()?;
    let cluster = match flags.string(LABEL.name) {
        "" => config.endpoints.first().map(name).unwrap_or_default(),
        label => line(label),
    };

    Ok(Settings {
        label: if let Login::Password { user, .. } = &config.login {
            format!("{cluster} as {}", name(user))
        } else {
            cluster
        },
        accepted: doctor::accepted(flags)?,
        config,
        timeout,
        may_write: flags.bool(WRITE.name),
        shell: Shell::of_caller(flags),
        work_dir: work_dir(flags)?,
        store: source.map(|source| Store::new(source, url, flags.bool(INSTANCE.name))),
        board: None,
    })
}
