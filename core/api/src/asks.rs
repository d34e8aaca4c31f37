//! What another member asks of this one over HTTP, beside raft.
//!
//! It never reads a request's text or writes a response's; [`peer`] does.

use super::{
    Api, Context,
    hashes::Hashed,
    peer,
    peer::Ask,
    waits::{Asker, Begun, For, Then, Ticket},
};
use call::{HttpRequest, http::not_found, peer::RequestId};
use member::reader::ReadJob;

impl Api {
    /// Takes a request of the peer port whose path is clean; it is answered into the outbox, now or later.
    pub fn peer_request(&mut self, id: RequestId, request: &HttpRequest, cx: &mut Context<'_>) {
        self.begun = Begun::default();
        match peer::read(request, cx.member.settings().cluster_id) {
            None => cx.outbox.respond(id, not_found()),
            Some(Err(response)) => cx.outbox.respond(id, response),
            Some(Ok(ask)) => self.ask(id, ask, cx),
        }
    }

    fn ask(&mut self, id: RequestId, ask: Ask, cx: &mut Context<'_>) {
        let asker = Asker::Peer(id);
        match ask {
            Ask::Members => {
                let members = cx.member.state().members().to_proto();
                cx.outbox.respond(id, peer::members(members, cx.member.settings().cluster_id));
            }
            Ask::Promote { id, token } => self.after_applied(asker, Then::Promote { id, token }, cx),
            Ask::Renew { lease } => self.after_applied(asker, Then::Renew { lease }, cx),
            Ask::TimeToLive(request) => {
                self.after_applied(asker, Then::TimeToLive(request, Default::default()), cx)
            }
            Ask::HashKv { revision } => self.ask_for_hash(asker, Hashed::Keys { revision }, cx),
            Ask::DowngradeEnabled => {
                let by = self.own_deadline(cx);
                self.after_read(asker, Then::DowngradeEnabled, by, cx);
            }
        }
    }

    /// After a read of now, or its failure.
    pub(super) fn downgrade_enabled_for(
        &mut self,
        id: RequestId,
        read: Result<(), &str>,
        cx: &mut Context<'_>,
    ) {
        let enabled = read.map(|()| cx.member.state().members().downgrade().enabled);
        cx.outbox.respond(id, peer::downgrade_enabled(enabled, cx.member.settings().cluster_id));
    }

    /// Gives a reader thread something to do for a call.
    pub(super) fn send_away(
        &mut self,
        asker: Asker,
        then: Then,
        job: impl FnOnce(u64) -> ReadJob,
        cx: &mut Context<'_>,
    ) -> Ticket {
        let tag = self.wait(asker, For::Reader, then, super::Deadline::NONE, cx);
        cx.out.reads.push(job(tag));
        tag
    }
}
