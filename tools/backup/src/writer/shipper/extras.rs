//! The objects of a branch besides its log: first its notes, then the parts of the base, and then a hash of the live
//! member every hour and at the end. The hourly hashes are compared with the peers' until the chain has a note with the
//! result.

use std::{collections::VecDeque, os::unix::fs::FileExt as _, sync::Arc, time::Duration};

use follow::{Base, Hash, Probe};
use session::logging::TOOL as LOGGER;
use units::{Index, MemberId};

use crate::{
    catalog::LogBranch,
    error::Error,
    format::name::{ChainName, Kind, Note, Object},
    writer::{
        comparison::{HashVerdict, compared_hash},
        context::{Context, Job, discard},
        reports::Activity,
        upload::Upload,
    },
};

/// A hash makes the member read its whole database.
const HASH_INTERVAL: Duration = Duration::from_secs(3600);
const HASH_RETRY_PAUSE: Duration = Duration::from_secs(30);

type HashJob = Job<Result<Option<(Hash, HashVerdict)>, Error>>;

#[derive(Default)]
pub struct Extras {
    upload: Upload,
    /// The notes that have not been sent yet.
    notes: VecDeque<Note>,
    /// Set until all parts are stored.
    base: Option<Parts>,
    /// Stored bytes of the base.
    base_bytes: u64,
    hash_due: Duration,
    asking: Option<HashJob>,
    hash: Option<PendingHash>,
    /// True once the last hash has been asked for.
    is_ending: bool,
    /// True if another member gave the base. A fault of this member then says nothing about it.
    is_base_foreign: bool,
    /// The verdict that the chain has as a note, which may not be stored yet.
    noted: Option<HashVerdict>,
}

/// A hash that waits until all entries that it covers are stored.
struct PendingHash {
    hash: Hash,
    /// The commit index of the first probe after the hash; `None` until then.
    index: Option<Index>,
}

struct Parts {
    base: Arc<Base>,
    stored: u32,
    count: u32,
}

impl Extras {
    pub fn with_base(base: Base, cx: &Context) -> Extras {
        let count = base.bytes.div_ceil(cx.settings.object_bytes as u64) as u32;
        Extras { base: Some(Parts { base: Arc::new(base), stored: 0, count }), ..Extras::default() }
    }

    pub fn after(branch: &LogBranch, member_id: MemberId, cx: &Context) -> Extras {
        let age = match branch.hashes().last().map(|hash| hash.kind) {
            Some(Kind::Hash { time, .. }) => cx.host.now().duration_since(time).unsigned_abs(),
            _ => HASH_INTERVAL,
        };
        let hash_due = cx.host.uptime() + HASH_INTERVAL.saturating_sub(age);

        Extras {
            base_bytes: branch.base.iter().map(|part| part.stored_bytes).sum(),
            hash_due,
            is_base_foreign: branch.first().writer != member_id,
            noted: branch.is_agreed.then_some(HashVerdict::Agreed),
            ..Extras::default()
        }
    }

    pub fn add_note(&mut self, note: Note) {
        self.notes.push_back(note);
    }

    /// Asks for the hash at the branch's last revision, in place of any that is on its way.
    pub fn end(&mut self, cx: &Arc<Context>, revision: i64) {
        self.hash = None;
        self.is_ending = true;
        self.asking = Some(Job::start(cx, move |cx| compared_hash(&*cx.member, revision, false)));
    }

    /// Drops a hash that is on its way, since it may cover entries that the log has replaced. The next one is due at once.
    pub fn discard_hash(&mut self) {
        if self.asking.is_some() || self.hash.is_some() {
            self.asking = None;
            self.hash = None;
            self.hash_due = Duration::ZERO;
        }
    }

    /// True while the last hash is on its way.
    pub fn is_ending(&self) -> bool {
        self.is_ending && (self.asking.is_some() || self.hash.is_some() || !self.has_stored_all())
    }

    /// True only once the note is stored, because the branch may end at once.
    pub fn is_base_outvoted(&self) -> bool {
        self.noted == Some(HashVerdict::Outvoted) && self.has_stored_all()
    }

    fn has_stored_all(&self) -> bool {
        self.notes.is_empty() && self.upload.is_idle()
    }

    pub fn is_base_stored(&self) -> bool {
        self.base.is_none()
    }

    pub fn parts_left(&self) -> u32 {
        self.base.as_ref().map_or(0, |parts| parts.count - parts.stored)
    }

    pub fn base_bytes(&self) -> u64 {
        self.base_bytes
    }

