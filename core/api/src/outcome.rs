//! What comes after a wait: the answer, the next step, or the reason why there is none.

use super::{
    Api, Context, Probe,
    cluster::send_members,
    hashes::Hashed,
    headers, peer, range, status,
    waits::{Asker, Begun, For, Then, Waiting},
};
use call::{CallId, Status};
use member::reader::ReadDone;
use state::{Fetched, KvAnswer, Reject, Reply};
use std::collections::HashSet;

impl Api {
    /// A proposal's result.
    pub(super) fn proposed(&mut self, request_id: u64, result: Result<Reply, Reject>, cx: &mut Context<'_>) {
        let Some(Waiting { asker, then, since_ms, begun, .. }) = self.waits.take(request_id) else {
            if let Ok(Reply::Unread(unread)) = result {
                cx.member.state_mut().forget_rest(&unread);
            }
            return;
        };
        self.begun = begun;
        self.time_write(request_id, since_ms, &result, cx);
        match (asker, then, result) {
            (Asker::Client(id), Then::Respond, Ok(reply)) => self.respond(id, reply, cx),
            (Asker::Client(id), Then::LogIn(login), Ok(Reply::Auth { revision, answer })) => {
                self.logged_in(id, login, revision, answer, cx);
            }
            (Asker::Client(id), Then::Grant(grant), Ok(reply)) => {
                match self.repair_grant(id, grant.0, grant.1, cx) {
                    Ok(true) => {}
                    Ok(false) => self.respond(id, reply, cx),
                    Err(status) => cx.outbox.fail(id, &status),
                }
            }
            // Whether or not its checkpoint is cleared, the lease is tried again.
            (Asker::Client(id), Then::Renew { .. }, _) => self.resume_keep_alives(id, cx),
            (Asker::Peer(call), Then::Renew { lease }, _) => self.renew_for(call, lease, cx),
            (asker, Then::Promote { .. }, Ok(Reply::Members(members))) => {
                self.promotions.succeeded += 1;
                self.promoted(asker, members, cx);
            }
            (Asker::Client(id), then, Ok(Reply::Members(members))) => send_members(id, &then, members, cx),
            (Asker::Client(id), Then::Downgrade(..), Ok(_)) => self.send_cluster_version(id, cx),
            (asker, then, Ok(_)) => unreachable!("{asker:?} proposes nothing for {then:?}"),
            (asker, then, Err(reject)) => self.fail(asker, &then, &status::of_reject(&reject), cx),
        }
    }

    /// What the call waited for has come: a read may be served, everything is applied, or a batch is committed.
    pub(super) fn go_on(&mut self, waiting: Waiting, cx: &mut Context<'_>) {
        self.begun = Begun { agreed_ms: cx.now_ms - waiting.since_ms, ..waiting.begun };
        match (waiting.asker, waiting.then) {
            (Asker::Client(id), Then::Range(request, who)) => self.range_now(id, request, &who, cx),
            (Asker::Client(id), Then::RangeStream(request, who)) => {
                self.stream_now(id, request, &who, cx);
            }
            (Asker::Client(id), Then::Txn(request, who)) => self.txn_now(id, request, &who, cx),
            (Asker::Client(id), Then::LogIn(login)) => self.log_in(id, login, cx),
            (Asker::Client(id), Then::MemberList) => self.member_list_now(id, cx),
            (Asker::Client(id), Then::Downgrade(action, target)) => {
                self.downgrade_now(id, action, target, cx)
            }
            (Asker::Client(id), Then::Renew { .. } | Then::CheckRenewal) => {
                self.keep_alive_cleared(id, waiting.what, cx)
            }
            (Asker::Peer(call), Then::Renew { lease }) => self.renew_for(call, lease, cx),
            (asker, Then::TimeToLive(request, who)) => self.time_to_live_now(asker, &request, &who, cx),
            (asker, Then::Promote { id, token }) => self.promote_now(asker, id, token, cx),
            (asker @ Asker::Client(_), Then::Hash) => self.ask_for_hash(asker, Hashed::File, cx),
            (Asker::Client(id), Then::Backup { .. }) => self.begin_backup(id, cx),
            (Asker::Client(call), Then::Probe) => self.probes.push(Probe { call, result: Ok(()) }),
            (Asker::Peer(call), Then::DowngradeEnabled) => self.downgrade_enabled_for(call, Ok(()), cx),
            (asker, then) => unreachable!("{asker:?} does not wait so for {then:?}"),
        }
    }

