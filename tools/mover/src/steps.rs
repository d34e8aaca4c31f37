//! The order in which the rules of a move change. `tests/models/move.pml` checks it.
//!
//! The source goes through *copying*, *fenced*, *moved*, *deleting* and *finished*. The target is *arriving*, and then
//! *arrived*. Invariants:
//! - Only the process that has fenced the source lets the target arrive, with a claim from before that fence.
//! - Any other process reads the source's rule, rewrites the target's, and only then opens the source again.
//!
//! After an error, a call may or may not have had its effect. So each attempt starts from the rules that it finds.

use std::{cell::Cell, time::Duration};

use client::Config;
use futures_util::try_join;
use messages::moves::{Report, Rule, Side, Stage};
use proto::keys::KeyRange;
use state::moves::Move;
use terminal::{argument, counted, line, name};
use tokio::time::{Instant, sleep, timeout};

use crate::{
    copier::{Copier, difference},
    error::{Error, RESTORED, Result, noun},
    operator::{Answer, Operator},
    party::{Claim, Held, Party, Rules, delete, leases_of},
    plan,
    rounds::{Rounds, is_outgrown},
    writer::Writer,
};

/// The tool gives up after this many failed attempts in a row. One that has lasted [`LONG_ATTEMPT`] starts the count again.
const ATTEMPTS_MAX: u32 = 20;
const LONG_ATTEMPT: Duration = Duration::from_secs(600);
const ATTEMPT_PAUSE: Duration = Duration::from_millis(500);
/// The source opens again if its last changes take longer than this, or than [`PAUSE_ROUND_TRIPS`] calls to each cluster.
/// The limit doubles each time, so that a slow cluster switches in the end.
pub const PAUSE_MAX: Duration = Duration::from_millis(800);
const PAUSE_ROUND_TRIPS: u32 = 10;
/// The pause between two rounds while the operator decides, and between two questions to the members.
const POLL_PAUSE: Duration = Duration::from_millis(50);
/// The time that the members get to take a raft snapshot.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);

