//! The years of one store, shortened: a base lasts 100 s, and a chain is kept for 200 s. Two sites run the real writers and
//! retention, and an operator restores. The [`Ledger`] knows whose data each chain holds, and judges all three.

mod ledger;
mod planted;

use std::time::Duration;

use jiff::SignedDuration;
use seeded::Rng;

use super::{cluster::MEMBERS, seeds::seeds, world::World};
use crate::{catalog::Target, error::Error, replay::Replayed, retention::Retention};
use ledger::{Ledger, Violation};
use planted::{Fault, Faulty};

const EVENTS: usize = 12;
const BASE_INTERVAL: SignedDuration = SignedDuration::from_secs(100);
const KEEP_FOR: SignedDuration = SignedDuration::from_secs(200);
/// The ledger looks at the store after each round of this many seconds.
const ROUND: u64 = 5;
const DAY: u64 = 86_400;

type Verdict = Result<(), (Violation, String)>;

struct Years {
    sites: [World; 2],
    ledger: Ledger,
    rng: Rng,
    fault: Option<Fault>,
    /// The restores that needed no choice, and those that did.
    restores: [usize; 2],
    story: Vec<String>,
}

impl Years {
    fn new(seed: u64, fault: Option<Fault>) -> Years {
        let mut rng = Rng::new(seed);
        let mut sites = [0, 1].map(|site| World::new(2 * seed + site));
        sites[1].store = sites[0].store.clone();
        for site in &mut sites {
            site.base_interval = BASE_INTERVAL;
            site.retention = Some(Retention { age: KEEP_FOR, count: 1 + rng.below(2) as usize });
            if let Some(fault) = fault {
                site.lens = Box::new(move |store| Box::new(Faulty::new(store, fault)));
            }
        }
        sites[0].start_all();
        Years { sites, ledger: Ledger::default(), rng, fault, restores: [0; 2], story: Vec::new() }
    }

    fn live(&mut self) -> Verdict {
        for _ in 0..EVENTS {
            let seconds = *self.rng.pick(&[5, 20, 60, 150, 400]);
            self.run(seconds)?;
            self.restore()?;
            self.strike()?;
        }
        self.calm_down()
    }

    fn run(&mut self, seconds: u64) -> Verdict {
        for _ in 0..seconds / ROUND {
            for second in 0..ROUND {
                for site in &mut self.sites {
                    site.run(1, u64::from(second == 0 && site.writers.iter().any(Option::is_some)));
                }
            }
            self.ledger.audit(&self.sites)?;
        }
        Ok(())
    }

    fn strike(&mut self) -> Verdict {
        let at = usize::from(self.rng.percent(25));
        let n = self.rng.below(MEMBERS as u64) as usize;
        let event = self.rng.below(17);
        let coin = self.rng.percent(50);
        let site = &mut self.sites[at];
        self.story.push(format!("{}: event {event} at site {at}, member {n}, {coin}", site.now()));
        match event {
            0 => site.lose_power(),
            1 => site.start_all(),
            2 => self.sites[1].start_all(),
            3 => site.shared().cluster.restore(coin),
            4..=6 => {
                let pause = Duration::from_secs(*self.rng.pick(&[60, 9 * DAY, 400 * DAY]));
                for site in &mut self.sites {
                    site.lose_power();
                    site.shared().uptime += pause;
                }
                if event > 4 {
                    self.sites[at].shared().cluster.restore(coin);
                }
                self.sites[at].start_all();
            }
            7..=9 => _ = self.restore_onto(at)?,
            10 | 11 => {
                let skew = SignedDuration::from_hours(*self.rng.pick(&[0, 0, -9000, -1, 1, 9000]));
                site.shared().skews[if coin { 0..MEMBERS } else { n..n + 1 }].fill(skew);
            }
            12 => {
                site.lose_power();
                (0..4).for_each(|_| site.shared().cluster.write(20));
                (0..MEMBERS).for_each(|n| site.shared().cluster.purge(n, 1));
                site.shared().cluster.replace(n);
                site.start_all();
            }
            13 => {
                site.store.content().objects.retain(|(_, name), _| coin && !name.starts_with("base-"));
                self.ledger.on_wipe();
            }
            14 => self.fill(200)?,
            15 => {
                site.fatal_object = Some(if coin { "log-" } else { "base-" });
                self.run(130)?;
                self.restore()?;
                // The next event finds the unfinished chains in front of the live one.
                self.sites[at].fatal_object = None;
                self.strike()?;
            }
            _ => {
                site.store.content().failing_percent = if coin { 100 } else { 30 };
                self.run(150)?;
                self.sites[0].store.content().failing_percent = 0;
            }
        }
        Ok(())
    }

