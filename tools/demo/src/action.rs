//! The faults that the user can choose, and the report of each, for the console and the terminal.

use std::time::Duration;

use cobra::exit::write_line;
use console::{Board, Report};
use keys::undo::{self, Reason, Skipped};
use rustix::process::Signal;
use terminal::{counted, grouped, line};
use tokio::time::{Instant, sleep};

use crate::{
    error::{Error, Result},
    hosts::{Hosts, SIZE},
    remote::{Keys, Remote},
    traffic::{self, SHOP},
};

/// A fault lasts this long, so that the console shows it.
const LINGER: Duration = Duration::from_secs(6);
/// A deleted folder stays away this long, so that the user has time to open the keys and look for it.
const DELETED: Duration = Duration::from_secs(20);
/// After five seconds the peers would close their streams, which is another fault: it can lose a forwarded write.
const PAUSE: Duration = Duration::from_secs(4);
/// The client writes for this long before the fault, and after the recovery.
const MARGIN: Duration = Duration::from_millis(500);

enum Fault {
    Kill,
    Pause,
    Damage,
    Lose,
    Delete,
}

pub struct Action {
    fault: Fault,
    /// Selects the action in the terminal.
    pub word: &'static str,
    pub label: &'static str,
    watch: &'static str,
}

pub static ACTIONS: [Action; 5] = [
    Action {
        fault: Fault::Kill,
        word: "kill",
        label: "Kill the leader",
        watch: "Watch another member become the leader. Requests that are in flight on the killed leader can fail.",
    },
    Action {
        fault: Fault::Pause,
        word: "pause",
        label: "Pause a member",
        watch: "Watch the revision rise while the member is paused. The client sends every third request to \
                the paused member, and those requests wait until it resumes.",
    },
    Action {
        fault: Fault::Damage,
        word: "damage",
        label: "Corrupt a disk",
        watch: "Watch the events in the console's overview: the member repairs itself with a good copy from a peer. Requests \
                that are in flight on it can fail.",
    },
    Action {
        fault: Fault::Lose,
        word: "lose",
        label: "Lose a host",
        watch: "Watch the list of members: an empty host joins, and replaces the lost member. Requests that are in flight \
                on the lost member can fail.",
    },
    Action {
        fault: Fault::Delete,
        word: "delete",
        label: "Delete a prefix by mistake",
        watch: "Watch /shop/ on the console's page Keys: it disappears, and is then restored from the history.",
    },
];

/// A report does not depend on its terminal: the console has it too.
fn print(text: &str) {
    let _closed = write_line(&line(text));
}

/// Plays the demo's action with this `number`, counted from 1. Returns false if it went wrong.
pub async fn play(action: &Action, number: u64, hosts: &mut Hosts, board: &Board) -> bool {
    board.report.replace(Report { title: action.label, watch: action.watch, ..Report::default() });
    print(&format!("{}. {}", action.label, action.watch));

    let verdict = Play { hosts, board }.measure(action, &format!("/demo/{number}-{}/", action.word)).await;
    print(&match &verdict {
        Ok(text) => format!("Nothing is lost. {text}"),
        Err(error) => format!("This went wrong: {error}"),
    });
    print("");

    let is_well = verdict.is_ok();
    board.finish(verdict.map_err(|error| error.to_string()));
    is_well
}

struct Play<'a> {
    hosts: &'a mut Hosts,
    board: &'a Board,
}

