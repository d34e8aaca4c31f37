//! Keeps the copy up to date while the source changes.

use std::time::{Duration, Instant};

use futures_util::try_join;
use terminal::counted;

use crate::{
    changes::Changes,
    copier::Copier,
    error::{Error, Result},
    operator::Operator,
    plan::HEADROOM,
    writer::Writer,
};

/// The copy has caught up when a round of changes takes less than this time, or has at most this many keys.
const SHORT_ROUND: Duration = Duration::from_millis(150);
const FEW_KEYS: usize = 32;
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// Copies the source's changes, a round at a time.
pub struct Rounds<'a> {
    pub copier: Copier<'a>,
    changes: Changes,
    /// The target has all changes up to this revision of the source.
    pub reached: i64,
}

impl<'a> Rounds<'a> {
    /// Follows the changes after `revision`.
    pub fn new(copier: Copier<'a>, revision: i64) -> Result<Rounds<'a>> {
        check_base(copier.base, revision)?;
        Ok(Rounds { changes: Changes::follow(copier.writer.source, revision), copier, reached: revision })
    }

    /// Copies the changes up to at least `revision`. Returns the number of their keys.
    pub async fn next(&mut self, revision: i64) -> Result<usize> {
        let (changes, until) = self.changes.take(revision).await?;
        let count = changes.len();
        self.copier.copy(changes, self.reached, until).await?;
        self.reached = until;
        Ok(count)
    }

    pub async fn catch_up(&mut self, operator: &dyn Operator) -> Result<()> {
        let mut progress = operator.progress("copying changes", 0);
        let mut warn_at = Instant::now() + WARNING_INTERVAL;
        loop {
            let started = Instant::now();
            let count = self.next(self.copier.writer.source.revision().await?).await?;
            if count <= FEW_KEYS || started.elapsed() < SHORT_ROUND {
                return Ok(());
            }
            progress.add(count as u64);
            if Instant::now() > warn_at {
                warn_at = Instant::now() + WARNING_INTERVAL;
                operator.warn(&format!(
                    "the copy has not caught up: its last round had {} and took {:.1?}. It goes on until the clients write less.",
                    counted(count as u64, "key"),
                    started.elapsed()
                ));
            }
        }
    }

    /// Copies the changes up to the fence, and checks that the target may serve.
    pub async fn last(&mut self, fence: i64) -> Result<()> {
        let Writer { source, target, .. } = self.copier.writer;
        check_base(self.copier.base, fence)?;
        self.next(fence).await?;

        // The source's leader must renew no lease after the target's has restarted it.
        let (count, copies, (), (), from, to) = try_join!(
            source.count(),
            target.count(),
            source.await_leader(),
            target.await_leader(),
            source.current_report(),
            target.current_report(),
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
pub fn is_outgrown(base: i64, revision: i64) -> bool {
    revision + HEADROOM / 2 > base
}

fn check_base(base: i64, revision: i64) -> Result<()> {
    match is_outgrown(base, revision) {
        true => Err(Error::Passing("the source's revision has come too close to the target's".into())),
        false => Ok(()),
    }
}
