//! Lists the store, and advises a host to stand by, to continue a line, or to begin a chain.
//!
//! A line is *active* while its tip keeps changing, by this host's own clock. A host stands by only for an active line
//! whose last entry is in its member's log. If two hosts write, the one with the higher member ID stands down. A host does not
//! begin beside an active line of another cluster, and if two clusters write, the one with the newer chain stands down.
//!
//! A survey refreshes the [`Listing`], sorts its lines by [`Kinship`], and passes these facts to [`decide`].

mod advice;
mod decision;
mod kinship;
mod listing;
mod rival;
mod takeover;
mod watched;

use ctl::TOOL_LOGGER as LOGGER;
use follow::Probe;
use notation::hex;

pub use advice::{Advice, Resumption};
pub use decision::Role;
pub use watched::STALE;

use super::{
    chores::Finding,
    context::Context,
    descent::{self, Identity},
    reports::Activity,
};
use crate::{
    catalog::Chain,
    error::Error,
    format::name::{ChainName, Note},
};
use decision::{Decision, Facts, decide, prevailing_peer};
use kinship::{Active, Kinship};
use listing::{Listing, Scope};
use rival::Rival;
use takeover::Takeover;

#[derive(Default)]
pub struct Lookout {
    listing: Listing,
    kinship: Kinship,
    takeover: Takeover,
    /// See [`Facts::unsure_surveys`].
    unsure_surveys: u64,
    rival: Option<Rival>,
    /// The writer for which this host stands by.
    deferring_to: Option<u64>,
    /// The chain that has got this host's notes, the newest chain at that time, and the tokens in the notes.
    noted: Option<(ChainName, ChainName, Identity)>,
}

impl Lookout {
    /// A chain of another cluster that has run beside this one.
    pub fn rival(&self) -> Option<ChainName> {
        self.rival.as_ref().filter(|rival| rival.is_lasting()).map(|rival| rival.chain)
    }

    pub fn survey(&mut self, cx: &Context, role: Role) -> Result<Advice, Error> {
        if cx.settings.is_write_only {
            return Ok(Advice::Found);
        }
        let Some((probe, active)) = self.observe(cx, role)? else { return Ok(Advice::Wait) };
        self.rival = Rival::observe(self.rival.take(), active.growing, cx);
        self.unsure_surveys = if active.has_unknown { self.unsure_surveys + 1 } else { 0 };
        let decision = decide(&Facts {
            role,
            member_id: probe.member_id,
            active: &active,
            unsure_surveys: self.unsure_surveys,
            rival: self.rival.as_ref(),
            now: cx.host.uptime(),
        });

        self.report_verified(cx, probe.cluster_id);
        let deferred_to = self.deferring_to.take();
        match decision {
            Decision::Wait => Ok(Advice::Wait),
            Decision::Yield(chain) => Ok(Advice::Yield(chain)),
            Decision::StandBy(peer) => {
                self.add_notes(cx, peer.chain, &probe, &Identity::of_host(cx));
                self.deferring_to = Some(peer.member_id);
                if self.deferring_to != deferred_to {
                    log::info!(target: LOGGER, writer:% = hex(peer.member_id), chain:% = peer.chain; "standing by");
                }
                cx.reports.on_shipped(active.shipped, cx.host.uptime());
                Ok(Advice::StandBy)
            }
            Decision::KeepWriting(chain) => {
                self.add_notes(cx, chain, &probe, &Identity::of_cluster(cx));
                Ok(self.report(chain))
            }
            Decision::TakeOver { may_resume } => self.takeover.advise(cx, &mut self.listing, may_resume),
        }
    }

    /// Lists as much of the store as the decision needs. Returns `None` if the member does not respond.
    fn observe(&mut self, cx: &Context, role: Role) -> Result<Option<(Probe, Active)>, Error> {
        if self.listing.scope == Scope::Newest {
            let Some((probe, active)) = self.list(cx, role)? else { return Ok(None) };
            // Without a link, this host may be the only one that can tell which chain the peer's follows.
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

    fn list(&mut self, cx: &Context, role: Role) -> Result<Option<(Probe, Active)>, Error> {
        self.listing.refresh(cx, role.chain())?;
        // The probe follows the listing, so its commit index covers every line of this history.
        let Ok(probe) = cx.member.probe() else { return Ok(None) };
        let active = self.kinship.active_lines(cx, &self.listing, &probe, role.chain())?;
        Ok(Some((probe, active)))
    }

    fn report_verified(&self, cx: &Context, cluster_id: u64) {
        let is_sound = |chain: &&Chain| chain.name.cluster_id == cluster_id && chain.unsound().is_none();
        if let Some(time) = self.listing.iter().filter(is_sound).filter_map(Chain::verified).max() {
            cx.reports.on_verified(time);
        }
    }

    /// Adds what this host knows of the descent of its cluster's present chain, again whenever a chain or a token has appeared.
    fn add_notes(&mut self, cx: &Context, own: ChainName, probe: &Probe, identity: &Identity) {
        let chains: Vec<&Chain> = self.listing.iter().filter(|chain| !chain.is_unfinished()).collect();
        let state = chains.last().map(|newest| (own, newest.name, identity.clone()));
        if state != self.noted
            && let Some(chain) = chains.iter().find(|chain| chain.name == own)
            && let Some(notes) = descent::missing_notes(cx, &chains, chain, probe, identity)
            && notes.iter().all(|note| cx.check(Activity::Note, cx.archive.note(own, *note)).is_some())
        {
            self.noted = state;
        }
    }

    fn report(&self, name: ChainName) -> Advice {
        let chain = self.listing.iter().find(|chain| chain.name == name && chain.base().is_ok());
        let finding = chain.map_or(Finding::Incomplete, |chain| {
            if chain.unsound().is_some() { Finding::Damaged } else { Finding::Sound }
        });
        let is_base_wanted =
            chain.is_some_and(|chain| chain.notes().any(|note| matches!(note, Note::BaseWanted(_))));
        Advice::Report { chain: name, finding, is_base_wanted }
    }
}
