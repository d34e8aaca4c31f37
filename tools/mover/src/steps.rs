//! The order in which the rules of a move change. `tests/models/move.pml` checks it.
//!
//! The source goes through *copying*, *fenced*, *moved*, *deleting* and *finished*. The target is *arriving*, and then
//! *arrived*. Invariants:
//! - Only the process that has fenced the source lets the target arrive, with a claim from before that fence.
//! - Any other process reads the source's rule, rewrites the target's, and only then opens the source again.
//!
//! After an error, a call may or may not have had its effect. So each attempt starts from the rules that it finds.

use std::{cell::Cell, collections::BTreeSet, time::Duration};

use client::{Config, EtcdError, method};
use futures_util::{StreamExt as _, TryStreamExt as _, stream, try_join};
use messages::moves::{Report, Rule, Side, Stage};
use proto::{etcdserverpb::LeaseRevokeRequest, keys::KeyRange};
use state::moves::Move;
use terminal::{argument, counted, line, name};
use tokio::time::{Instant, sleep};

use crate::{
    changes::Changes,
    copier::{Copier, LEASES_IN_FLIGHT, difference},
    error::{Error, Result, noun},
    operator::Operator,
    party::{Claim, Party, Rules, delete},
    plan::{self, HEADROOM},
};

/// The tool gives up after this many failed attempts in a row. One that has lasted [`LONG_ATTEMPT`] starts the count again.
const ATTEMPTS_MAX: u32 = 20;
const LONG_ATTEMPT: Duration = Duration::from_secs(600);
const ATTEMPT_PAUSE: Duration = Duration::from_millis(500);
/// The copy has caught up when a round of changes takes less than this time, or has at most this many keys.
const SHORT_ROUND: Duration = Duration::from_millis(150);
const FEW_KEYS: usize = 32;
/// The pause between two rounds while the operator decides, and between two questions to the members.
const POLL_PAUSE: Duration = Duration::from_millis(50);
/// The time that the members get to take a raft snapshot.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);

pub struct Mover<'a> {
    pub source: &'a Party,
    /// The target's settings. `--finish` does without, and `--abort` connects only when it must.
    pub target: Option<Config>,
    pub operator: &'a dyn Operator,
    /// True once a rule shows the move. Until then, an error is not worth another attempt.
    pub has_begun: Cell<bool>,
    /// True while the source may be fenced and the target may not serve, so that nobody serves the prefix.
    pub is_switching: Cell<bool>,
    pub is_confirmed: Cell<bool>,
}

/// A rule as this process has last written it.
struct Held {
    rule: Rule,
    claim: Claim,
}

impl Held {
    fn of(found: &Move) -> Held {
        Held { rule: found.rule.clone(), claim: Claim(found.revision) }
    }

    async fn advance(&self, party: &Party, stage: Stage) -> Result<Held> {
        let rule = Rule { stage, ..self.rule.clone() };
        Ok(Held { claim: party.advance(self.claim, &rule).await?, rule })
    }
}

