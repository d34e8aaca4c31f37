//! Looks up the hosts' peer URLs and the cluster's size on the thread `peer-source`, because DNS, files and commands can block.

use super::{command, host_list, list_error::ListError, size_file::SizeFile};
use crate::discovery;
use auto::{Addresses, Urls};
use client::srv;
use config::{Auto, PeerSource, PlainPeer, Security, bracketed};
use initial_cluster::InitialMembers;
use notation::Url;
use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Read},
    net::{SocketAddr, ToSocketAddrs},
    path::{Path, PathBuf},
    sync::{
        Arc,
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::Duration,
};

/// Time limit of a command. A cloud's command-line tool needs several seconds on a small machine.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
/// Limit on the bytes of a file or of a command's output: about a thousand lines.
const LIST_BYTES_MAX: usize = 64 << 10;
/// The pause between two readings of the size file.
const SIZE_INTERVAL: Duration = Duration::from_secs(1);

pub enum Found {
    Addresses(Addresses),
    Size(usize),
}

/// A handle to the lookup thread, which ends after the handle is dropped.
pub struct Lookups {
    requests: mpsc::SyncSender<()>,
}

impl Lookups {
    /// Starts the thread. It calls `deliver` with the result of each lookup, and with each new size.
    ///
    /// A command may fail on purpose, to keep an empty host out of the cluster. A member needs the list in any case, to admit
    /// its own successor, so the variable `QUORATE_IS_MEMBER` tells the command who asks.
    pub fn start(
        auto: &Auto,
        security: &Security,
        is_member: bool,
        mut deliver: impl FnMut(Found) + Send + 'static,
    ) -> io::Result<Lookups> {
        let (requests, inbox) = mpsc::sync_channel(1);
        let source = match auto.source.clone() {
            PeerSource::Command(line) => {
                PeerSource::Command(format!("export QUORATE_IS_MEMBER={is_member}; {line}"))
            }
            other => other,
        };
        let mut size_file = SizeFile::of(auto);
        let is_guarded = security.guards_peers();
        let mut warned = None;

        let serve = move || loop {
            if let Some(size) = size_file.as_mut().and_then(SizeFile::read_change) {
                deliver(Found::Size(size));
            }

            match inbox.recv_timeout(SIZE_INTERVAL) {
                Ok(()) => {
                    let found = look_up(&source);
                    if is_guarded && let Ok(hosts) = &found {
                        warn_of_plain(hosts, &mut warned);
                    }
                    deliver(Found::Addresses(found.map_err(|error| Arc::new(error) as _)));
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
        };

        thread::Builder::new()
            .name("peer-source".into())
            .spawn(serve)
            .map_err(notation::os_context("start thread peer-source"))?;
        Ok(Lookups { requests })
    }

    /// Queues a lookup, unless one is queued already.
    pub fn request(&self) {
        _ = self.requests.try_send(());
    }
}

/// Warns once of an `http` URL. The list is still used, so that one old line does not keep a new host from joining.
fn warn_of_plain(hosts: &[Urls], warned: &mut Option<PlainPeer>) {
    let plain = PlainPeer::find(hosts.iter().flatten().cloned());
    if let Some(error) = &plain
        && plain != *warned
    {
        log::warn!(error:%; "the list of hosts has an http URL");
    }
    *warned = plain;
}

/// A failed lookup, with the flag that names its source.
#[derive(Debug, thiserror::Error)]
enum SourceError {
    /// The resolver's message for each service.
    #[error("--discovery-srv: {}", .0.join("; "))]
    Records(Vec<String>),
    #[error("--quorate-peers-dns {url}: {error}")]
    Name { url: Box<Url>, error: io::Error },
    #[error("--quorate-peers-file {}: {error}", .path.display())]
    File { path: PathBuf, error: ListError },
    #[error("--quorate-peers-command: {0}")]
    Command(ListError),
}

fn look_up(source: &PeerSource) -> Result<Vec<Urls>, SourceError> {
    match source {
        PeerSource::List(members) => Ok(grouped(members)),
        PeerSource::Records { domain, suffix } => {
            from_records(suffix, |service| srv::look_up(service, domain))
        }
        PeerSource::Name(url) => match (url.host(), 0).to_socket_addrs() {
            Ok(addresses) => Ok(from_addresses(url, addresses)),
            Err(error) => Err(SourceError::Name { url: Box::new(url.clone()), error }),
        },
        PeerSource::File(path) => read(path)
            .and_then(|bytes| host_list::parse(&bytes))
            .map_err(|error| SourceError::File { path: path.clone(), error }),
        PeerSource::Command(line) => {
            command::run(line, COMMAND_TIMEOUT, LIST_BYTES_MAX, from_output).map_err(SourceError::Command)
        }
    }
}

fn grouped(members: &InitialMembers) -> Vec<Urls> {
    sorted(members.0.values().map(|urls| sorted(urls.iter().map(Url::to_string))))
}

fn sorted<T: Ord>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    BTreeSet::from_iter(items).into_iter().collect()
}

/// As in etcd, it is enough that one of the two services has records.
fn from_records(
    suffix: &str,
    look_up: impl Fn(&str) -> Result<Vec<srv::Target>, String>,
) -> Result<Vec<Urls>, SourceError> {
    let mut hosts = Vec::new();
    let mut errors = Vec::new();
    for (scheme, service) in discovery::SERVICES {
        let service = if suffix.is_empty() { service.to_owned() } else { format!("{service}-{suffix}") };
        let urls = |target: &srv::Target| {
            vec![format!("{scheme}://{}:{}", target.host.trim_end_matches('.'), target.port)]
        };
        match look_up(&service) {
            Ok(targets) => hosts.extend(targets.iter().map(urls)),
            Err(error) => errors.push(error),
        }
    }

    if hosts.is_empty() { Err(SourceError::Records(errors)) } else { Ok(sorted(hosts)) }
}

/// Uses IPv6 addresses only if the name has no IPv4 address. A dual-stack host would otherwise be listed twice.
fn from_addresses(url: &Url, addresses: impl Iterator<Item = SocketAddr>) -> Vec<Urls> {
    let (v4, v6): (Vec<_>, Vec<_>) = addresses.partition(SocketAddr::is_ipv4);
    let urls = |address: &SocketAddr| {
        vec![url.with_host(&bracketed(&address.ip().to_string()), url.port()).to_string()]
    };
    let chosen = if v4.is_empty() { v6 } else { v4 };
    sorted(chosen.iter().map(urls))
}

fn read(path: &Path) -> Result<Vec<u8>, ListError> {
    // A pipe could block the thread forever, and cannot be read a second time.
    if !fs::metadata(path).map_err(ListError::Read)?.is_file() {
        return Err(ListError::NotRegular);
    }

    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(LIST_BYTES_MAX as u64 + 1).read_to_end(&mut bytes))
        .map_err(ListError::Read)?;
    if bytes.len() > LIST_BYTES_MAX { Err(ListError::LargeFile(LIST_BYTES_MAX)) } else { Ok(bytes) }
}

