//! Decides whether a received snapshot may replace the member's data.
//!
//! A snapshot arrives in two parts: a raft message, then the database file. The checks that need only the message run
//! before the file is received, and again afterwards, because the transfer can take minutes.
//!
//! A background thread then compares the snapshot's keys with the member's own. If they conflict, the two histories have
//! diverged, and the snapshot is refused. If the comparison is inconclusive, the member must still catch up. So it
//! installs the snapshot, and keeps its old database file.

use super::Server;
use call::{
    HttpResponse,
    http::{plain, text_error},
    peer::{RequestId, SNAPSHOT_UNWANTED},
};
use member::{
    comparison::{self, Continuity, Writes},
    reader::{ReadJob, ReceivedSnapshot},
    restart::Checked,
};
use proto::raftpb::Message;
use units::Index;

const HAS_OTHER_DATA: &str = "this member has other data, and keeps it";
const TEXT: &str = "text/plain; charset=utf-8";

impl Server {
    /// Responds to a snapshot message before its database is transferred: 204 to receive the database, or else a refusal.
    pub(super) fn on_announcement(&mut self, message: &Message) -> HttpResponse {
        self.refuse_snapshot(message).unwrap_or_else(|| plain(204, TEXT, String::new()))
    }

    pub(super) fn on_snapshot(
        &mut self,
        id: RequestId,
        message: Box<Message>,
        checked: Option<Box<Checked>>,
    ) {
        if let Some(refusal) = self.refuse_snapshot(&message) {
            return self.outbox.respond(id, refusal);
        }

        // Compare the snapshot's keys with the local ones only if installing it could overwrite data that matters. Raft ignores a
        // snapshot that is not ahead of the applied index, and a member under repair has already discarded its data.
        let own_index = self.member.state().consistent_index();
        let risks_data = self.rights.has_data
            && snapshot_index(&message) > Some(own_index)
            && !comparison::is_blank(self.member.state());

        match checked {
            Some(checked) if risks_data => self.out.reads.push(ReadJob::Compare {
                received: Box::new(ReceivedSnapshot { tag: id.0, message, checked, own_index }),
                own: Box::new(Writes::of(self.member.state_mut())),
            }),
            checked => {
                let response = self.step_snapshot(&message, checked);
                self.outbox.respond(id, response);
            }
        }
    }

    pub(super) fn on_compared(&mut self, received: ReceivedSnapshot) {
        let ReceivedSnapshot { tag, message, mut checked, own_index } = received;
        let id = RequestId(tag);
        if own_index != self.member.state().consistent_index() {
            checked.continuity = None;
            return self.on_snapshot(id, message, Some(checked));
        }

        let refusal = self.refuse_snapshot(&message).or_else(|| self.protect_data(&message, &mut checked));
        let response = refusal.unwrap_or_else(|| self.step_snapshot(&message, Some(checked)));
        self.outbox.respond(id, response);
    }

    fn protect_data(&mut self, message: &Message, checked: &mut Checked) -> Option<HttpResponse> {
        match checked.continuity {
            Some(Continuity::Differs) => {
                let index = self.member.state().consistent_index();
                self.member.node_mut().ignore_leader(message.sender(), message.raft_term(), index);
                Some(text_error(SNAPSHOT_UNWANTED, HAS_OTHER_DATA))
            }
            Some(Continuity::Unknown) if !checked.has_room_for_old => {
                log::error!(
                    action = "free disk space. Or, to discard this member's data, resync the member",
                    see = "docs/data-directory.md#the-database-before-a-snapshot";
                    "refused a snapshot, because nothing shows that it continues this member's data, and the disk has no \
                     room to keep both"
                );
                Some(text_error(SNAPSHOT_UNWANTED, "this member has no room to keep its old database"))
            }
            Some(Continuity::Unknown) => {
                // The current database file will be kept after the snapshot replaces it, so commit the newest writes to it first.
                self.member.force_commit(&mut self.out);
                let node = self.member.consensus().node();
                let indexes = self.member.state().consistent_index().0 + 1..;
                checked.unapplied = indexes.map_while(|index| node.entry(Index(index))).collect();
                None
            }
            Some(Continuity::Contained | Continuity::Related) | None => None,
        }
    }

    fn step_snapshot(&mut self, message: &Message, checked: Option<Box<Checked>>) -> HttpResponse {
        match self.member.step_snapshot(message, checked) {
            Ok(()) => plain(204, TEXT, String::new()),
            Err(refused) => plain(500, TEXT, format!("failed to process raft message ({refused})\n")),
        }
    }

    fn refuse_snapshot(&mut self, message: &Message) -> Option<HttpResponse> {
        if !self.rights.votes {
            return self.rights.unready.map(|reason| text_error(503, reason));
        }
        // Accept one snapshot at a time. Otherwise a member with a hung disk would pile up received databases, each of
        // which it would have to keep.
        if self.member.installing_index().is_some() {
            return Some(text_error(503, "this member is still installing an earlier snapshot"));
        }

        let passes = self.upkeep.passes(message, &self.member, self.now);
        if !self.rights.has_data {
            return if passes { None } else { Some(text_error(503, "this member is being repaired")) };
        }
        if !passes {
            return Some(text_error(SNAPSHOT_UNWANTED, "this member was restored from a backup"));
        }

        // Raft would ignore a snapshot from an older term.
        if message.raft_term() < self.member.consensus().status().term {
            return Some(text_error(503, "the sender is no longer the leader"));
        }

        if !self.rights.takes_snapshots {
            log::error!(
                see = "docs/split-brain.md#the-members-data-differs";
                "refused a snapshot, because this member's data differs from a majority's"
            );
            return Some(text_error(SNAPSHOT_UNWANTED, HAS_OTHER_DATA));
        }
        None
    }
}

fn snapshot_index(message: &Message) -> Option<Index> {
    Some(message.snapshot.as_ref()?.metadata.as_ref()?.raft_index())
}
