//! Chooses between continuing a branch and beginning a chain, once no other host writes.
//!
//! A new writer continues a branch if its member's log holds the last entry with the same index, term and request ID.
//! The cluster ID proves nothing, since it can survive a restore. A new base at each restart would cost a snapshot, and
//! leave a gap.

use follow::{Lost, Tail};
use jiff::SignedDuration;
use notation::hex;
use session::logging::TOOL as LOGGER;

use super::{
    advice::{Advice, Resumption},
    listing::Listing,
};
use crate::{
    catalog::MARK_GAP_MAX, error::Error, format::name::Digest, moment::show, writer::context::Context,
};

/// A host whose log lacks the end of a branch leaves it to the others for this long. A new base would leave a gap.
const TAKEOVER_DELAY: SignedDuration = SignedDuration::from_secs(50);
/// It also waits for this many rounds. After an outage of the store or of all hosts, the others have had no time yet.
const TAKEOVER_ROUNDS: u32 = 3;

#[derive(Default)]
pub struct Takeover {
    waiting: Option<Deferral>,
}

/// A tip that this host cannot continue, and the number of rounds for which it has left it to the others.
#[derive(Clone, Copy)]
struct Deferral {
    tip: Digest,
    rounds: u32,
}

impl Takeover {
    /// Continues the branch that reaches furthest, if the member's log holds its end.
    pub fn advise(&mut self, cx: &Context, listing: &mut Listing, may_resume: bool) -> Result<Advice, Error> {
        // Check that the log on disk belongs to the member that answers.
        let end = cx.log.end()?;
        let probe = cx.member.probe()?;
        end.check(&probe)?;

        let own =
            listing.chains.values_mut().filter(|watched| watched.chain.name.cluster_id == probe.cluster_id);
        // Skip a chain whose base differs from the peers' data. Its predecessor may still be resumed, which leaves no
        // gap.
        let own = own.filter(|watched| !watched.chain.differs());
        let branches = own.filter_map(|watched| Some((watched.chain.best_branch()?, watched)));
        let Some((listed_branch, watched)) = branches.max_by_key(|(branch, _)| branch.reach()) else {
            return Ok(Advice::StartChain);
        };

        // Objects may have been deleted since they were listed, or written with earlier times.
        if watched.reload(cx)? {
            return Ok(Advice::Wait);
        }

        let chain = &watched.chain;
        let Some(branch) = chain.best_branch().filter(|branch| {
            !branch.is_unsound && chain.branches().iter().all(|branch| branch.flaw.is_none())
        }) else {
            cx.reports.on_gap(listed_branch.tip(), "the chain is corrupted");
            return Ok(Advice::StartChain);
        };

        let tip = branch.tip();
        let last = branch.last();
        if last.until.duration_since(probe.time) > MARK_GAP_MAX {
            log::warn!(
                target: LOGGER, chain:% = tip.chain, time:% = show(last.until), writer:% = hex(last.writer);
                "skewed clock: the backup ends in this machine's future"
            );
        }

        let rounds = match self.waiting {
            Some(waiting) if waiting.tip == tip.digest => waiting.rounds,
            _ => 0,
        };
        let is_early =
            rounds < TAKEOVER_ROUNDS || probe.time.duration_since(last.until).abs() < TAKEOVER_DELAY;

        // Resume after the last object that ends with a request ID. Index and term alone can repeat after a restore.
        let anchor = branch.anchors().next();
        let reason = match anchor.map(|anchor| (anchor, anchor.range().last)) {
            _ if tip.chain.key != cx.archive.keys.id() => "the keys have changed".to_owned(),
            Some((_, start)) if start.index > probe.commit => Lost::Diverged(start.index).to_string(),
            Some((anchor, start)) if may_resume => match Tail::after(&cx.log, start) {
                Ok((tail, _)) => {
                    let resumption =
                        Resumption { branch: chain.branch(anchor), tail, member_id: probe.member_id };
                    return Ok(Advice::ResumeChain(Box::new(resumption)));
                }
                Err(follow::Error::Lost(Lost::Skipped(_) | Lost::Purged(_))) if is_early => {
                    self.waiting = Some(Deferral { tip: tip.digest, rounds: rounds + 1 });
                    return Ok(Advice::Wait);
                }
                Err(follow::Error::Lost(lost)) => lost.to_string(),
                Err(error) => return Err(error.into()),
            },
            _ => "the member's WAL does not follow on from the chain's last entry".to_owned(),
        };

        cx.reports.on_gap(tip, &reason);
        Ok(Advice::StartChain)
    }
}
