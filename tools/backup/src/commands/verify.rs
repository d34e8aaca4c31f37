//! `backup verify`: a restore into a file without a name, compared with every hash of its branch.

use std::{
    path::Path,
    thread,
    time::{Duration, Instant},
};

use cobra::{
    complain,
    exit::{self, Failure, Outcome, write_line},
    flag::Flags,
};
use follow::{Interrupt, Scratch, flags::WorkDir};
use jiff::{SignedDuration, Timestamp};

use super::options::{StoreOptions, duration};
use crate::{
    archive::Archive,
    candidate::age,
    catalog::{Chain, LogBranch, Target, choose},
    error::Error,
    flags::CHAIN,
    format::name::{Kind, Note},
    moment::show,
    replay::{Replay, Replayed},
};

const UNCONFIRMED: &str = "No majority of the members has confirmed these hashes: too few members answered the backup \
    agent, or the agent did not ask them. To compare the members, run `quorate doctor --compare`.";

/// How long a verification waits for a new chain's first hash, for which the member reads its whole database.
const HASH_WAIT_MAX: Duration = Duration::from_secs(300);
/// The pause between two listings of the backup location during that wait.
const HASH_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// An agent counts as writing if its last object is at most this old. Even an idle one writes every 10 s.
const WRITING_AGE_MAX: SignedDuration = SignedDuration::from_secs(30);

struct Verifier<'a> {
    archive: &'a Archive,
    chains: &'a [Chain],
    work_dir: &'a Path,
    options: &'a Options<'a>,
    interrupt: &'a Interrupt,
}

pub struct Options<'a> {
    store: StoreOptions<'a>,
    work_dir: WorkDir,
    /// The value of `--chain`; empty with `verifies_all`.
    selector: &'a str,
    verifies_all: bool,
    /// `None` without a limit. A chain that the operator has chosen has none by default, since it may be old on purpose.
    age_max: Option<SignedDuration>,
    /// True if the result is written to the store.
    records: bool,
}

impl Options<'_> {
    pub fn parse(flags: &Flags) -> Result<Options<'_>, Failure> {
        if flags.bool("all") && flags.changed(CHAIN.name) {
            return Err(Failure::new(exit::BAD_ARGS, "give --all or --chain, not both"));
        }

        let checks_age = flags.changed("max-age") || flags.string(CHAIN.name).is_empty();
        let age_max = checks_age.then(|| duration("max-age", flags.string("max-age"))).transpose()?;
        Ok(Options {
            store: StoreOptions::parse(flags),
            work_dir: WorkDir::parse(flags),
            selector: flags.string(CHAIN.name),
            verifies_all: flags.bool("all"),
            age_max: age_max.filter(|age| !age.is_zero()),
            records: flags.bool("record"),
        })
    }
}

pub fn run(options: &Options<'_>, interrupt: &Interrupt) -> Outcome {
    let archive = options.store.open()?.archive;
    let work_dir = options.work_dir.check()?;
    let selector = options.selector;

    let chains = load_with_hash(&archive, selector, interrupt)?;
    // The age counts from the listing, so that a long verification does not add to it.
    let listed = Timestamp::now();

    let verifier = Verifier { archive: &archive, chains: &chains, work_dir: &work_dir, options, interrupt };
    let finished: Vec<&Chain> = chains.iter().filter(|chain| !chain.is_unfinished()).collect();
    let time = if options.verifies_all && !finished.is_empty() {
        verifier.verify_all(&finished)?;
        // Each chain may be sound while a restore without `--chain` fails.
        let latest = choose(&archive, &chains, Target::Latest, "")?;
        archive.check_trust(latest.chain())?;
        latest.last().until
    } else {
        verifier.verify(selector)?
    };

    match options.age_max {
        Some(age_max) if listed.duration_since(time).abs() > age_max => Err(Failure::new(
            exit::ERROR,
            format!(
                "the backup's latest restorable state is {}, and --max-age is {age_max:#}; check the backup agents",
                age(time)
            ),
        )),
        _ => Ok(()),
    }
}

