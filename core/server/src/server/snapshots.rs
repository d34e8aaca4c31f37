//! Decides whether a received snapshot may replace the member's data.

use super::{Server, driver::Driver};
use call::{
    HttpResponse,
    http::{plain, text_error},
    peer::SNAPSHOT_UNWANTED,
};
use member::restart::lacks_newest_write;
use proto::raftpb::Message;

impl Server {
    /// Passes the snapshot to raft, or refuses it. Returns the response to its sender.
    pub(super) fn on_snapshot(&mut self, message: &Message, driver: &impl Driver) -> HttpResponse {
        if let Some((status, reason)) = self.refuse_snapshot(message, driver) {
            return text_error(status, reason);
        }
        let (status, text) = match self.member.step(message) {
            Ok(()) => (204, String::new()),
            Err(refused) => (500, format!("failed to process raft message ({refused})\n")),
        };
        plain(status, "text/plain; charset=utf-8", text)
    }

    fn refuse_snapshot(&mut self, message: &Message, driver: &impl Driver) -> Option<(u16, &'static str)> {
        if self.upkeep.is_suspended(&self.member) {
            return Some((503, "another process may be this member"));
        }
        // Otherwise a member with a hung disk would collect databases, each of which it would have to keep.
        if self.member.installing_index().is_some() {
            return Some((503, "this member is still installing an earlier snapshot"));
        }
        let passes = self.upkeep.passes(message, &self.member, self.now_ms);
        if self.upkeep.repair().is_some() {
            return (!passes).then_some((503, "this member is being repaired"));
        }
        if !passes {
            return Some((SNAPSHOT_UNWANTED, "this member was restored from a backup"));
        }
        if self.upkeep.is_outvoted() {
            log::error!(see = "docs/recovery.md"; "refused a snapshot, because this member's data differs from a majority's");
        } else if self.is_of_other_past(message, driver) {
            let index = self.member.state().consistent_index();
            self.member.node_mut().shun(message.from(), message.term(), index);
        } else {
            return None;
        }
        Some((SNAPSHOT_UNWANTED, "this member has other data, and keeps it"))
    }

    /// A failed read proves nothing, so raft's word that the member is behind holds then.
    fn is_of_other_past(&self, message: &Message, driver: &impl Driver) -> bool {
        let metadata = message.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref());
        let Some((files, metadata)) = driver.files().zip(metadata) else { return false };
        let own = self.member.state().read_tx();
        message.term() >= self.member.consensus().status().term
            && lacks_newest_write(&*files.disk, &files.layout, metadata.index(), own).unwrap_or(false)
    }
}