impl Play<'_> {
    fn tell(&self, step: String) {
        print(&format!("  {step}"));
        self.board.report.borrow_mut().steps.push(step);
    }

    async fn measure(&mut self, action: &Action, prefix: &str) -> Result<String> {
        self.hosts.heal().await?;
        let cluster = Remote::connect(self.hosts.endpoints()).await?;

        let strike = async {
            sleep(MARGIN).await;
            let outcome = match action.fault {
                Fault::Kill => self.kill().await,
                Fault::Pause => self.pause().await,
                Fault::Damage => self.damage().await,
                Fault::Lose => self.lose().await,
                Fault::Delete => self.delete(&cluster).await,
            };
            sleep(MARGIN).await;
            outcome
        };
        let (outcome, tally) = traffic::measure(&cluster, prefix, strike).await;

        let figures = vec![
            ("Acknowledged writes", grouped(tally.acknowledged.len() as u64)),
            ("Failed requests", grouped(tally.failed as u64)),
            ("Slowest request", format!("{} ms", grouped(tally.slowest.as_micros().div_ceil(1000) as u64))),
        ];
        print(
            &figures.iter().map(|(label, value)| format!("{label}: {value}.")).collect::<Vec<_>>().join(" "),
        );
        self.board.report.borrow_mut().figures = figures;

        // The figures are shown even if the action has failed.
        outcome?;
        if tally.acknowledged.is_empty() {
            return Err(Error::NoWrites);
        }
        self.read_back(prefix, &tally.acknowledged).await?;
        Ok(format!("Each member has returned every acknowledged write in {prefix}."))
    }

    /// Fails unless each member has these keys with these values.
    async fn read_back(&self, prefix: &str, expected: &Keys) -> Result<()> {
        for n in 0..SIZE {
            let found = self.hosts.connect(n).await?.read(prefix).await?;
            let missing = expected.iter().filter(|(key, value)| found.get(*key) != Some(value)).count();
            if missing > 0 {
                let member = self.hosts.name(n);
                return Err(Error::Lost {
                    member,
                    prefix: prefix.to_owned(),
                    missing,
                    expected: expected.len(),
                });
            }
        }
        Ok(())
    }

    async fn kill(&mut self) -> Result<()> {
        let old = self.hosts.leader().await?;
        self.hosts.kill(old).await;
        self.tell(format!("Killed the leader {} with SIGKILL.", self.hosts.name(old)));
        let new = self.hosts.leader().await?;
        self.tell(format!("{} leads now.", self.hosts.name(new)));

        sleep(LINGER).await;
        self.hosts.heal().await?;
        self.tell(format!("Started {} again, and it has caught up.", self.hosts.name(old)));
        Ok(())
    }

    async fn pause(&mut self) -> Result<()> {
        let n = self.hosts.follower().await?;
        self.hosts.signal(n, Signal::STOP)?;
        self.tell(format!("Paused {} with SIGSTOP, for {} s.", self.hosts.name(n), PAUSE.as_secs()));
        sleep(PAUSE).await;

        self.hosts.signal(n, Signal::CONT)?;
        self.hosts.heal().await?;
        self.tell(format!("Resumed {}, and it has caught up.", self.hosts.name(n)));
        Ok(())
    }

    async fn damage(&mut self) -> Result<()> {
        let n = self.hosts.follower().await?;
        let last_repair = async |hosts: &Hosts| hosts.connect(n).await.ok()?.last_repair().await;
        let before = self.hosts.wait_until("the member answers", last_repair).await?;

        self.hosts.damage(n)?;
        let name = self.hosts.name(n);
        let begun = Instant::now();
        self.tell(format!("Wrote garbage all over the database file of {name}, while it runs."));

        let repair = async |hosts: &Hosts| last_repair(hosts).await.filter(|time| *time > before);
        self.hosts.wait_until("the member has repaired itself", repair).await?;
        self.hosts.heal().await?;
        self.tell(format!(
            "{name} has found the corruption and repaired itself, within {:.1} s.",
            begun.elapsed().as_secs_f64()
        ));
        Ok(())
    }

    async fn lose(&mut self) -> Result<()> {
        let n = self.hosts.follower().await?;
        let lost = self.hosts.name(n);
        self.hosts.destroy(n).await?;
        let new = self.hosts.name(n);
        let begun = Instant::now();
        self.tell(format!(
            "Killed {lost} and deleted its disk. The empty host {new} starts with the same settings."
        ));

        self.hosts.heal().await?;
        self.tell(format!(
            "The cluster has replaced {lost} by {new}, within {:.1} s.",
            begun.elapsed().as_secs_f64()
        ));
        Ok(())
    }

    async fn delete(&mut self, cluster: &Remote) -> Result<()> {
        if cluster.read(SHOP).await?.is_empty() {
            traffic::write_samples(cluster).await?;
            self.tell(format!("Wrote the sample keys again, since {SHOP} was empty."));
        }

        let (revision, keys) = cluster.delete(SHOP).await?;
        let count = counted(keys.len() as u64, "key");
        self.tell(format!("Deleted {SHOP} with {count}, at revision {revision}."));
        self.tell(format!(
            "The keys stay deleted for {} s. Open Keys in the console, or run \"etcdctl get --prefix {SHOP}\".",
            DELETED.as_secs()
        ));
        sleep(DELETED).await;

        let (plan, applied) = cluster.revert(SHOP, revision).await?;
        let is_restored = |key: &[u8]| {
            plan.steps.iter().any(|step| step.key.0 == key && step.action.writes())
                && applied.skipped_keys.iter().all(|skipped| skipped.key.0 != key)
        };
        let restored: Keys = keys.into_iter().filter(|(key, _)| is_restored(key)).collect();
        self.read_back(SHOP, &restored).await?;
        self.tell(format!(
            "Brought back {} with the same values, as \"quorate undo --revision {revision} --apply\" does.",
            counted(restored.len() as u64, "key")
        ));

        let is_changed = |skipped: &&Skipped| skipped.reason == Reason::ChangedMeanwhile;
        let kept = plan.counts.written_later + applied.skipped_keys.iter().filter(is_changed).count() as u64;
        if kept > 0 {
            self.tell(format!("The undo has kept your later changes to {}.", counted(kept, "key")));
        }

        let left_out =
            plan.counts.headings().filter(|(it, ..)| !it.writes() && *it != undo::Action::WrittenLater);
        let reasons: Vec<String> = left_out.map(|(.., heading)| heading).collect();
        if reasons.is_empty() { Ok(()) } else { Err(Error::LeftOut(reasons.join(". "))) }
    }
}