pub struct Mover<'a> {
    pub source: &'a Party,
    /// The target's settings. `--abort` connects only when it must.
    pub target: Config,
    pub operator: &'a dyn Operator,
    /// True once a rule shows the move. Until then, an error is not worth another attempt.
    pub has_begun: Cell<bool>,
    /// True while the source may be fenced and the target may not serve, so that nobody serves the prefix.
    pub is_switching: Cell<bool>,
    pub is_confirmed: Cell<bool>,
    pub pause_max: Cell<Duration>,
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
        let config = self.target.clone();
        Party::connect(Side::Target, self.source.prefix.clone(), config, self.source.cluster.timeout).await
    }

    /// Returns the target's rule of the move that has this ID. If the prefix has left the target again, returns that rule.
    fn arrival<'r>(&self, rules: &'r Rules, id: u64) -> Option<&'r Move> {
        let found = rules.moves.get(Side::Target, &self.source.prefix).filter(|found| found.rule.id == id)?;
        let deciding = rules.moves.deciding(&self.source.prefix, self.source.range().range_end());
        deciding.filter(|it| it.revision > found.revision && it.rule.stage.is_closed()).or(Some(found))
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
                source.advance(&Held::of(found), Stage::Moved).await?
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
        self.operator.tell("The target's revision may have risen, so an older snapshot of it needs a higher --bump-revision. Save a new one.");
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
        let copying = Rule { id, stage: Stage::Copying, endpoints: target.endpoints(), base: 0, created: 0 };
        if departure.is_none() || arriving.is_none() {
            plan::check_rules(source, ours, id)?;
            plan::check_rules(target, theirs, id)?;
        }
        let begin = async || match departure.map(Held::of) {
            Some(Held { rule, claim }) => {
                source
                    .advance(
                        &Held { rule: Rule { created: rule.created, ..copying.clone() }, claim },
                        Stage::Copying,
                    )
                    .await
            }
            None => source.begin(ours, copying.clone()).await,
        };

        if let Some(found) = arriving {
            self.has_begun.set(true);
            let mut to = Held::of(found);
            if is_outgrown(to.rule.base, ours.revision) {
                to.rule.base = plan::choose_base(ours, theirs).unwrap_or(to.rule.base);
            }
            let to = target.advance(&to, Stage::Arriving).await?;
            let from = begin().await?;
            self.is_switching.set(false);
            self.operator.tell(&format!(
                "Resuming the move of {} to {}.",
                name(&source.prefix),
                line(target.endpoints())
            ));
            Ok((from, to))
        } else {
            if let Some(found) = departure.filter(|found| found.rule.endpoints != copying.endpoints) {
                return Err(mismatch(found, None));
            }
            let base = plan::choose_base(ours, theirs)?;
            let access = plan::present(source, target, &ours.moves, self.operator).await?;
            // An abort cannot take the copy back, because it stays in the target's history.
            if access == plan::Access::Anyone {
                self.confirm("Copy the keys there anyway?").await?;
            }
            self.has_begun.set(true);
            let from = begin().await?;
            let rule = Rule { id, stage: Stage::Arriving, endpoints: source.endpoints(), base, created: 0 };
            Ok((from, target.begin(theirs, rule).await?))
        }
    }

    /// Copies, compares and switches. Returns the source's last rule.
    async fn transfer(&self, target: &Party, from: Held, to: Held) -> Result<Held> {
        let (source, operator) = (self.source, self.operator);
        let (sizes, _) = plan::check_members(source, target).await?;
        let writer = Writer { source, target: &target.pinned().await?, claim: to.claim, sizes };
        let mut rounds = Rounds::new(Copier { writer, base: to.rule.base }, from.claim.0)?;

        let (started, total) = (Instant::now(), source.count().await?);
        rounds
            .copier
            .reconcile(source.range(), rounds.reached, &mut operator.progress("copying", total))
            .await?;
        operator.tell(&format!("Copied {} in {:.1?}.", counted(total, "key"), started.elapsed()));

        rounds.catch_up(operator).await?;
        let differing = rounds
            .copier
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
        target.refuse_alarm().await?;
        let asked_at = Instant::now();
        try_join!(source.revision(), writer.target.revision())?;
        self.pause_max.update(|pause| pause.max(asked_at.elapsed() * PAUSE_ROUND_TRIPS));
        rounds.catch_up(operator).await?;
        self.switch(rounds, from, to).await
    }

    async fn await_answer(&self, rounds: &mut Rounds<'_>) -> Result<()> {
        if self.is_confirmed.get() {
            return Ok(());
        }

        let answer = self.operator.ask("Switch to the target now?");
        let mut followed = Ok(0);
        // After an error, the question still has the terminal.
        while !answer.is_finished() && followed.is_ok() {
            followed = rounds.next(0).await;
            sleep(POLL_PAUSE).await;
        }
        require_yes(answer).await?;
        self.is_confirmed.set(true);
        followed.map(drop)
    }

    async fn switch(&self, mut rounds: Rounds<'_>, from: Held, to: Held) -> Result<Held> {
        let Writer { source, target, .. } = rounds.copier.writer;
        let started = Instant::now();
        self.is_switching.set(true);
        let fenced = source.advance(&from, Stage::Fenced).await?;

        let copied = timeout(self.pause_max.get(), rounds.last(fenced.claim.0)).await.unwrap_or_else(|_| {
            let pause = self.pause_max.replace(2 * self.pause_max.get());
            Err(Error::Passing(format!("the last changes have taken over {pause:.1?}")))
        });
        let arrived = match copied {
            Ok(()) => match target.advance(&to, Stage::Arrived).await {
                Err(error @ Error::Call(..)) => return Err(error),
                arrived => arrived,
            },
            Err(error) => Err(error),
        };
        if let Err(error) = arrived {
            // The target certainly does not serve, so the clients need not wait until it can be reached again.
            self.is_switching.set(source.advance(&fenced, Stage::Copying).await.is_err());
            return Err(error);
        }

        let paused = started.elapsed().as_millis();
        let moved = source.advance(&fenced, Stage::Moved).await?;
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
        let (mut from, is_fenced) = (Held::of(found), found.rule.stage == Stage::Fenced);
        if !matches!(found.rule.stage, Stage::Copying | Stage::Fenced | Stage::Aborted) {
            return Err(self.too_late(found));
        }

        let target = &self.connect_target().await?;
        let theirs = target.rules().await?;
        let copy = match self.arrival(&theirs, found.rule.id).map(|it| (it, it.rule.stage)) {
            Some((arriving, Stage::Arriving)) => Some(Held::of(arriving)),
            Some((_, Stage::Aborted)) => None,
            None if !is_fenced && found.rule.endpoints == target.endpoints() => None,
            Some((_, Stage::Arrived)) if is_fenced => return Err(self.too_late(found)),
            other => return Err(mismatch(found, other.map(|(_, stage)| stage))),
        };

        self.has_begun.set(true);
        self.is_switching.set(is_fenced);
        let copy = match copy {
            Some(copy) => Some(target.advance(&copy, Stage::Arriving).await?),
            None => None,
        };
        if is_fenced {
            from = source.advance(&from, Stage::Copying).await?;
            self.is_switching.set(false);
        }

        // The source shows the move as unfinished until the copy is gone.
        if let Some(copy) = copy {
            self.clear(target, copy.claim).await?;
            target.advance(&copy, Stage::Aborted).await?;
        }
        if from.rule.stage != Stage::Aborted {
            source.advance(&from, Stage::Aborted).await?;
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
        self.check_arrived(found).await?;

        let reports: Vec<Report> =
            source.reports().await?.answers.into_iter().map(|(_, report)| report).collect();
        source.refuse_shared_lease(&reports)?;
        self.has_begun.set(true);
        let deleting = source.advance(&Held::of(found), Stage::Deleting).await?;
        self.clear(source, deleting.claim).await?;
        source.advance(&deleting, Stage::Finished).await?;
        self.operator.tell(&format!(
            "Finished. The source has no keys under {prefix}; its next compaction frees their space."
        ));
        self.settle(source).await
    }

    /// Refuses if the target was restored to a time before the move. If it cannot be asked, the operator decides.
    async fn check_arrived(&self, departure: &Move) -> Result<()> {
        match async { self.connect_target().await?.rules().await }.await {
            Ok(theirs) => {
                let arrival = theirs.moves.get(Side::Target, &self.source.prefix);
                match arrival.filter(|it| it.rule.id == departure.rule.id).map(|it| it.rule.stage) {
                    Some(Stage::Arrived) => Ok(()),
                    stage => Err(mismatch(departure, stage)),
                }
            }
            Err(error) => {
                self.operator.warn(&format!("Cannot check that the target still knows the move: {error}"));
                self.confirm("Delete the source's keys anyway?").await?;
                self.is_confirmed.set(true);
                Ok(())
            }
        }
    }

    async fn confirm(&self, question: &'static str) -> Result<()> {
        match self.is_confirmed.get() {
            true => Ok(()),
            false => require_yes(self.operator.ask(question)).await,
        }
    }

    /// Deletes the prefix's keys and leases, a page at a time. The source's leases go first, since one without keys can be renewed.
    async fn clear(&self, party: &Party, claim: Claim) -> Result<()> {
        let mut reader = party.reader(party.range(), true);
        let mut progress = self.operator.progress("deleting", party.count().await?);
        while let page @ [first, ..] = &reader.page().await?[..] {
            if party.side == Side::Source {
                party.revoke(claim, leases_of(page)).await?;
            }
            let end = [&page[page.len() - 1].key[..], b"\0"].concat();
            party.write(claim, vec![delete(&KeyRange::new(first.key.clone(), end.into()))]).await?;
            if party.side == Side::Target {
                party.release(claim, leases_of(page)).await?;
            }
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

        let mut is_told = false;
        loop {
            let Err(error) = waiting().await else { return Ok(()) };
            let cluster = noun(party.side);
            if !error.is_passing() || started.elapsed() > SETTLE_TIMEOUT {
                return Err(Error::Refused(format!(
                    "Go etcd must not replace a member of the {cluster} until each has taken a raft snapshot; {error}"
                )));
            }
            if started.elapsed() > party.cluster.timeout && !std::mem::replace(&mut is_told, true) {
                self.operator
                    .warn(&format!("waiting for a raft snapshot on each member of the {cluster}; {error}."));
            }
            sleep(POLL_PAUSE).await;
        }
    }

    fn too_late(&self, found: &Move) -> Error {
        let (source, target) = (self.source.endpoints(), &found.rule.endpoints);
        let command = |flags: String, at| {
            format!(
                "{} -- {}",
                self.operator.command(&format!("quorate move {flags}"), at),
                argument(&found.prefix)
            )
        };
        let commands = [
            (found.rule.stage == Stage::Fenced)
                .then(|| command(format!("--to {}", argument(target)), &source)),
            (found.rule.stage != Stage::Finished).then(|| command("--finish".into(), &source)),
            Some(command(format!("--to {}", argument(&source)), target)),
        ];
        let commands: Vec<String> = commands.into_iter().flatten().collect();
        Error::Refused(format!(
            "the move cannot be aborted, because the target serves the prefix. To move it back, run this with each cluster's login:\n  {}",
            commands.join("\n  ")
        ))
    }
}

async fn require_yes(answer: Answer) -> Result<()> {
    match answer.await {
        Ok(Ok(true)) => Ok(()),
        _ => Err(Error::Refused("the answer was not \"y\". In a script, add --yes".into())),
    }
}

pub fn no_move(source: &Party) -> Error {
    Error::Refused(format!(
        "the source has no move of {}; \"quorate limit list\" shows the unfinished ones",
        name(&source.prefix)
    ))
}

/// The error for rules that no step leads to: `--to` names another cluster, or one of the two was restored from a backup.
fn mismatch(departure: &Move, arrival: Option<Stage>) -> Error {
    Error::Refused(format!(
        "at the source, the move of {} to {} is {}, but {}; check --to, or see {RESTORED}",
        name(&departure.prefix),
        line(&departure.rule.endpoints),
        departure.rule.stage.name(),
        arrival.map_or("the target does not know it".into(), |stage| format!(
            "at the target it is {}",
            stage.name()
        ))
    ))
}
