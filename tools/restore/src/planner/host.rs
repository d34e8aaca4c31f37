//! The member that this host runs, and its data directory.

use std::{
    fs::{self, File},
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _},
    path::Path,
    sync::Arc,
    time::Duration,
};

use cobra::exit::{self, Failure, Outcome, write_line};
use data_dir::Layout;
use disk::Disk;
use member::restart::recover::{Error, OnProgress, Prepared, Recovered};
use messages::log::Peer;
use notation::os_error;
use rustix::fs::{Access, FlockOperation, access, flock};
use terminal::{Progress, argument, name};

use super::{Directory, running};
use cobra::exit::refused;
use membership::scheme;
use session::Session;

/// Only the owner may enter a new data directory.
const DIR_MODE: u32 = 0o700;
/// The timeout for probing a peer URL. It is short, because the address is this host's own.
const DIAL_TIMEOUT: Duration = Duration::from_secs(1);

/// The settings of this host's member. The name and the URLs are empty while they are unknown.
pub struct Host {
    pub directory: Directory,
    pub name: String,
    /// Sorted.
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
    /// The peer URLs of all hosts that the member's settings list.
    pub listed_urls: Vec<String>,
    /// True if the settings have `--initial-cluster-state=auto`.
    pub is_auto: bool,
    /// True if the command has found the directories in this host's settings, as it will on the other hosts.
    pub has_settings: bool,
    /// How to add this host's backup, if it is no source.
    pub unread_backup: Option<String>,
}

impl Host {
    /// Completes the settings from the old member that has this host's name, URLs, data or host name.
    pub fn identify(&mut self, members: &[Peer]) -> Outcome {
        let members: Vec<&Peer> = members.iter().filter(|peer| peer.has_address()).collect();
        let host_name = platform::host_name();
        let old_id = self.directory.log_ids().map(|ids| ids.member_id());
        let old = if self.name.is_empty() {
            let by_urls =
                members.iter().find(|peer| !self.peer_urls.is_empty() && peer.peer_urls == self.peer_urls);
            let by_data = members.iter().find(|peer| Some(peer.id) == old_id);
            let by_host = members.iter().find(|peer| peer.name == host_name);
            by_urls.or(by_data).or(by_host)
        } else {
            members.iter().find(|peer| peer.name == self.name)
        };

        if let Some(old) = old {
            if self.name.is_empty() {
                self.name.clone_from(&old.name);
            }
            if self.peer_urls.is_empty() {
                self.peer_urls.clone_from(&old.peer_urls);
            }
        }

        if self.peer_urls.is_empty() {
            let mut text =
                "cannot tell which member runs on this host. Add its name and peer URLs".to_owned();
            text += if members.is_empty() {
                ":\n  --name NAME --peer-urls URL"
            } else {
                ", such as one of these:"
            };
            text.extend(members.iter().map(|peer| format!("\n  {}", identity_flags(peer))));
            return Err(refused(text));
        }
        Ok(())
    }

    /// Names the member for the operator. The member publishes its own name when it starts.
    pub fn label(&self) -> String {
        if self.name.is_empty() { "this host's member".into() } else { name(&self.name) }
    }

    /// Refuses a scheme that cannot work beside the caller's secret, and warns of one that differs from the old `members`.
    pub fn check_scheme(&self, members: &[Peer], session: &Session, is_forced: bool) -> Outcome {
        let others: Vec<String> = members.iter().flat_map(|peer| peer.peer_urls.clone()).collect();
        if !is_forced {
            scheme::check_secret(session, &self.peer_urls, &others).map_err(refused)?;
        }

        // A member with a secret must use TLS, whatever the old ones did.
        let usual = match session.has_secret() {
            true => vec![scheme::TLS.to_owned()],
            false => others,
        };
        for (own, other) in [(scheme::PLAIN, scheme::TLS), (scheme::TLS, scheme::PLAIN)] {
            if !usual.is_empty() && scheme::is_alone_with(own, other, &self.peer_urls, &usual) {
                write_line(&format!(
                    "Warning: this registers {own}// for peers. If the member's settings have {other}//, correct --peer-urls."
                ))?;
            }
        }
        Ok(())
    }

