//! Reads and writes the marker files, except for the contents of those that track a repair. Each change is atomic and durable.

use crate::{DataDir, Marker};
use disk::small_file;
use messages::apply_checks::Choice;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{io, path::PathBuf};
use units::Index;

/// Evidence that a host without data has belonged to a cluster, or has seen one. Such a host bootstraps no empty cluster.
///
/// The evidence is stored, because a supervisor starts the member again and again, and the peer that knew it may stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EarlierCluster {
    pub evidence: String,
    /// The file that an operator deletes to bootstrap on purpose.
    pub file: PathBuf,
}

/// The content of [`Marker::Newcomer`]. The crate `auto` defines `T`, the identity and the promises of an empty host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ticket<T = serde_json::Map<String, serde_json::Value>> {
    #[serde(flatten)]
    pub candidacy: T,
    /// The form of [`EarlierCluster`] under `auto`, so that an operator has only this file to delete.
    #[serde(default)]
    pub joins_only: bool,
    /// Holds `N` while old data is being moved to `aside/N`, so that the move can resume after a crash.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moving_to: Option<u32>,
}

impl DataDir {
    pub fn has(&self, marker: Marker) -> io::Result<bool> {
        self.disk.exists(&self.layout.marker(marker))
    }

    /// Creates or removes a marker that has no content.
    pub fn set(&self, marker: Marker, is_set: bool) -> io::Result<()> {
        match is_set {
            true if self.has(marker)? => self.disk.sync_dir(self.layout.member_dir()),
            true => self.write(marker, b""),
            false => self.remove(marker),
        }
    }

    pub fn remove(&self, marker: Marker) -> io::Result<()> {
        small_file::remove(&*self.disk, &self.layout.marker(marker))
    }

    pub(crate) fn read(&self, marker: Marker) -> io::Result<Option<Vec<u8>>> {
        small_file::read(&*self.disk, &self.layout.marker(marker))
    }

    pub fn read_text(&self, marker: Marker) -> io::Result<Option<String>> {
        Ok(self.read(marker)?.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
    }

    pub fn write(&self, marker: Marker, content: &[u8]) -> io::Result<()> {
        let write = || small_file::replace(&*self.disk, &self.layout.marker(marker), content);
        if !marker.is_beside_member() {
            return write();
        }

        // A host without data may have no data directory yet.
        self.disk.create_dir_all(self.layout.data_dir())?;
        write()?;
        disk::ancestors::sync(&*self.disk, self.layout.data_dir(), 1)
    }

    pub fn earlier_cluster(&self) -> io::Result<Option<EarlierCluster>> {
        let stored_in = |marker, evidence: &str| EarlierCluster {
            evidence: evidence.trim().to_owned(),
            file: self.layout.marker(marker),
        };
        if let Some(text) = self.read_text(Marker::EarlierCluster)? {
            return Ok(Some(stored_in(Marker::EarlierCluster, &text)));
        }

        let ticket: Ticket = self.ticket()?.unwrap_or_default();
        let evidence = "it has known a cluster under --initial-cluster-state=auto";
        Ok(ticket.joins_only.then(|| stored_in(Marker::Newcomer, evidence)))
    }

    /// Stores [`EarlierCluster`]. `evidence` continues a sentence after "because".
    pub fn remember_cluster(&self, evidence: &str) -> io::Result<()> {
        self.write(Marker::EarlierCluster, format!("{evidence}\n").as_bytes())
    }

    pub fn ticket<T: DeserializeOwned>(&self) -> io::Result<Option<Ticket<T>>> {
        let path = self.layout.marker(Marker::Newcomer);
        let damaged =
            |error| format!("{} is corrupted ({error}); it holds no keys, so delete it", path.display());
        let parse =
            |bytes: Vec<u8>| serde_json::from_slice(&bytes).map_err(|it| io::Error::other(damaged(it)));
        self.read(Marker::Newcomer)?.map(parse).transpose()
    }

    pub fn write_ticket<T: Serialize>(&self, ticket: &Ticket<T>) -> io::Result<()> {
        self.write(Marker::Newcomer, &serde_json::to_vec(ticket)?)
    }

    /// The index up to which the database may have applied entries that the WAL never held.
    pub fn applied_ahead(&self) -> io::Result<Option<Index>> {
        Ok(self.read_text(Marker::AppliedAhead)?.and_then(|text| text.parse().ok()).map(Index))
    }

    pub fn write_applied_ahead(&self, index: Index) -> io::Result<()> {
        self.write(Marker::AppliedAhead, index.to_string().as_bytes())
    }

    /// The stored choice of permission checks. It stays after the last Go member has left, since the log may still hold
    /// entries from that time. Returns `None` if the file is missing or unreadable; the member then asks its peers.
    pub fn apply_checks(&self) -> Option<Choice> {
        serde_json::from_slice(&self.read(Marker::ApplyChecks).ok()??).ok()
    }

    pub fn write_apply_checks(&self, choice: Choice) -> io::Result<()> {
        self.write(Marker::ApplyChecks, &serde_json::to_vec(&choice)?)
    }

    /// The time of the first start after a restore, in milliseconds since 1970.
    pub fn restored_at(&self) -> io::Result<Option<u64>> {
        Ok(self.read_text(Marker::RestoredAt)?.map(|text| text.parse().unwrap_or(0)))
    }

    pub fn write_restored_at(&self, unix_ms: u64) -> io::Result<()> {
        self.write(Marker::RestoredAt, unix_ms.to_string().as_bytes())
    }
}