    /// Returns true if a hash was stored. The last part of the base waits until `may_complete` is true.
    pub fn step(
        &mut self,
        cx: &Arc<Context>,
        chain: ChainName,
        tip: Option<Object>,
        probe: Option<&Probe>,
        may_complete: bool,
    ) -> Result<bool, Error> {
        let stored = self.upload.poll(cx)?.filter(|object| !matches!(object.kind, Kind::Note(_)));
        if self.upload.is_idle()
            && let Some(note) = self.notes.pop_front()
        {
            self.upload.start(cx, chain, Kind::Note(note), || Ok(Vec::new()));
        }

        if self.base.is_some() {
            self.step_base(cx, chain, stored, may_complete && tip.is_some());
            return Ok(false);
        }

        if let Some(tip) = tip {
            self.step_hash(cx, tip, probe);
        }
        Ok(stored.is_some())
    }

    fn step_base(&mut self, cx: &Arc<Context>, chain: ChainName, stored: Option<Object>, may_complete: bool) {
        let Some(parts) = &mut self.base else { return };
        if let Some(part) = stored {
            parts.stored += 1;
            self.base_bytes += part.stored_bytes;
        }

        if parts.stored == parts.count {
            log::info!(target: LOGGER, chain:% = chain, "stored-bytes" = self.base_bytes; "stored the base");
            discard(cx, self.base.take());
        } else if self.upload.is_idle() && (may_complete || parts.stored + 1 < parts.count) {
            let base = parts.base.clone();
            let kind = Kind::Base { part: parts.stored + 1, parts: parts.count };
            let offset = u64::from(parts.stored) * cx.settings.object_bytes as u64;
            let bytes = (base.bytes - offset).min(cx.settings.object_bytes as u64) as usize;
            self.upload.start(cx, chain, kind, move || {
                let mut content = vec![0; bytes];
                base.snapshot
                    .file
                    .read_exact_at(&mut content, offset)
                    .map_err(|error| base.snapshot.failed(error))?;
                Ok(content)
            });
        }
    }

    /// Notes the verdict on the base. Refuses a contradicted hash, which would fail the verification of a right chain.
    fn accept(&mut self, cx: &Context, hash: Hash, verdict: HashVerdict) -> Result<Hash, Error> {
        let (note, outcome) = match verdict {
            HashVerdict::Unknown => return Ok(hash),
            HashVerdict::Agreed => (Note::Agreed, Ok(hash)),
            HashVerdict::Disputed | HashVerdict::Outvoted if self.is_base_foreign => {
                return Err(Error::Contradicted);
            }
            HashVerdict::Disputed | HashVerdict::Outvoted => {
                (Note::Differs(cx.host.now()), Err(Error::Contradicted))
            }
        };

        if self.noted.is_none() {
            self.noted = Some(verdict);
            self.add_note(note);
        }
        outcome
    }

    fn step_hash(&mut self, cx: &Arc<Context>, tip: Object, probe: Option<&Probe>) {
        let now = cx.host.uptime();
        if let Some(Probe { commit, .. }) = probe.copied() {
            match &mut self.hash {
                // The branch gets no further entries, but the probe shows that the hash is of this history.
                Some(pending) if self.is_ending => pending.index = Some(Index::ZERO),
                Some(pending) => pending.index = pending.index.or(Some(commit)),
                None if !self.is_ending && self.asking.is_none() && now >= self.hash_due => {
                    let asks_peers = self.noted.is_none();
                    self.asking = Some(Job::start(cx, move |cx| compared_hash(&*cx.member, 0, asks_peers)));
                }
                None => {}
            }
        }

        if let Some(answer) = Job::finish(&mut self.asking) {
            self.hash_due =
                now + if matches!(answer, Ok(Some(_))) { HASH_INTERVAL } else { HASH_RETRY_PAUSE };
            let accepted = answer
                .and_then(|judged| judged.map(|(hash, verdict)| self.accept(cx, hash, verdict)).transpose());
            self.hash =
                cx.check(Activity::Hash, accepted).flatten().map(|hash| PendingHash { hash, index: None });
        }

        let is_covered = |PendingHash { hash, index }: &mut PendingHash| {
            hash.revision <= tip.range().revision
                && index.is_some_and(|index| index <= tip.range().last.index)
        };
        if self.upload.is_idle()
            && let Some(PendingHash { hash, .. }) = self.hash.take_if(is_covered)
        {
            let kind = Kind::Hash { time: tip.range().until, at: tip.digest };
            let content = serde_json::to_vec(&hash).expect("a hash has only numbers");
            self.upload.start(cx, tip.chain, kind, move || Ok(content.clone()));
        }
    }
}