impl Mover<'_> {
    /// Repeats `attempt` while its errors may pass.
    pub async fn persist(&self, attempt: impl AsyncFn() -> Result<()>) -> Result<()> {
        let mut failures = 0;
        loop {
            let started = Instant::now();
            let Err(error) = attempt().await else { return Ok(()) };
            failures = if started.elapsed() > LONG_ATTEMPT { 1 } else { failures + 1 };
            let may_pass = error.is_passing() && (self.has_begun.get() || matches!(error, Error::Contended));
            if !may_pass || failures == ATTEMPTS_MAX {
                return Err(error);
            }
            self.operator.warn(&format!("{error}; trying again."));
            sleep(ATTEMPT_PAUSE).await;
        }
    }

    async fn connect_target(&self) -> Result<Party> {
        let config = self.target.clone().expect("only --finish has no target");
        Party::connect(Side::Target, self.source.prefix.clone(), config, self.source.cluster.timeout).await
    }

    /// Returns the target's rule of the move that has this ID.
    fn arrival<'r>(&self, rules: &'r Rules, id: u64) -> Option<&'r Move> {
        rules.moves.get(Side::Target, &self.source.prefix).filter(|found| found.rule.id == id)
    }

    /// Begins or resumes the move, up to the switch.
    pub async fn migrate(&self) -> Result<()> {
        let (source, target) = (self.source, &self.connect_target().await?);
        let (ours, theirs) = (source.rules().await?, target.rules().await?);
        let last = ours.moves.get(Side::Source, &source.prefix);
        let arrival = last.and_then(|last| self.arrival(&theirs, last.rule.id));
        let has_returned = || ours.moves.deciding(&source.prefix, source.range().range_end()) != last;
        let departure = last.filter(|last| match last.rule.stage {
            Stage::Finished => !has_returned(),
            stage => stage != Stage::Aborted,
        });

        let stage = |found: Option<&Move>| found.map(|found| found.rule.stage);
        let arriving = arrival.filter(|found| found.rule.stage == Stage::Arriving);
        let moved = match (departure, stage(departure), stage(arrival)) {
            (Some(found), Some(Stage::Fenced), Some(Stage::Arrived)) => {
                Held::of(found).advance(source, Stage::Moved).await?
            }
            (Some(found), Some(Stage::Moved | Stage::Deleting | Stage::Finished), Some(Stage::Arrived)) => {
                Held::of(found)
            }
            (None, ..)
            | (_, Some(Stage::Copying | Stage::Fenced | Stage::Moved), Some(Stage::Arriving))
            | (_, Some(Stage::Copying), None | Some(Stage::Aborted)) => {
                let (from, to) = self.claim(target, [&ours, &theirs], departure, arriving).await?;
                self.transfer(target, from, to).await?
            }
            (Some(found), _, arrived) => return Err(mismatch(found, arrived)),
        };

        self.is_switching.set(false);
        self.has_begun.set(true);
        self.operator.tell(&format!(
            "The target serves {}. Point its clients at {}.",
            name(&source.prefix),
            line(&moved.rule.endpoints)
        ));
        try_join!(self.settle(source), self.settle(target)).map(drop)
    }

    /// Writes both rules, so that the source serves the prefix and no earlier attempt can change anything.
    async fn claim(
        &self,
        target: &Party,
        [ours, theirs]: [&Rules; 2],
        departure: Option<&Move>,
        arriving: Option<&Move>,
    ) -> Result<(Held, Held)> {
        let source = self.source;
        let id = arriving.or(departure).map_or_else(|| fastrand::u64(..1 << 53), |found| found.rule.id);
        let copying = Rule { id, stage: Stage::Copying, endpoints: target.endpoints(), base: 0 };
        if departure.is_none() || arriving.is_none() {
            plan::check_rules(source, ours, id)?;
            plan::check_rules(target, theirs, id)?;
        }
        let begin = async || match departure {
            Some(found) => source.advance(Claim(found.revision), &copying).await,
            None => source.begin(ours, &copying).await,
        };

        let (from, to) = if let Some(found) = arriving {
            self.has_begun.set(true);
            let mut to = Held::of(found);
            if is_outgrown(to.rule.base, ours.revision) {
                to.rule.base = plan::choose_base(ours, theirs).unwrap_or(to.rule.base);
            }
            let to = to.advance(target, Stage::Arriving).await?;
            let from = begin().await?;
            self.is_switching.set(false);
            self.operator.tell(&format!(
                "Resuming the move of {} to {}.",
                name(&source.prefix),
                line(target.endpoints())
            ));
            (from, to)
        } else {
            if let Some(found) = departure.filter(|found| found.rule.endpoints != copying.endpoints) {
                return Err(mismatch(found, None));
            }
            let base = plan::choose_base(ours, theirs)?;
            plan::present(source, target, self.operator).await?;
            self.has_begun.set(true);
            let from = begin().await?;
            let rule = Rule { id, stage: Stage::Arriving, endpoints: source.endpoints(), base };
            (from, Held { claim: target.begin(theirs, &rule).await?, rule })
        };
        Ok((Held { rule: copying, claim: from }, to))
    }

    /// Copies, compares and switches. Returns the source's last rule.
    async fn transfer(&self, target: &Party, from: Held, to: Held) -> Result<Held> {
        let (source, operator) = (self.source, self.operator);
        let (sizes, _) = plan::check_members(source, target).await?;
        let copier = Copier { source, target, claim: to.claim, base: to.rule.base, sizes };
        let mut rounds =
            Rounds { copier: &copier, changes: Changes::follow(source, from.claim.0), reached: from.claim.0 };
        check_base(to.rule.base, from.claim.0)?;

        let (started, total) = (Instant::now(), source.count().await?);
        copier.reconcile(source.range(), rounds.reached, &mut operator.progress("copying", total)).await?;
        operator.tell(&format!("Copied {} in {:.1?}.", counted(total, "key"), started.elapsed()));

        rounds.catch_up(operator).await?;
        let differing = copier
            .reconcile(source.range(), rounds.reached, &mut operator.progress("comparing", total))
            .await?;
        differing.map_or(Ok(()), |key| Err(difference(&key)))?;
        rounds.catch_up(operator).await?;
        operator.tell("The copy equals the source, and follows its changes.");
        self.await_answer(&mut rounds).await?;

        // A member that has not applied the target's rule would show a client an empty prefix.
        let (_, members) = plan::check_members(source, target).await?;
        if members.iter().any(|member| member.revision < to.claim.0) {
            return Err(Error::Passing("a member of the target lags behind".into()));
        }
        rounds.catch_up(operator).await?;
        self.switch(rounds, from, to).await
    }

    async fn await_answer(&self, rounds: &mut Rounds<'_>) -> Result<()> {
        if self.is_confirmed.get() {
            return Ok(());
        }

        let answer = self.operator.ask();
        let mut followed = Ok(0);
        // After an error, the question still has the terminal.
        while !answer.is_finished() && followed.is_ok() {
            followed = rounds.next(0).await;
            sleep(POLL_PAUSE).await;
        }
        if !matches!(answer.await, Ok(Ok(true))) {
            return Err(Error::Refused("the answer was not \"y\". In a script, add --yes".into()));
        }
        self.is_confirmed.set(true);
        followed.map(drop)
    }

    async fn switch(&self, mut rounds: Rounds<'_>, from: Held, to: Held) -> Result<Held> {
        let Copier { source, target, .. } = *rounds.copier;
        let started = Instant::now();
        self.is_switching.set(true);
        let fenced = from.advance(source, Stage::Fenced).await?;

        let arrived = match rounds.last(fenced.claim.0).await {
            Ok(()) => match to.advance(target, Stage::Arrived).await {
                Err(error @ Error::Call(..)) => return Err(error),
                arrived => arrived,
            },
            Err(error) => Err(error),
        };
        if let Err(error) = arrived {
            // The target certainly does not serve, so the clients need not wait until it can be reached again.
            self.is_switching.set(fenced.advance(source, Stage::Copying).await.is_err());
            return Err(error);
        }

        let paused = started.elapsed().as_millis();
        let moved = fenced.advance(source, Stage::Moved).await?;
        self.operator.tell(&format!(
            "Switched at the source's revision {}. Writes paused for {paused} ms.",
            fenced.claim.0
        ));
        Ok(moved)
    }

    /// Gives the move up, unless the target serves.
    pub async fn abort(&self) -> Result<()> {
        let source = self.source;
        let ours = source.rules().await?;
        let found = ours.moves.get(Side::Source, &source.prefix).ok_or_else(|| no_move(source))?;
        match found.rule.stage {
            Stage::Copying => _ = Held::of(found).advance(source, Stage::Aborted).await?,
            Stage::Fenced | Stage::Aborted => {}
            _ => return Err(self.too_late(found)),
        }

        let is_fenced = found.rule.stage == Stage::Fenced;
        self.is_switching.set(is_fenced);
        let target = &self.connect_target().await?;
        let theirs = target.rules().await?;
        self.has_begun.set(true);
        let arrival = self.arrival(&theirs, found.rule.id);
        let copy = match arrival.map(|it| (it, it.rule.stage)) {
            Some((arriving, Stage::Arriving)) => {
                Some(Held::of(arriving).advance(target, Stage::Arriving).await?)
            }
            Some((_, Stage::Arrived)) => {
                self.is_switching.set(false);
                return Err(if is_fenced {
                    self.too_late(found)
                } else {
                    mismatch(found, Some(Stage::Arrived))
                });
            }
            None if is_fenced || found.rule.endpoints != target.endpoints() => {
                return Err(mismatch(found, None));
            }
            _ => None,
        };
        if is_fenced {
            Held::of(found).advance(source, Stage::Aborted).await?;
            self.is_switching.set(false);
        }

        if let Some(copy) = copy {
            self.clear(target, copy.claim).await?;
            copy.advance(target, Stage::Aborted).await?;
        }
        self.operator.tell(&format!(
            "Aborted. The source serves {}, and the target has no copy.",
            name(&source.prefix)
        ));
        try_join!(self.settle(source), self.settle(target)).map(drop)
    }

    /// Deletes the source's keys, and leaves the rule that tells clients where they are.
    pub async fn finish(&self) -> Result<()> {
        let source = self.source;
        let ours = source.rules().await?;
        let found =
            ours.moves.get(Side::Source, &source.prefix).filter(|found| found.rule.stage != Stage::Aborted);
        let (found, prefix) = (found.ok_or_else(|| no_move(source))?, name(&source.prefix));
        if matches!(found.rule.stage, Stage::Copying | Stage::Fenced) {
            return Err(Error::Refused(format!(
                "the move of {prefix} is not complete; run it again without --finish first"
            )));
        }

        if found.rule.stage == Stage::Finished {
            self.operator.tell(&format!(
                "The move of {prefix} to {} is finished already.",
                line(&found.rule.endpoints)
            ));
            return self.settle(source).await;
        }
        if self.target.is_some() {
            let theirs = self.connect_target().await?.rules().await?;
            let arrived = self.arrival(&theirs, found.rule.id).map(|it| it.rule.stage);
            if arrived != Some(Stage::Arrived) {
                return Err(mismatch(found, arrived));
            }
        }

        let reports: Vec<Report> =
            source.reports().await?.answers.into_iter().map(|(_, report)| report).collect();
        source.refuse_shared_lease(&reports)?;
        self.has_begun.set(true);
        let deleting = Held::of(found).advance(source, Stage::Deleting).await?;
        self.clear(source, deleting.claim).await?;
        deleting.advance(source, Stage::Finished).await?;
        self.operator.tell(&format!(
            "Finished. The source has no keys under {prefix}; its next compaction frees their space."
        ));
        self.settle(source).await
    }

    /// Deletes the prefix's keys, a page at a time. At the source it revokes their leases, which could otherwise be renewed.
    async fn clear(&self, party: &Party, claim: Claim) -> Result<()> {
        let mut reader = party.reader(party.range(), true);
        let mut progress = self.operator.progress("deleting", party.count().await?);
        while let page @ [first, ..] = &reader.page().await?[..] {
            let leases: BTreeSet<i64> = page.iter().map(|row| row.lease).filter(|id| *id != 0).collect();
            if party.side == Side::Source && !leases.is_empty() {
                party.write(claim, Vec::new()).await?;
                let revoke =
                    async |id| match party.call(&method::LEASE_REVOKE, LeaseRevokeRequest { id }).await {
                        Err(Error::Call(_, error)) if error.is(EtcdError::LeaseNotFound) => Ok(()),
                        // That member has yet to apply the rule.
                        Err(Error::Call(_, error)) if error.is_refusal() => {
                            Err(Error::Passing(line(error.to_string())))
                        }
                        revoked => revoked.map(drop),
                    };
                stream::iter(leases)
                    .map(revoke)
                    .buffer_unordered(LEASES_IN_FLIGHT)
                    .try_collect::<()>()
                    .await?;
            }

            let end = [&page[page.len() - 1].key[..], b"\0"].concat();
            party.write(claim, vec![delete(&KeyRange::new(first.key.clone(), end.into()))]).await?;
            progress.add(page.len() as u64);
        }
        Ok(())
    }

    /// Waits until each member has taken a raft snapshot past the move's entries, which Go etcd must never apply.
    async fn settle(&self, party: &Party) -> Result<()> {
        let started = Instant::now();
        let waiting = async || {
            let revision =
                party.rules().await?.moves.get(party.side, &party.prefix).map_or(0, |found| found.revision);
            let mut reports = party.reports().await?.answers.into_iter();
            match reports.find(|(_, report)| report.revision < revision || !report.has_snapshot) {
                Some((member, _)) => Err(Error::Passing(format!("{} has not taken it yet", name(member)))),
                None => Ok(()),
            }
        };

        loop {
            match waiting().await {
                Err(error) if error.is_passing() && started.elapsed() < SETTLE_TIMEOUT => {
                    sleep(POLL_PAUSE).await
                }
                Err(error) => {
                    return Err(Error::Refused(format!(
                        "each member of the {} needs a raft snapshot before Go etcd may replace it, but {error}",
                        noun(party.side)
                    )));
                }
                Ok(()) => return Ok(()),
            }
        }
    }

    fn too_late(&self, found: &Move) -> Error {
        let (prefix, source, target) =
            (argument(&found.prefix), argument(self.source.endpoints()), argument(&found.rule.endpoints));
        Error::Refused(format!(
            "the move cannot be aborted, because the target serves the prefix. To move it back, run these commands with the \
             flags for each cluster's login:\n  \
             quorate move {prefix} --endpoints {source} --to {target}\n  \
             quorate move {prefix} --endpoints {source} --finish\n  \
             quorate move {prefix} --endpoints {target} --to {source}"
        ))
    }
}

