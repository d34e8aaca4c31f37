//! Decides whether a received snapshot may replace the member's data.
//!
//! The reasons that need no data are tested before the database is read, and again afterwards, since that can take minutes.

use super::{Server, driver::Driver};
use call::{
    HttpResponse,
    http::{plain, text_error},
    peer::SNAPSHOT_UNWANTED,
};
use member::restart::{Checked, lacks_newest_write};
use proto::raftpb::Message;
use units::Index;

const HAS_OTHER_DATA: &str = "this member has other data, and keeps it";
const TEXT: &str = "text/plain; charset=utf-8";

impl Server {
    /// Decides whether the database of this snapshot is worth receiving.
    pub(super) fn on_announcement(&mut self, message: &Message) -> HttpResponse {
        if let Some(refusal) = self.refuse_snapshot(message) {
            return refusal;
        }

        // The snapshot is compared with the newest write in the file, so do not wait for the commit interval.
        if self.upkeep.repair().is_none() {
            self.member.force_commit(&mut self.out);
        }
        plain(204, TEXT, String::new())
    }

    /// Passes the snapshot to raft, or refuses it. Returns the response to its sender.
    pub(super) fn on_snapshot(
        &mut self,
        message: &Message,
        checked: Option<Box<Checked>>,
        driver: &impl Driver,
    ) -> HttpResponse {
        if let Some(refusal) = self.refuse_snapshot(message) {
            return refusal;
        }

        // A snapshot that lacks a write committed here comes from another history. Installing it would lose that
        // write.
        if self.upkeep.repair().is_none() && self.is_of_other_past(message, driver) {
            let index = self.member.state().consistent_index();
            self.member.node_mut().ignore_leader(message.sender(), message.raft_term(), index);
            return text_error(SNAPSHOT_UNWANTED, HAS_OTHER_DATA);
        }

        match self.member.step_snapshot(message, checked) {
            Ok(()) => plain(204, TEXT, String::new()),
            Err(refused) => plain(500, TEXT, format!("failed to process raft message ({refused})\n")),
        }
    }

    fn refuse_snapshot(&mut self, message: &Message) -> Option<HttpResponse> {
        if self.upkeep.is_suspended(&self.member) {
            return Some(text_error(503, "another process may be this member"));
        }
        // Otherwise a member with a hung disk would collect databases, each of which it would have to keep.
        if self.member.installing_index().is_some() {
            return Some(text_error(503, "this member is still installing an earlier snapshot"));
        }

        let passes = self.upkeep.passes(message, &self.member, self.now);
        if self.upkeep.repair().is_some() {
            return if passes { None } else { Some(text_error(503, "this member is being repaired")) };
        }
        if !passes {
            return Some(text_error(SNAPSHOT_UNWANTED, "this member was restored from a backup"));
        }

        // Raft would ignore it.
        if message.raft_term() < self.member.consensus().status().term {
            return Some(text_error(503, "the sender is no longer the leader"));
        }

        if self.upkeep.is_outvoted() {
            log::error!(see = "docs/recovery.md"; "refused a snapshot, because this member's data differs from a majority's");
            self.upkeep.on_snapshot_refused(snapshot_index(message).unwrap_or(Index::ZERO));
            return Some(text_error(SNAPSHOT_UNWANTED, HAS_OTHER_DATA));
        }
        None
    }

    /// A failed read proves nothing. The result is then false, which trusts raft that the member is merely behind.
    fn is_of_other_past(&self, message: &Message, driver: &impl Driver) -> bool {
        let Some((files, index)) = driver.files().zip(snapshot_index(message)) else { return false };
        let own = self.member.state().read_tx();
        lacks_newest_write(&*files.disk, &files.layout, index, own).unwrap_or(false)
    }
}

fn snapshot_index(message: &Message) -> Option<Index> {
    Some(message.snapshot.as_ref()?.metadata.as_ref()?.raft_index())
}
