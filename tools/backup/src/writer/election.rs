//! Chooses the one host that writes the backup.
//!
//! There is no lock, and the hosts exchange no messages. Each lists the store in *rounds*, and applies the same rules. A
//! writer stores a log object every few seconds, which serves as its heartbeat: it is *active* until none has appeared
//! for [`WRITER_TIMEOUT`], by the observer's own clock. Two writers at once cost only space, since no object is ever
//! overwritten.
//!
//! 1. A standby stays one while a writer of its cluster is active. Otherwise it takes over.
//! 2. Between two writers of one cluster, a restorable chain wins, and then the lower member ID.
//! 3. A standby does not take over while another cluster writes to the store.
//! 4. Between the writers of two clusters, the older chain wins.
//!
//! A round refreshes the [`Listing`], asks [`ChainClassifier`] which cluster each active writer belongs to, and passes
//! that to [`decide`], which has the rules. [`Takeover`] then chooses between resuming a chain and starting one.

mod advice;
mod classifier;
mod decision;
mod foreign_writer;
mod listing;
mod takeover;
mod watched;

use follow::Probe;
use notation::hex;
use session::logging::TOOL as LOGGER;
use units::MemberId;

pub use advice::{Advice, Resumption};
pub use decision::Role;
pub use watched::WRITER_TIMEOUT;

use super::{
    ancestry::{self, ClusterTokens},
    context::Context,
    maintenance::ChainHealth,
    reports::Activity,
};
use crate::{
    catalog::Chain,
    error::Error,
    format::name::{ChainName, Note},
};
use classifier::{ActiveWriters, ChainClassifier};
use decision::{Decision, ElectionFacts, decide, prevailing_peer};
use foreign_writer::ForeignWriter;
use listing::{Listing, Scope};
use takeover::Takeover;

/// The state that one host keeps from round to round.
#[derive(Default)]
pub struct WriterElection {
    listing: Listing,
    classifier: ChainClassifier,
    takeover: Takeover,
    /// See [`ElectionFacts::unsure_rounds`].
    unsure_rounds: u64,
    foreign_writer: Option<ForeignWriter>,
    /// The member ID of the writer for which this host stands by, so that only a change is logged.
    deferring_to: Option<MemberId>,
    noted: Option<NoteInputs>,
}

/// The inputs from which this host has last stored its notes. Only a change in them calls for more notes.
#[derive(PartialEq)]
struct NoteInputs {
    chain: ChainName,
    newest_chain: ChainName,
    cluster: ClusterTokens,
}

impl WriterElection {
    /// A chain of another cluster that has run beside this one.
    pub fn foreign_chain(&self) -> Option<ChainName> {
        self.foreign_writer.as_ref().filter(|writer| writer.is_lasting()).map(|writer| writer.chain)
    }

    /// Runs one round. It blocks on the store and the member.
    pub fn run_round(&mut self, cx: &Context, role: Role) -> Result<Advice, Error> {
        // A host that may not list the store cannot see other writers, so it always writes its own chains.
        if cx.settings.is_write_only {
            return Ok(Advice::StartChain);
        }

        let Some((probe, active)) = self.observe(cx, role)? else { return Ok(Advice::Wait) };
        self.foreign_writer = ForeignWriter::observe(self.foreign_writer.take(), active.growing_foreign, cx);
        self.unsure_rounds = if active.has_unknown { self.unsure_rounds + 1 } else { 0 };
        let decision = decide(&ElectionFacts {
            role,
            member_id: probe.member_id,
            active: &active,
            unsure_rounds: self.unsure_rounds,
            foreign_writer: self.foreign_writer.as_ref(),
            now: cx.host.uptime(),
        });

        self.report_verified(cx, probe.cluster_id);
        let deferred_to = self.deferring_to.take();
        match decision {
            Decision::Wait => Ok(Advice::Wait),
            Decision::Yield(chain) => Ok(Advice::Yield(chain)),
            Decision::StandBy(peer) => {
                self.add_notes(cx, peer.chain, &probe, &ClusterTokens::of_host(cx));
                self.deferring_to = Some(peer.member_id);
                if self.deferring_to != deferred_to {
                    log::info!(target: LOGGER, writer:% = hex(peer.member_id), chain:% = peer.chain; "standing by");
                }
                cx.reports.on_shipped(active.shipped, cx.host.uptime());
                Ok(Advice::StandBy)
            }
            Decision::KeepWriting(chain) => {
                self.add_notes(cx, chain, &probe, &ClusterTokens::of_cluster(cx));
                Ok(self.advise_writer(chain))
            }
            Decision::TakeOver { may_resume } => self.takeover.advise(cx, &mut self.listing, may_resume),
        }
    }