/// A command that lists no host has failed, whatever its exit status: a pipeline reports only that of its last part.
fn from_output(stdout: &[u8]) -> Result<Vec<Urls>, ListError> {
    let hosts = host_list::parse(stdout)?;
    if hosts.is_empty() { Err(ListError::NoHost) } else { Ok(hosts) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_without_usable_output_shows_its_stderr() {
        let run = |line: &str| {
            command::run(line, Duration::from_secs(600), LIST_BYTES_MAX, from_output)
                .map_err(|error| error.to_string())
        };
        assert_eq!(run("echo denied >&2 | sort"), Err("it printed no host; stderr: denied".into()));
        let error = run("echo None; echo denied >&2").expect_err("no URL");
        assert!(error.starts_with("line 1 ") && error.ends_with("; stderr: denied"), "{error}");
        assert_eq!(run("echo http://a:1; echo note >&2").expect("valid"), [["http://a:1"]]);
    }

    #[test]
    fn each_srv_target_is_a_host() {
        let target = |host: &str| srv::Target { priority: 0, weight: 0, host: host.into(), port: 1 };
        let dns = |service: &str| match service {
            "etcd-server-ssl-x" => Ok(vec![target("b."), target("a.")]),
            _ => Err(format!("no {service}")),
        };
        assert_eq!(from_records("x", dns).expect("found"), [["https://a:1"], ["https://b:1"]]);
        assert_eq!(
            from_records("", dns).unwrap_err().to_string(),
            "--discovery-srv: no etcd-server-ssl; no etcd-server"
        );
    }

    #[test]
    fn each_address_of_one_family_is_a_host() {
        let url = Url::parse("https://etcd:7").expect("valid");
        let hosts =
            |addresses: &str| from_addresses(&url, addresses.split(' ').map(|a| a.parse().expect("valid")));
        assert_eq!(
            hosts("10.0.0.2:0 [fd00::1]:0 10.0.0.1:0"),
            [["https://10.0.0.1:7"], ["https://10.0.0.2:7"]]
        );
        assert_eq!(hosts("[fd00::1]:0"), [["https://[fd00::1]:7"]]);
    }
}