/// Loads the chains that `selector` names. While an agent is writing a chain that has no hash yet, waits for that hash.
fn load_with_hash(archive: &Archive, selector: &str, interrupt: &Interrupt) -> Result<Vec<Chain>, Error> {
    let deadline = Instant::now() + HASH_WAIT_MAX;
    let mut has_announced = false;
    loop {
        let mut names = archive.chains()?;
        names.retain(|name| selector.is_empty() || selector.starts_with(&name.to_string()));
        let chains = Chain::load_each(archive, names)?;
        if Instant::now() >= deadline || !is_being_written(&chains) || !lacks_hash(archive, &chains, selector)
        {
            return Ok(chains);
        }

        if !std::mem::replace(&mut has_announced, true) {
            complain!("Waiting for the backup agent to record the first hash of its new chain ...");
        }
        thread::sleep(HASH_POLL_INTERVAL);
        interrupt.check()?;
    }
}

fn is_being_written(chains: &[Chain]) -> bool {
    let is_recent = |time| Timestamp::now().duration_since(time).abs() <= WRITING_AGE_MAX;
    chains.iter().any(|chain| {
        is_recent(chain.name.started) || chain.branches().iter().any(|branch| is_recent(branch.last().until))
    })
}

/// True if the chain that would be verified has no hash, or not even its whole base.
fn lacks_hash(archive: &Archive, chains: &[Chain], selector: &str) -> bool {
    match choose(archive, chains, Target::Latest, selector) {
        Ok(branch) => branch.hashes().is_empty() && twin_of(chains, &branch).is_none(),
        Err(Error::Choice(candidates)) if selector.is_empty() && !candidates.is_empty() => {
            lacks_hash(archive, chains, &candidates[0].selector())
        }
        Err(_) => chains.iter().all(Chain::is_unfinished),
    }
}

/// Returns the selector of a branch that ends with the same entry, was written for longer, and has a hash. Writers
/// that start together beside an idle cluster leave such branches.
fn twin_of(chains: &[Chain], branch: &LogBranch) -> Option<String> {
    let is_twin = |other: &LogBranch| {
        other.flaw.is_none()
            && other.chain() < branch.chain()
            && other.chain().cluster_id == branch.chain().cluster_id
            && other.last().last.agrees(branch.last().last)
            && other.last().until > branch.last().until
            && !other.hashes().is_empty()
    };
    chains.iter().flat_map(Chain::branches).find(is_twin).map(|twin| twin.chain().to_string())
}

/// True if another agent began a chain at the same time, and that one was continued instead.
fn is_unused(chains: &[Chain], branch: &LogBranch) -> bool {
    chains.iter().flat_map(Chain::branches).any(|other| {
        other.flaw.is_none()
            && other.chain().cluster_id == branch.chain().cluster_id
            && other.chain().started.duration_since(branch.chain().started).abs() <= WRITING_AGE_MAX
            && other.last().until > branch.last().until
    })
}

