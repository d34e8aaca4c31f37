//! The kit as a command, for scripts and for clients in other languages.

mod certificate;
mod control;
mod exact;
mod link;
mod up;

use std::{
    env,
    error::Error,
    os::unix::process::ExitStatusExt,
    path::{self, PathBuf},
    process::{ExitCode, ExitStatus},
    time::Duration,
};

const HELP: &str = "\
kit up [--members N] [--tls] [--program ETCD] [--port PORT] [--dir DIR] [--flag FLAG]... -- COMMAND...
    Starts a new cluster, runs COMMAND once every member is healthy, and kills the members when COMMAND exits.
    Member N, from 0, is named mN, serves clients on PORT + 2 N and peers on the next port, and has DIR/mN and DIR/mN.log.
    By default there is one member, on free ports and in a temporary directory. --tls covers clients and peers.
    COMMAND gets KIT_DIR, ETCDCTL_ENDPOINTS and, with --tls, ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY.
    Its PATH begins with the directory of kit.

kit stop|kill|pause|resume N...
kit start N... [--program ETCD] [--flag FLAG]...
    Inside COMMAND: acts on members, and returns when that is done. `start` keeps their data, and waits until they are
    healthy. Its options override those of `up` for this start.

kit exact [--program ETCD] [--env NAME=VALUE]... -- ARGUMENT...
    Runs the program with these arguments, and with only these variables and NOTIFY_SOCKET. Prints `ready` when the member
    reports that it serves. All of the program's output goes to stderr. SIGTERM stops the program; SIGINT or the death of
    the caller kills it.

kit link --listen IP:PORT [--delay-ms N] IP:PORT...
    Prints `ready`, and passes connections to the targets in turn until its input closes. It delays each direction.

kit certificate --output FILE [--authority FILE] [--common-name NAME] [--days 365] [--rsa] HOST...
    Writes a certificate for servers and clients. Without --authority, it is its own CA. The key of each FILE has the
    extension `key`. The keys and the authority are made only if they are missing.

ETCD is a path, by default the etcd beside kit. `up` exits with the code of COMMAND, and `exact` with that of the
program. If kit itself fails, the code is 125.
";

/// The exit code for a failure of the kit. As with `env` and `timeout`, it differs from the usual codes of a command.
const FAILED: u8 = 125;
/// The pause between two checks for an exit, a signal or a request.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn main() -> ExitCode {
    let words: Vec<String> = env::args().skip(1).collect();
    let code = match words.first().map(String::as_str) {
        Some("up") => up::run(&words[1..]).map(exit_code),
        Some("exact") => exact::run(&words[1..]).map(exit_code),
        Some("start" | "stop" | "kill" | "pause" | "resume") => control::send(&words).map(|()| 0),
        Some("link") => link::run(&words[1..]).map(|()| 0),
        Some("certificate") => certificate::run(&words[1..]).map(|()| 0),
        Some("--help") => {
            print!("{HELP}");
            Ok(0)
        }
        _ => Err(format!("unknown or missing command\n\n{HELP}").into()),
    };
    ExitCode::from(code.unwrap_or_else(|error| {
        eprintln!("kit: {error}");
        FAILED
    }))
}

/// Converts a status as a shell does: a signal becomes 128 plus its number.
fn exit_code(status: ExitStatus) -> u8 {
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(FAILED)
}

fn own_directory() -> Result<PathBuf> {
    Ok(env::current_exe()?.parent().ok_or("kit has no directory")?.to_owned())
}

/// Returns the absolute path of `--program`, or else that of the etcd beside this program.
fn program(arguments: &arguments::Arguments) -> Result<PathBuf> {
    match arguments.text("program") {
        Some(program) => Ok(path::absolute(program)?),
        None => Ok(own_directory()?.join("etcd")),
    }
}