    /// A reader thread is through with a job of the API's.
    pub fn read_done(&mut self, done: ReadDone, cx: &mut Context<'_>) {
        let tag = match &done {
            ReadDone::Range { tag, .. }
            | ReadDone::HashKv { tag, .. }
            | ReadDone::Hash { tag, .. }
            | ReadDone::Piece { tag, .. }
            | ReadDone::Image { tag, .. } => *tag,
            ReadDone::History { .. } | ReadDone::Compaction(_) | ReadDone::Rows => {
                unreachable!("read for the member")
            }
        };
        self.built(tag);
        self.read_for_hash(tag, cx);
        let Some(Waiting { asker, then, begun, .. }) = self.waits.take(tag) else { return };
        self.begun = begun;
        match (asker, then, done) {
            (Asker::Client(id), then, ReadDone::Range { fetched, .. }) => {
                self.fetched(id, then, fetched, cx);
            }
            (Asker::Client(id), Then::Piece, ReadDone::Piece { rest, piece, .. }) => {
                self.piece(id, rest, &piece, cx);
            }
            (asker, Then::HashKv, ReadDone::HashKv { hash, .. }) => self.hashed_kv(asker, hash, cx),
            (Asker::Client(id), Then::Hash, ReadDone::Hash { hash, .. }) => self.hashed(id, hash, cx),
            (Asker::Client(id), Then::Backup { version }, ReadDone::Image { image, chunks, .. }) => {
                self.imaged(id, version.unwrap_or_default(), image, chunks, cx);
            }
            (asker, then, done) => unreachable!("{done:?} is not what {asker:?} waits for with {then:?}"),
        }
    }

    fn fetched(&mut self, id: CallId, then: Then, fetched: Fetched, cx: &mut Context<'_>) {
        match (fetched, then) {
            (Fetched::Reply(reply), Then::ChunkFetched { stream, last }) => {
                self.chunk(id, stream, &reply, last, cx);
            }
            (Fetched::Reply(reply), Then::RangeFetched(Some(request))) => {
                range::send(id, &reply, cx);
                self.time_read(Some(request), &reply, true, cx);
            }
            (Fetched::Reply(reply), _) => range::send(id, &reply, cx),
            (Fetched::Pieces { first, rest }, then) => {
                if let Then::RangeFetched(Some(request)) = then {
                    self.time_read(Some(request), &first, true, cx);
                }
                self.begin_pieces(id, &first, rest, cx);
            }
            (Fetched::TooLarge { bytes }, then) => {
                let in_stream = matches!(then, Then::ChunkFetched { .. });
                let status = status::answer_too_large(
                    bytes,
                    range::MESSAGE_BYTES_MAX.min(self.budget.limit()),
                    in_stream,
                );
                self.fail(Asker::Client(id), &then, &status, cx);
            }
        }
    }

    /// A call that cannot go on.
    pub(super) fn fail(&mut self, asker: Asker, then: &Then, status: &Status, cx: &mut Context<'_>) {
        match (asker, then) {
            (asker, Then::Promote { .. }) => self.fail_promotion(asker, status, cx),
            (Asker::Client(id), Then::Downgrade(action, _)) => self.fail_downgrade(id, *action, status, cx),
            (Asker::Client(id), Then::Renew { .. }) => self.fail_keep_alives(id, status, cx),
            // A follower's keep-alive outlasts an election, as it does while it is forwarded.
            (Asker::Client(id), Then::CheckRenewal) if *status == status::leader_changed() => {
                self.resume_keep_alives(id, cx)
            }
            (Asker::Client(id), Then::CheckRenewal) => self.fail_keep_alives(id, status, cx),
            (Asker::Client(call), Then::Probe) => {
                self.probes.push(Probe { call, result: Err(status.message.clone()) });
            }
            (Asker::Client(id), Then::Errand) => self.give_up(id, status, cx),
            (Asker::Client(id), _) => {
                cx.outbox.fail(id, status);
                self.pace.close(id);
            }
            (Asker::Peer(call), Then::DowngradeEnabled) => {
                self.downgrade_enabled_for(call, Err(&status.message), cx);
            }
            (Asker::Peer(call), _) => cx.outbox.respond(call, peer::text(400, &status.message)),
        }
    }