impl Verifier<'_> {
    fn verify_all(&self, chains: &[&Chain]) -> Outcome {
        let mut codes = Vec::new();
        for chain in chains {
            self.interrupt.check().map_err(Error::from)?;
            // The chains from before the agents had a key stay for a while, and are no fault of the backup.
            if self.archive.check_trust(chain.name).is_err() {
                write_line(&format!(
                    "{}: not verified, since it is not encrypted; --unencrypted includes it",
                    chain.name
                ))?;
            } else if let Err(Failure { code, message }) = self.verify(&chain.name.to_string()) {
                complain!("Error: {}", message.unwrap_or_default());
                codes.push(code);
            }
        }

        let failure =
            |code| Failure::new(code, format!("{} of {} chains are not verified", codes.len(), chains.len()));
        codes.iter().max().map_or(Ok(()), |code| Err(failure(*code)))
    }

    /// Returns the time of the last moment.
    fn verify(&self, selector: &str) -> Result<Timestamp, Failure> {
        let branch = match choose(self.archive, self.chains, Target::Latest, selector) {
            Err(Error::Choice(candidates)) if selector.is_empty() && !candidates.is_empty() => {
                complain!(
                    "The backup location holds several timelines, so a restore will need --chain. Verifying the one that was written last."
                );
                return self.verify(&candidates[0].selector());
            }
            Err(error) if error.is_damage() => {
                let is_broken = |chain: &&Chain| {
                    !chain.is_unfinished() && chain.branches().iter().any(|branch| branch.flaw.is_some())
                };
                for chain in self.chains.iter().filter(is_broken) {
                    self.record_failure(chain);
                }
                return Err(error.into());
            }
            branch => branch?,
        };

        let chain = self
            .chains
            .iter()
            .find(|chain| chain.name == branch.chain())
            .expect("the branch is of these chains");
        let Replayed { replica, time, entries, hashes_compared, proved_revision, .. } =
            self.replay(chain, &branch)?;
        let name = chain.name;
        let revision = replica.revision();
        replica.into_snapshot().map_err(Error::from)?;

        let restored = format!("restored {entries} entries, up to revision {revision} at {}", show(time));
        if hashes_compared == 0 {
            // A chain that lasted only seconds has no hash. That is no damage, and no verification either.
            let text = format!("{name}: {restored}; not verified, since it has no hash to compare");
            return if self.options.verifies_all && is_unused(self.chains, &branch) {
                Ok(time)
            } else if self.options.verifies_all {
                write_line(&text).map(|()| time)
            } else if let Some(twin) = twin_of(self.chains, &branch) {
                self.verify(&twin)
            } else {
                Err(Failure::new(
                    exit::ERROR,
                    text + "; check that a backup agent is running, and read its log",
                ))
            };
        }

        let content = serde_json::json!({"revision": revision, "hashes": hashes_compared, "proved_revision": proved_revision});
        self.record_success(chain, &branch, content.to_string()).map_err(|error| {
            Failure::new(
                exit::ERROR,
                format!(
                    "{name} is intact, but {error}; --record=false verifies without recording the result"
                ),
            )
        })?;

        write_line(&format!(
            "{name}: verified; {restored}; hashes that match the cluster's: {hashes_compared}"
        ))?;
        let rest = if proved_revision < revision {
            "; for later writes, only the revision numbers were compared"
        } else {
            ""
        };
        write_line(&format!(
            "The hashes confirm the keys up to revision {proved_revision}{rest}. The latest restorable state is {}.",
            age(time)
        ))?;
        if !branch.is_agreed {
            write_line(UNCONFIRMED)?;
        }
        Ok(time)
    }

    fn replay(&self, chain: &Chain, branch: &LogBranch) -> Result<Replayed, Error> {
        self.try_replay(branch).inspect_err(|error| {
            if error.is_damage() {
                self.record_failure(chain);
            }
        })
    }

    fn try_replay(&self, branch: &LogBranch) -> Result<Replayed, Error> {
        let Verifier { archive, interrupt, .. } = *self;
        let mut scratch = Scratch::new(self.work_dir)?;
        // The writer verifies beside a member, whose disk must not fill up. No part is larger than the first.
        scratch.limit_space((archive.read(&branch.base[0])?.len() * branch.base.len()) as u64)?;

        Replay {
            archive,
            branch,
            target: Target::Latest,
            hashes: &branch.hashes(),
            checks_revisions: true,
            interrupt,
        }
        .run(scratch)
    }

    fn record_success(&self, chain: &Chain, branch: &LogBranch, content: String) -> Result<(), Error> {
        if !self.options.records {
            return Ok(());
        }

        let kind = Kind::Verified { time: Timestamp::now(), at: branch.tip().digest };
        self.archive.put(&self.archive.seal(chain.name, kind, content.into(), 0)?)?;

        // An operator has replaced the damaged object.
        if branch.is_unsound && branch.last().last.index == chain.end().index {
            self.archive.delete(
                chain.name,
                chain.objects().filter(|object| matches!(object.kind, Kind::Note(Note::Unsound(_)))),
            )?;
        }
        Ok(())
    }

    fn record_failure(&self, chain: &Chain) {
        // Retention may have deleted the chain meanwhile.
        let exists = || Chain::load(self.archive, chain.name).is_ok_and(|chain| !chain.is_empty());
        if self.options.records
            && chain.unsound().is_none()
            && exists()
            && let Err(error) = self.archive.note(chain.name, Note::Unsound(Timestamp::now()))
        {
            complain!("The backup agent cannot be told of this failure: {error}");
        }
    }
}
