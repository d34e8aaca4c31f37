//! etcd's corruption checks: the leader compares the members' hashes periodically and after compactions.
//!
//! This module fetches the hashes that [`rounds`] asks for, logs its verdicts and raises the alarms.

mod rounds;

pub use rounds::Intervals;

use super::peer_hashes::{HashRequests, RequestOptions};
use crate::{Context, Outputs, Response, members};
use member::{
    InternalRequester, Member,
    reader::{Pace, ReadJob},
};
use mvcc::{HashJob, HashKv};
use notation::hex;
use rounds::{Kind, NOBODY, PeerHashes, Query, Rounds, Step};
use std::mem;
use units::{MemberId, Time};

/// Identifies the corruption check's linearizable read and its hash job among the member's outputs.
const TOKEN: u64 = InternalRequester::CorruptionCheck.token();
/// The timeout of a hash request. It is long because the peer reads its whole database.
const HASH_TIMEOUT_MS: u64 = 30_000;

#[derive(Debug)]
pub struct CorruptionCheck {
    rounds: Rounds,
    requests: HashRequests,
    hashes: PeerHashes,
}

impl CorruptionCheck {
    pub fn new(intervals: Intervals, member: &Member, now: Time) -> CorruptionCheck {
        let rounds = Rounds::new(member.settings().member_id, intervals, now);
        CorruptionCheck { rounds, requests: HashRequests::default(), hashes: PeerHashes::new() }
    }

    /// Starts a check if one is due.
    pub fn tick(&mut self, cx: &mut Context<'_>, out: &mut Outputs) {
        let leads_others = cx.member.consensus().is_leader() && cx.member.state().members().len() > 1;
        let compactions = cx.member.state().mvcc().compaction_hashes();
        if let Some(ask) = self.rounds.poll(cx.now, leads_others, compactions) {
            self.fetch(ask, cx, out);
        }
    }

    pub fn on_own_hash(&mut self, hash: HashKv, cx: &mut Context<'_>, out: &mut Outputs) {
        let step = self.rounds.own_hash(hash);
        self.advance(step, cx, out);
    }

    pub fn on_response(&mut self, token: u64, response: &Response, cx: &mut Context<'_>, out: &mut Outputs) {
        let Some((peer, hash)) = self.requests.on_response(token, response) else { return };
        self.hashes.insert(peer, hash);
        if self.requests.is_complete() {
            let step = self.rounds.peer_hashes(mem::take(&mut self.hashes));
            self.advance(step, cx, out);
        }
    }

    /// Handles the outcome of the linearizable read that a periodic corruption check makes, once the member has reported
    /// it. The check continues if the read has succeeded, and is abandoned if a leader change aborted the read.
    ///
    /// Call this before the client API handles the member's outputs. It removes this read from them, because no client
    /// request is waiting for it.
    pub fn take_read(&mut self, cx: &mut Context<'_>, out: &mut Outputs) {
        match cx.jobs.take_read(TOKEN) {
            Some(true) => {
                let step = self.rounds.read();
                self.advance(step, cx, out);
            }
            Some(false) => self.rounds.give_up(),
            None => {}
        }
    }

    fn fetch(&mut self, ask: Query, cx: &mut Context<'_>, out: &mut Outputs) {
        let mvcc = cx.member.state().mvcc();
        match ask {
            // Skip the corruption check if all keys are deleted and the store has been compacted. The hash of such a
            // store includes the rows that the compaction has yet to delete, so healthy members may have different
            // hashes.
            Query::OwnHash if mvcc.keys_live() == 0 && mvcc.compact_revision() > 0 => self.rounds.give_up(),
            Query::PeerHashes { revision } => self.ask_peers(revision, cx, out),
            Query::Read => cx.member.read(TOKEN),
            Query::OwnHash => match cx.member.state_mut().hash_kv(0) {
                Ok(HashJob::Done(hash)) => self.on_own_hash(hash, cx, out),
                Ok(HashJob::Work(work)) => {
                    cx.jobs.reads.push(ReadJob::HashKv { tag: TOKEN, work, pace: Pace::Prompt })
                }
                Err(_) => self.rounds.give_up(),
            },
        }
    }

    fn ask_peers(&mut self, revision: i64, cx: &Context<'_>, out: &mut Outputs) {
        let peers = members::peers(cx.member).map(|peer| (peer.id, &peer.peer_urls[..]));
        self.requests = HashRequests::send(peers, revision, RequestOptions::prompt(HASH_TIMEOUT_MS), cx, out);
        self.hashes.clear();

        // The last peer may have been removed since the check started.
        if self.requests.is_complete() {
            self.rounds.give_up();
        }
    }

    fn advance(&mut self, step: Option<Step>, cx: &mut Context<'_>, out: &mut Outputs) {
        match step {
            None => {}
            Some(Step::Next(ask)) => self.fetch(ask, cx, out),
            Some(Step::Over { corrupt, checked, kind }) => {
                log_verdict(kind, checked, &corrupt);
                for id in corrupt {
                    cx.member.raise_corrupt(id);
                }
            }
        }
    }
}

fn log_verdict(kind: Kind, checked: usize, corrupt: &[MemberId]) {
    match kind {
        Kind::Periodic => log::info!("number-of-peers-checked" = checked; "finished peer corruption check"),
        Kind::Compaction => {
            log::info!("number-of-hashes-checked" = checked; "finished compaction hash check")
        }
    }

    for &id in corrupt {
        match kind {
            Kind::Periodic => log::warn!("peer-id":% = hex(id); "found hash mismatch"),
            Kind::Compaction => log::error!(
                "peer-ids":% = hex(id), "quorum-exist" = id != NOBODY; "Detected compaction hash mismatch"
            ),
        }
    }
}