/// Copies the source's changes, a round at a time.
struct Rounds<'a> {
    copier: &'a Copier<'a>,
    changes: Changes,
    /// The target has all changes up to this revision of the source.
    reached: i64,
}

impl Rounds<'_> {
    /// Copies the changes up to at least `revision`. Returns the number of their keys.
    async fn next(&mut self, revision: i64) -> Result<usize> {
        let (changes, until) = self.changes.take(revision).await?;
        let count = changes.len();
        self.copier.copy(changes, self.reached, until).await?;
        self.reached = until;
        Ok(count)
    }

    async fn catch_up(&mut self, operator: &dyn Operator) -> Result<()> {
        let mut progress = operator.progress("copying changes", 0);
        loop {
            let started = Instant::now();
            let count = self.next(self.copier.source.revision().await?).await?;
            if count <= FEW_KEYS || started.elapsed() < SHORT_ROUND {
                return Ok(());
            }
            progress.add(count as u64);
        }
    }

    /// Copies the changes up to the fence, and checks that the target may serve.
    async fn last(&mut self, fence: i64) -> Result<()> {
        let Copier { source, target, base, .. } = *self.copier;
        check_base(base, fence)?;
        self.next(fence).await?;

        // The source's leader must renew no lease after the target's has restarted it.
        let (count, copies, (), (), from, to) = try_join!(
            source.count(),
            target.count(),
            source.await_leader(),
            target.await_leader(),
            source.current_report(fence),
            target.current_report(target.revision().await?),
        )?;
        source.refuse_shared_lease(&[from])?;
        target.refuse_shared_lease(&[to])?;
        if count != copies {
            return Err(Error::Passing(format!(
                "the source has {}, but the target has {copies}",
                counted(count, "key")
            )));
        }
        Ok(())
    }
}

/// True if the source's revision has used up half of the target's lead. Wider reads see it rise even after the switch.
fn is_outgrown(base: i64, revision: i64) -> bool {
    revision + HEADROOM / 2 > base
}

fn check_base(base: i64, revision: i64) -> Result<()> {
    match is_outgrown(base, revision) {
        true => Err(Error::Passing("the source's revision has come too close to the target's".into())),
        false => Ok(()),
    }
}

fn no_move(source: &Party) -> Error {
    Error::Refused(format!(
        "the source has no move of {}; \"quorate limit list\" shows the unfinished ones",
        name(&source.prefix)
    ))
}

/// The error for rules that no step leads to: `--to` names another cluster, or one of the two was restored from a backup.
fn mismatch(departure: &Move, arrival: Option<Stage>) -> Error {
    Error::Refused(format!(
        "at the source, the move of {} to {} is {}, but {}; check --to, or see docs/grow.md#if-a-cluster-is-lost-or-restored",
        name(&departure.prefix),
        line(&departure.rule.endpoints),
        departure.rule.stage.name(),
        arrival.map_or("the target does not know it".into(), |stage| format!(
            "at the target it is {}",
            stage.name()
        ))
    ))
}