    /// Lists as much of the store as the decision needs. Returns `None` if the member does not respond.
    fn observe(&mut self, cx: &Context, role: Role) -> Result<Option<(Probe, ActiveWriters)>, Error> {
        if self.listing.scope == Scope::Newest {
            let Some((probe, active)) = self.list(cx, role)? else { return Ok(None) };
            // The newest chain is enough to stand by. But if it names no predecessor, the older chains are needed too:
            // this host may be the only one that can add that link.
            if prevailing_peer(&active, role, probe.member_id).is_some_and(|peer| peer.is_linked) {
                return Ok(Some((probe, active)));
            }
            self.listing.scope = Scope::Widened;
        }

        let observed = self.list(cx, role)?;
        if observed.is_some() {
            self.listing.scope = Scope::Recent;
        }
        Ok(observed)
    }

    fn list(&mut self, cx: &Context, role: Role) -> Result<Option<(Probe, ActiveWriters)>, Error> {
        self.listing.refresh(cx, role.chain())?;
        // Probe after listing. The commit index then covers every listed entry of this cluster, so an entry beyond it
        // must be another cluster's.
        let Ok(probe) = cx.member.probe() else { return Ok(None) };
        let active = self.classifier.active_writers(cx, &self.listing, &probe, role.chain())?;
        Ok(Some((probe, active)))
    }

    fn report_verified(&self, cx: &Context, cluster_id: u64) {
        let is_sound = |chain: &&Chain| chain.name.cluster_id == cluster_id && chain.unsound().is_none();
        if let Some(time) = self.listing.iter().filter(is_sound).filter_map(Chain::verified).max() {
            cx.reports.on_verified(time);
        }
    }

    /// Links `own`, the chain that this cluster is writing, to the predecessors for which this host has evidence.
    fn add_notes(&mut self, cx: &Context, own: ChainName, probe: &Probe, cluster: &ClusterTokens) {
        let chains: Vec<&Chain> = self.listing.iter().filter(|chain| !chain.is_unfinished()).collect();
        let state = chains.last().map(|newest| NoteInputs {
            chain: own,
            newest_chain: newest.name,
            cluster: cluster.clone(),
        });
        if state != self.noted
            && let Some(chain) = chains.iter().find(|chain| chain.name == own)
            && let Some(notes) = ancestry::missing_notes(cx, &chains, chain, probe, cluster)
            && notes.iter().all(|note| cx.check(Activity::Note, cx.archive.note(own, *note)).is_some())
        {
            self.noted = state;
        }
    }

    fn advise_writer(&self, name: ChainName) -> Advice {
        let chain = self.listing.iter().find(|chain| chain.name == name && chain.base().is_ok());
        let chain_health = match chain {
            None => ChainHealth::ObjectsMissing,
            Some(chain) if chain.unsound().is_some() => ChainHealth::Damaged,
            Some(_) => ChainHealth::Sound,
        };

        let is_base_wanted =
            chain.is_some_and(|chain| chain.notes().any(|note| matches!(note, Note::BaseWanted(_))));
        Advice::KeepWriting { chain: name, chain_health, is_base_wanted }
    }
}
