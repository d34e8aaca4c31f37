//! Answers whether this process is the real member, and whether its cluster is the real cluster.
//!
//! IDs alone prove neither: a copied disk has the same member ID, and the same flags give the same cluster ID. These are
//! all the questions, including those that the crate `auto` asks for a member under `--initial-cluster-state=auto`:
//!
//! | question | asked in | if so, the member | its data |
//! |---|---|---|---|
//! | Does another process answer at this member's URLs? | [`clones`], [`verdict`] | exits; under `auto`, joins again | stays; under `auto`, is set aside |
//! | Does that other process have another cluster token? | [`clones`], [`verdict`] | exits | stays |
//! | Has it moved, while its cluster runs with another cluster token? | [`copies`] | exits | stays |
//! | Has it bootstrapped alone, while a member of its earlier cluster still runs? | [`unknown_callers`] | exits | stays |
//! | Has it just bootstrapped, while a peer knows it from an earlier run? | [`prior_run`] | starts over as a member without data | has only the bootstrap, and is deleted |
//! | Was it restored, while its cluster went on? | [`prior_run`] | exits | stays |
//! | Was it restored with other keys than a majority? | [`crate::restored`] | exits | stays |
//! | Has the cluster removed it? | `auto`: `host_poller` | under `auto`, joins again, unless its data is just restored; otherwise exits | is set aside if it joins again |
//! | Has it founded a cluster that has never had a leader, and cannot elect one or is overtaken by another? | `auto`: `host_poller` | starts over | is set aside |
//! | Was its cluster recovered elsewhere, with no acknowledged write known or suspected to be missing? | `auto`: `rivalry` | joins again | is set aside |
//! | Was its cluster recovered elsewhere, perhaps without some? | `auto`: `rivalry` | reports a dispute | stays |
//! | Has an operator kept a rival cluster? | `auto`: `rivalry`, `lineage` | joins again | is set aside |
//!
//! Apart from these, a member gives up data only in a [`crate::repair`] of damaged files. It never does so merely
//! because its peers are silent.

mod clones;
mod copies;
mod prior_run;
mod unknown_callers;
mod verdict;

pub use prior_run::PriorRunCheck;
pub use verdict::Verdict;

use crate::{Context, Findings, Outputs, Response, status::Process};
use clones::{CloneCheck, Relay};
use copies::CopyCheck;
use member::{Fault, Member};
use units::Time;
use unknown_callers::UnknownCallers;

/// The checks, run for the whole life of the process, that this process is the real member and that its cluster is the
/// real cluster. [`PriorRunCheck`] is not here, because it ends earlier.
#[derive(Debug)]
pub struct Identity {
    pub clones: CloneCheck,
    copies: CopyCheck,
    pub relay: Relay,
    pub unknown_callers: UnknownCallers,
}

impl Identity {
    pub fn new(process: &Process, findings: &Findings, member: &Member, now: Time) -> Identity {
        Identity {
            clones: CloneCheck::new(member),
            copies: CopyCheck::default(),
            relay: Relay::default(),
            unknown_callers: UnknownCallers::new(process, findings, member, now),
        }
    }

    /// Advances the checks that this process is the real member, and does not run on a copy of the member's disk. They
    /// also run while corrupt files are being repaired. Fails if the data was copied from a cluster with another cluster
    /// token.
    pub fn check_member(
        &mut self,
        process: &Process,
        cx: &mut Context<'_>,
        out: &mut Outputs,
    ) -> Result<(), Fault> {
        self.copies.tick(process, cx, out)?;
        if let Some(urls) = self.clones.original_of_copy() {
            return Err(Fault::Copy { original: urls.join(",") });
        }

        self.clones.tick(process, cx, out);
        Ok(())
    }

    pub fn on_response(
        &mut self,
        token: u64,
        response: &Response,
        process: &Process,
        cx: &mut Context<'_>,
        out: &mut Outputs,
    ) {
        self.clones.on_response(token, response, process, cx, out);
        self.copies.on_response(token, response, process, cx);
        self.relay.on_response(token, response, out);
        self.unknown_callers.on_response(token, response, process, cx, out);
    }

    #[inline]
    pub fn verdict(&self, process: &Process, member: &Member) -> Verdict {
        self.clones.verdict(process, member)
    }
}
