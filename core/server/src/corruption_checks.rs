//! Runs the corruption checks: fetches the hashes that [`member::corruption`] asks for, logs its verdicts and raises
//! the alarms.

use crate::peer_requests::PeerRequests;
use member::{
    Member, Outputs,
    corruption::{Corruption, Kind, NOBODY, PeerHashes, Query, Step},
    reader::ReadJob,
};
use mvcc::{HashJob, HashKv};
use notation::hex;

/// Identifies a check's linearizable read and its hash job. The API never uses this value.
pub const TOKEN: u64 = api::SERVER_TOKENS.start;

/// The state of the checks, together with the parts of the server that they use.
pub struct CorruptionChecks<'a> {
    pub rounds: &'a mut Corruption,
    pub member: &'a mut Member,
    pub requests: &'a mut PeerRequests,
    pub out: &'a mut Outputs,
}

impl CorruptionChecks<'_> {
    /// Starts a check if one is due.
    pub fn tick(&mut self, now_ms: u64) {
        let leads_others = self.member.consensus().is_leader() && self.member.state().members().len() > 1;
        let compactions = self.member.state().mvcc().compaction_hashes();
        if let Some(ask) = self.rounds.poll(now_ms, leads_others, compactions) {
            self.fetch(ask);
        }
    }

    pub fn on_local_hash(&mut self, hash: HashKv) {
        let step = self.rounds.own_hash(hash);
        self.advance(step);
    }

    pub fn on_peer_hashes(&mut self, hashes: PeerHashes) {
        let step = self.rounds.peer_hashes(hashes);
        self.advance(step);
    }

    /// Handles the outcome of the check's linearizable read, if the member has reported it. The check continues if the
    /// read is confirmed, and is abandoned if a leader change aborted the read.
    ///
    /// Call this before the API handles the member's outputs. It removes [`TOKEN`] from them, which belongs to no
    /// client call.
    pub fn take_read(&mut self) {
        let take = |tokens: &mut Vec<u64>| {
            tokens.iter().position(|token| *token == TOKEN).map(|at| tokens.remove(at)).is_some()
        };
        if take(&mut self.out.cut_off) {
            self.rounds.give_up();
        }
        if take(&mut self.out.readable) {
            let step = self.rounds.read();
            self.advance(step);
        }
    }

    fn fetch(&mut self, ask: Query) {
        match ask {
            Query::PeerHashes { revision } => {
                // The last peer may have been removed since the check started.
                if !self.requests.survey_hashes(revision, self.member) {
                    self.rounds.give_up();
                }
            }
            Query::Read => self.member.read(TOKEN),
            Query::OwnHash => match self.member.state_mut().hash_kv(0) {
                Ok(HashJob::Done(hash)) => self.on_local_hash(hash),
                Ok(HashJob::Work(work)) => self.out.reads.push(ReadJob::HashKv { tag: TOKEN, work }),
                Err(_) => self.rounds.give_up(),
            },
        }
    }

    fn advance(&mut self, step: Option<Step>) {
        match step {
            None => {}
            Some(Step::Next(ask)) => self.fetch(ask),
            Some(Step::Over { corrupt, checked, kind }) => {
                log_verdict(kind, checked, &corrupt);
                corrupt.into_iter().for_each(|id| self.member.raise_corrupt(id));
            }
        }
    }
}

fn log_verdict(kind: Kind, checked: usize, corrupt: &[u64]) {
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