    /// Fails if this process could not create files in the member's directories.
    pub fn check_writable(&self) -> Outcome {
        for dir in [&self.directory.data].into_iter().chain(&self.directory.wal) {
            let existing = Path::new(dir).ancestors().find(|path| path.exists()).unwrap_or(Path::new("."));
            // The dot makes a plain file fail.
            access(existing.join("."), Access::WRITE_OK).map_err(|error| {
                refused(format!(
                    "{}: {}. Run this as root or as the owner of the data.",
                    argument(dir),
                    os_error(&error.into())
                ))
            })?;
        }
        Ok(())
    }

    /// Fails if a process listens at a peer URL. The file lock is not enough, since a process without data holds none.
    /// Unless `is_forced`, it also fails if a name lookup gets no answer.
    pub async fn check_stopped(&self, is_forced: bool) -> Outcome {
        for url in &self.peer_urls {
            let is_in_use = match client::probe::is_listening(url, DIAL_TIMEOUT).await {
                Ok(is_listening) => is_listening,
                Err(_) if is_forced => false,
                Err(cause) => return Err(refused(running::unresolved(url, &cause))),
            };
            if is_in_use {
                return Err(refused(format!(
                    "{} is in use. Stop {} first, or correct --peer-urls.",
                    name(url),
                    self.label()
                )));
            }
        }
        Ok(())
    }

    /// Puts new data in place, and says where the old is.
    pub fn replace_data(
        &self,
        prepare: impl FnOnce(&Arc<dyn Disk>, &Layout, OnProgress<'_>) -> Result<Prepared, Error> + Send,
    ) -> Result<Recovered, Failure> {
        let data = &self.directory.data;
        let dirs = || [data].into_iter().chain(&self.directory.wal);

        // Only the data directory itself is private, because the member's user must be able to traverse its parents.
        let dir = dirs()
            .filter_map(|dir| Path::new(dir).parent())
            .try_for_each(fs::create_dir_all)
            .and_then(|()| fs::DirBuilder::new().recursive(true).mode(DIR_MODE).create(data))
            .and_then(|()| File::open(data))
            .map_err(|error| refused(format!("{}: {}", argument(data), os_error(&error))))?;
        if flock(&dir, FlockOperation::NonBlockingLockExclusive) == Err(rustix::io::Errno::WOULDBLOCK) {
            return Err(refused(format!("another restore is writing to {}", argument(data))));
        }

        write_line(&format!("Writing {} ...", argument(data)))?;
        let write = |disk: &_, layout: &_| {
            let mut progress = Progress::bytes("writing the database", 0);
            prepare(disk, layout, &mut |done, total| progress.set(done, total))
        };
        let recovered = self.directory.replace(write).map_err(exit::with(exit::ERROR))?;

        // `remove_dir` removes only empty directories, so this succeeds only if there was no old data.
        let is_empty = ["member/wal", "member/snap", "member", ""]
            .iter()
            .all(|dir| fs::remove_dir(recovered.aside.join(dir)).is_ok());
        if !is_empty {
            write_line(&format!("The old data is in {}.", argument(recovered.aside.display().to_string())))?;
        }

        if fs::metadata(self.directory.layout().backend()).is_ok_and(|database| database.uid() == 0) {
            let dirs = dirs().map(argument).collect::<Vec<_>>().join(" ");
            write_line(&format!(
                "The files belong to root. If the member runs as another user, first run: chown -R USER {dirs}"
            ))?;
        }
        Ok(recovered)
    }
}

/// The flags that make a host this member. The operator must fill in the URL of a member that has lost its address.
pub fn identity_flags(peer: &Peer) -> String {
    let urls = match peer.has_address() {
        true => format!("--peer-urls {}", argument(peer.peer_urls.join(","))),
        false => "--peer-urls URL".to_owned(),
    };
    if peer.name.is_empty() { urls } else { format!("--name {} {urls}", argument(&peer.name)) }
}