    fn fill(&mut self, seconds: u64) -> Verdict {
        let store = self.sites[0].store.clone();
        let bytes = store.content().bytes();
        store.content().capacity = Some(bytes);
        self.run(seconds)?;
        store.content().capacity = None;
        Ok(())
    }

    /// Restores without a target, and picks any candidate if there is a choice.
    fn restore(&mut self) -> Result<Option<Replayed>, (Violation, String)> {
        let world = &self.sites[0];
        let plain = world.restore(Target::Latest, "");
        let prospect = world.prospect();
        if plain.is_err() && prospect.states.len() == 1 && prospect.damage.is_none() {
            return Err((Violation::FalselyGreen, format!("the doctor sees {prospect:?}")));
        }
        let (outcome, was_chosen) = match plain {
            Err(Error::Choice(offered)) if self.fault == Some(Fault::NewestWins) => {
                (world.restore(Target::Latest, &offered[0].selector()), false)
            }
            Err(Error::Choice(offered)) => {
                (world.restore(Target::Latest, &self.rng.pick(&offered).selector()), true)
            }
            outcome => (outcome, false),
        };
        let mut restored = match outcome {
            Ok(restored) => restored,
            Err(Error::Choice(_) | Error::Missing(_) | Error::Target(_)) => return Ok(None),
            Err(error) => return Err((Violation::WrongRestore, error.to_string())),
        };
        self.restores[usize::from(was_chosen)] += 1;
        self.ledger.judge(&self.sites, &mut restored, was_chosen).map(|()| Some(restored))
    }

    /// Returns false if the restore was refused.
    fn restore_onto(&mut self, at: usize) -> Result<bool, (Violation, String)> {
        let Some(restored) = self.restore()? else { return Ok(false) };
        self.sites[at].adopt(&restored);
        self.ledger.on_restore(&self.sites, restored.chain, at);
        if self.sites[at].writers[0].is_none() || self.rng.percent(50) {
            self.sites[at].start_all();
        }
        Ok(true)
    }

    /// A cluster that is left alone gets a backup, needs no choice after a restore, and frees a full store.
    fn calm_down(&mut self) -> Verdict {
        self.story.push(format!("{}: calm", self.sites[0].now()));
        let demand = |holds: bool, what: &str| holds.then_some(()).ok_or((Violation::Stuck, what.to_owned()));
        self.sites[1].lose_power();
        self.sites[0].shared().skews = Default::default();
        self.sites[0].start_all();
        self.run(120)?;
        demand(
            (0..MEMBERS).all(|n| self.sites[0].metric(n, "last_shipped_age_seconds") < 30.0),
            "a metric is red",
        )?;
        if self.restore_onto(0)? {
            self.run(120)?;
            self.sites[0]
                .restore(Target::Latest, "")
                .map_err(|error| (Violation::Stuck, error.to_string()))?;
        }
        self.run(250)?;
        let deleted = self.ledger.chains_deleted;
        self.fill(200)?;
        demand(self.ledger.chains_deleted > deleted, "the store stays full")
    }
}

#[test]
fn no_history_is_lost_no_restore_is_wrong_and_green_means_restorable() {
    let seeds = seeds(1, 50);
    let mut counts = [0; 3];
    let mut failures = Vec::new();
    for seed in seeds.clone() {
        let mut years = Years::new(seed, None);
        if let Err(violation) = years.live() {
            failures.push(format!("seed {seed} at {}: {violation:?}", years.sites[0].now()));
            failures.append(&mut years.story);
            for chain in years.ledger.chains.values() {
                let notes: Vec<_> = chain.notes().collect();
                failures.push(format!(
                    "{} {:?} {:?} {notes:x?}",
                    chain.name,
                    chain.end(),
                    chain.base().err()
                ));
            }
        }
        counts = [
            counts[0] + years.restores[0],
            counts[1] + years.restores[1],
            counts[2] + years.ledger.chains_deleted,
        ];
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    let floor = if sample::is_full_size() { seeds.count() } else { 0 };
    assert!(counts.iter().all(|count| *count >= floor), "the seeds have lost their bite: {counts:?}");
}

#[test]
fn planted_faults_are_found() {
    let faults = [
        (Fault::NewestWins, Violation::WrongRestore),
        (Fault::OneHistory, Violation::Deleted),
        (Fault::BlindToLosses, Violation::FalselyGreen),
        (Fault::NoRetentionWhenFull, Violation::Stuck),
    ];
    for (fault, expected) in faults.into_iter().take(sample::size(1, faults.len())) {
        let finds = |seed| Years::new(seed, Some(fault)).live().is_err_and(|(found, _)| found == expected);
        assert!((0..100).any(finds), "{fault:?}");
    }
}