    /// As [`Api::fail`], for want of a round that allows a read.
    pub(super) fn fail_read(&mut self, asker: Asker, then: &Then, status: &Status, cx: &mut Context<'_>) {
        match then {
            // It may still be the leader, but it could not see that.
            Then::Renew { .. } => self.fail(asker, then, &status::not_primary(), cx),
            _ => self.fail(asker, then, status, cx),
        }
    }

    /// Ends the calls whose time is up.
    ///
    /// clientv3 sends any call again that ends with `DEADLINE_EXCEEDED` while its own clock still gives it time. So only reads,
    /// proposals that are withdrawn here, and errands that have not written end with that code.
    pub fn end_expired(&mut self, cx: &mut Context<'_>) {
        let expired = self.waits.expired(cx.now_ms);
        if expired.is_empty() {
            return;
        }
        let unproposed: HashSet<u64> = cx.member.consensus().unproposed().collect();
        cx.member.forget(|_| false, |id| !self.waits.has(id));
        for call in expired {
            self.time_failed(&call.waiting, cx);
            let Waiting { asker, what, then, since_ms, .. } = call.waiting;
            match what {
                For::Transfer if call.by_client => self.fail(asker, &then, &status::transfer_timeout(), cx),
                For::Errand => self.fail(asker, &then, &status::deadline_exceeded(), cx),
                For::Proposal => {
                    // Without a leader it was never accepted; etcd then says no more than that time is up.
                    let status = match unproposed.contains(&call.ticket) {
                        true => status::deadline_exceeded(),
                        false => self.timeout_of(since_ms, cx),
                    };
                    self.fail(asker, &then, &status, cx);
                }
                For::Read => {
                    self.slow.timed_out();
                    let status = if call.by_client { status::deadline_exceeded() } else { status::timeout() };
                    self.fail_read(asker, &then, &status, cx);
                }
                For::Applied(_) => self.fail_unapplied(asker, &then, cx),
                For::Leader => {
                    let leader = cx.member.consensus().standing().leader;
                    let known = cx.member.state().members().get(leader).is_some();
                    let status = if known { status::timeout() } else { status::no_leader() };
                    self.fail(asker, &then, &status, cx);
                }
                For::Commit(_) | For::Reader | For::Secret | For::Transfer => {
                    self.fail(asker, &then, &status::timeout(), cx)
                }
            }
        }
    }

    fn fail_unapplied(&mut self, asker: Asker, then: &Then, cx: &mut Context<'_>) {
        match (asker, then) {
            (Asker::Peer(call), Then::Renew { .. } | Then::TimeToLive(..)) => {
                let text = "waiting for node to catch up its applied index has timed out";
                cx.outbox.respond(call, peer::text(408, text));
            }
            _ => self.fail(asker, then, &status::timeout_applied(), cx),
        }
    }

    /// Passes on what the state machine has said.
    fn respond(&mut self, id: CallId, reply: Reply, cx: &mut Context<'_>) {
        macro_rules! message {
            ($response:expr) => {{
                let mut response = $response;
                response.header = headers::fill(cx.member, &response.header);
                cx.reply(id, &response);
            }};
        }
        match reply {
            Reply::Put(answer) | Reply::DeleteRange(answer) | Reply::Txn(answer) => match answer {
                KvAnswer::Reply(reply) => range::send(id, &reply, cx),
                KvAnswer::Fetch(fetch) => self.fetch(id, Then::RangeFetched(None), fetch, cx),
            },
            Reply::Unread(unread) => {
                let task = cx.member.state_mut().read_rest(*unread);
                self.walk(id, task);
            }
            Reply::Compaction(response) => message!(response),
            Reply::LeaseGrant(response) => message!(response),
            Reply::LeaseRevoke(response) => message!(response),
            Reply::LeaseCheckpoint(response) => message!(response),
            Reply::Alarm(response) => message!(response),
            Reply::Auth { revision, answer } => self.answer_auth(id, revision, answer, cx),
            Reply::Members(_) | Reply::Done => cx.outbox.reply(id, |_| {}),
        }
    }
}
