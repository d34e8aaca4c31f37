//! `kit start`, `stop`, `kill`, `pause` and `resume`: requests to the `kit up` that owns the members.
//!
//! A request is one connection to a Unix socket. It holds the sender's working directory and words, separated by NUL.
//! The response is [`DONE`] or an error message.

use crate::Result;
use arguments::{Arguments, Syntax};
use kit::{Cluster, Member};
use std::{
    env,
    io::{self, Write},
    net::Shutdown,
    os::unix::net::{UnixListener, UnixStream},
    path::{Path, PathBuf},
};

/// The variable that holds the socket's path.
pub const SOCKET_VARIABLE: &str = "KIT_SOCKET";
const DONE: &str = "done";

/// Sends a request, and waits until it has been carried out.
pub fn send(words: &[String]) -> Result<()> {
    let path = env::var_os(SOCKET_VARIABLE).ok_or("this works only inside the command of `kit up`")?;
    let mut stream = UnixStream::connect(path)?;
    write!(stream, "{}\0{}", env::current_dir()?.display(), words.join("\0"))?;
    stream.shutdown(Shutdown::Write)?;
    match io::read_to_string(stream)?.as_str() {
        DONE => Ok(()),
        "" => Err("`kit up` has ended".into()),
        error => Err(error.into()),
    }
}

pub struct Listener {
    pub path: PathBuf,
    socket: UnixListener,
    /// The program and the flags that `kit up` gave each member.
    defaults: Vec<(PathBuf, Vec<String>)>,
}

impl Listener {
    pub fn bind(directory: &Path, cluster: &Cluster) -> Result<Listener> {
        let path = directory.join("control");
        let socket = UnixListener::bind(&path)?;
        socket.set_nonblocking(true)?;
        let defaults = cluster.members.iter().map(|member| (member.program.clone(), member.flags.clone()));
        Ok(Listener { path, socket, defaults: defaults.collect() })
    }

    /// Carries out one request, if one is waiting.
    pub fn serve_pending(&self, cluster: &mut Cluster) {
        let Ok((mut stream, _)) = self.socket.accept() else { return };
        let outcome = io::read_to_string(&stream).map_err(Into::into);
        let outcome = outcome.and_then(|request| self.carry_out(&request, &mut cluster.members));
        let response = outcome.map_or_else(|error| error.to_string(), |()| DONE.to_owned());
        // An error means that the sender has exited.
        _ = stream.write_all(response.as_bytes());
    }

    fn carry_out(&self, request: &str, members: &mut [Member]) -> Result<()> {
        let mut words = request.split('\0');
        let (directory, verb) = words.next().zip(words.next()).ok_or("an incomplete request")?;
        let options: &[&str] = if verb == "start" { &["program", "flag"] } else { &[] };
        let syntax = Syntax { options, has_operands: true, ..Syntax::default() };
        let arguments = Arguments::parse(words.map(str::to_owned), syntax)?;
        let chosen = indices(arguments.operands(), members.len())?;
        for &n in &chosen {
            let member = &mut members[n];
            match verb {
                "start" => {
                    let (program, flags) = &self.defaults[n];
                    let other = arguments.text("program").map(|other| Path::new(directory).join(other));
                    member.program = other.unwrap_or_else(|| program.clone());
                    member.flags = [flags, arguments.texts("flag")].concat();
                    member.start()?;
                }
                "stop" => member.stop()?,
                "kill" => member.kill(),
                "pause" => member.pause()?,
                "resume" => member.resume()?,
                _ => return Err(format!("no such request: {verb}").into()),
            }
        }
        // All are started first, because a member may need the others for a quorum.
        if verb == "start" {
            chosen.iter().try_for_each(|&n| members[n].wait_healthy())?;
        }
        Ok(())
    }
}

fn indices(words: &[String], size: usize) -> Result<Vec<usize>> {
    let parsed: Option<Vec<usize>> =
        words.iter().map(|word| word.parse().ok().filter(|n| *n < size)).collect();
    parsed.filter(|all| !all.is_empty()).ok_or_else(|| format!("name members from 0 to {}", size - 1).into())
}
