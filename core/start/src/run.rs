//! Repeats the decision, and carries out each of its results, until the member's data is open or the start is refused.

use crate::{
    Answers, Decision, Error, Flags, Learned, Opening, Options, Question, Refusal, Started, Step, decide,
    opening::{Attempt, Opener},
};
use call::peer::Cluster;
use data_dir::{Damage, DataDir, Found, Marker, Old, Unfinished, switch};
use std::io;
use units::MemberId;

/// What the driver must do next.
#[derive(Debug)]
pub enum Next {
    /// Put the answer into [`Start::answers`], and call [`Start::advance`] again.
    Ask(Question),
    /// Call [`Start::open`].
    Open(Opening),
}

/// One start of a member. No other process may have its database open.
#[derive(Debug)]
pub struct Start {
    dir: DataDir,
    flags: Flags,
    options: Options,
    /// The inspection on which the last decision was based.
    found: Found,
    learned: Learned,
    has_logged_damage: bool,
}

impl Start {
    pub fn new(dir: DataDir, flags: Flags, options: Options) -> Start {
        let (found, learned) = Default::default();
        Start { dir, flags, options, found, learned, has_logged_damage: false }
    }

    pub fn answers(&mut self) -> &mut Answers {
        &mut self.learned.answers
    }

    /// Decides, and takes the decided steps, until the driver is needed. An answer can take long, so each decision is based on
    /// a new inspection.
    pub fn advance(&mut self) -> Result<Next, Error> {
        loop {
            self.found = self.dir.inspect(self.options.unix_ms)?;
            match decide(&self.flags, &self.found, &self.learned) {
                Decision::Ask(question) => return Ok(Next::Ask(question)),
                Decision::Take(step) => self.take(step)?,
                Decision::Open(opening) => return Ok(Next::Open(opening)),
                Decision::Refuse(refusal) => {
                    if let Refusal::Unrepaired { damage, .. } = &*refusal {
                        self.log_damage(damage);
                    } else if let Refusal::Bootstrapped { id, cluster } = &*refusal {
                        log_replace_command(cluster, *id);
                    }
                    return Err(Error::Refused(refusal));
                }
            }
        }
    }

    /// Opens the data as [`Start::advance`] has just decided. Returns `None` if that reveals a new fact; call `advance` again then.
    pub fn open(&mut self, opening: &Opening) -> Result<Option<Started>, Error> {
        if let Opening::FetchDatabase { damage, .. } | Opening::AwaitAdmission { damage, .. } = opening {
            self.log_damage(damage);
        }

        let Start { dir, flags, options, found, .. } = self;
        match (Opener { dir, flags, options, found }).attempt(opening)? {
            Attempt::Started(started) => return Ok(Some(*started)),
            Attempt::Damaged(damage) => self.learned.damage = Some(damage),
            Attempt::SoleVoter => self.learned.is_sole_voter = true,
        }
        Ok(None)
    }

    fn take(&mut self, step: Step) -> io::Result<()> {
        let dir = &self.dir;
        match step {
            Step::Finish(Unfinished::Restore) => switch::finish(&*dir.disk, &dir.layout)?,
            Step::Finish(Unfinished::MoveAside) | Step::SetAside => drop(dir.set_aside(Old::Member)?),
            Step::Remember(evidence) => dir.remember_cluster(&evidence)?,
            Step::UndoBootstrap => {
                dir.undo_bootstrap()?;
                dir.remove(Marker::Stray)?;
            }
            Step::CancelRepair => dir.remove(Marker::Damaged)?,
            Step::DropMarker(damage) => {
                dir.remove(Marker::Damaged)?;
                self.learned.damage = Some(damage);
            }
            Step::ReadAgain(damage) => {
                if self.found.failed_read.is_none() {
                    dir.record(damage)?;
                }
                self.learned.damage = None;
                self.learned.has_read_again = true;
            }
            Step::StartOver => self.learned = Learned::default(),
        }
        Ok(())
    }

    fn log_damage(&mut self, damage: &Damage) {
        if !std::mem::replace(&mut self.has_logged_damage, true) {
            log::error!(
                path:% = damage.part.path(&self.dir.layout).display(), part:% = damage.part, error = damage.evidence,
                see = "docs/recovery.md#a-disk-is-damaged";
                "this member's data cannot be used"
            );
        }
    }
}

/// Logs the command that replaces the member `id`, which has lost its data.
fn log_replace_command(cluster: &Cluster, id: MemberId) {
    let (own, others): (Vec<_>, Vec<_>) = cluster.members.iter().partition(|member| member.id == id);
    let endpoints: Vec<&str> =
        others.iter().flat_map(|member| &member.client_urls).map(String::as_str).collect();
    let urls = own.first().map(|member| member.peer_urls.join(",")).unwrap_or_default();

    log::warn!(
        "local-member-id":% = format!("{id:x}"),
        run:% = format!("quorate --endpoints={} member replace {id:x} --peer-urls={urls}", endpoints.join(","));
        "the data of this member is gone, but its cluster still counts on it; start it with \
         --initial-cluster-state=existing to resync it, or replace it"
    );
}
