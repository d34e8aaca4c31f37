//! Keys, live bytes and history by prefix.
//!
//! A Quorate member tallies its own database. From Go etcd it takes a snapshot, because a watch of a long history costs Go
//! quadratic time. Both need the role root. Without it the keys are listed, and the history is unknown.

mod file;
mod member;

use proto::keys::KeyRange;
use std::path::Path;

use messages::usage::Sums;
use mvcc::{Largest, Tally};
use serde::Serialize;
use terminal::Raw;

use crate::{
    cluster::Cluster,
    error::Error,
    pages::{PAGE_KEYS_MAX, Pages, count},
    progress::{OnProgress, report},
};
pub use file::of_snapshot;
use member::Answer;

#[derive(Clone, Copy, Debug)]
pub struct Question<'a> {
    pub prefix: &'a [u8],
    /// The levels below the prefix that name a group.
    pub depth: usize,
    /// The most groups in the result; at most [`GROUPS_MAX`].
    pub limit: usize,
}

/// A group's name is cut this many bytes after the prefix, as in `core/mvcc/src/usage.rs`.
pub const NAME_BYTES_MAX: usize = 512;
/// A member reports no more.
pub const GROUPS_MAX: usize = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    Member,
    Snapshot,
    /// It has no history.
    Listing,
}

#[derive(Clone, Debug, Serialize)]
pub struct Usage {
    pub prefix: Raw,
    pub revision: i64,
    pub source: Source,
    /// Largest first.
    pub groups: Vec<Group>,
    pub total: Size,
    /// False if there were too many groups to track: some may be missing, or too small. The total is exact all the same.
    pub exact: bool,
}

/// A folder, or a single key.
#[derive(Clone, Debug, Serialize)]
pub struct Group {
    pub name: Raw,
    #[serde(flatten)]
    pub size: Size,
}

/// Bytes are those of keys and values.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Size {
    pub keys: u64,
    pub live_bytes: u64,
    pub history_versions: Option<u64>,
    pub history_bytes: Option<u64>,
}

impl Usage {
    /// Says what the figures leave out.
    #[must_use]
    pub fn warnings(&self, wants_history: bool) -> Vec<&'static str> {
        let inexact = "There are too many groups to track, so a row may show less than its real size. The total is exact.";
        let unknown = "The history is not shown. Reading it needs the role root, and is not possible through a proxy \
                       with a namespace.";
        let lacks_history = wants_history && self.source == Source::Listing;
        (!self.exact).then_some(inexact).into_iter().chain(lacks_history.then_some(unknown)).collect()
    }

    /// The words that follow the name of a folder whose subfolders are groups of their own.
    #[must_use]
    pub fn remark(&self, group: &Group) -> &'static str {
        let name = &group.name.0;
        let is_below = |other: &Group| other.name.0.len() > name.len() && other.name.0.starts_with(name);
        if name.ends_with(b"/") && self.groups.iter().any(is_below) { " (without subfolders)" } else { "" }
    }

    /// The part of the total that no group has, if there is any.
    #[must_use]
    pub fn others(&self) -> Option<Size> {
        let less = |all: Option<u64>, part: Option<u64>| Some(all?.saturating_sub(part?));
        let others = self.groups.iter().fold(self.total, |all, Group { size: part, .. }| Size {
            keys: all.keys.saturating_sub(part.keys),
            live_bytes: all.live_bytes.saturating_sub(part.live_bytes),
            history_versions: less(all.history_versions, part.history_versions),
            history_bytes: less(all.history_bytes, part.history_bytes),
        });
        (others.keys > 0 || others.history_versions > Some(0)).then_some(others)
    }
}

impl Question<'_> {
    /// The default of [`Question::depth`]. At the top, one level would show all of Kubernetes as one group.
    #[must_use]
    pub fn usual_depth(prefix: &[u8]) -> usize {
        if matches!(prefix, b"" | b"/") { 2 } else { 1 }
    }

    fn tally(self) -> Tally {
        Tally::new(self.prefix, self.depth, Tally::USUAL_BYTES)
    }

    fn answer(self, revision: i64, source: Source, largest: Largest) -> Usage {
        let known = |number| if source == Source::Listing { None } else { Some(number) };
        let size = |sums: Sums| Size {
            keys: sums.keys,
            live_bytes: sums.live_bytes,
            history_versions: known(sums.history_versions),
            history_bytes: known(sums.history_bytes),
        };
        let groups = largest
            .groups
            .into_iter()
            .map(|(name, sums)| Group { name: Raw(name), size: size(sums) })
            .collect();

        Usage {
            prefix: Raw(self.prefix.into()),
            revision,
            source,
            groups,
            total: size(largest.total),
            exact: largest.is_exact,
        }
    }
}

/// Asks a cluster. A snapshot goes to `work_dir`, and is read in one go, which blocks. The progress is in bytes. Returns
/// `None` if the user is not root, or sees other keys through a proxy; [`of_listing`] then still works.
pub async fn of_cluster(
    cluster: &Cluster,
    question: Question<'_>,
    work_dir: &Path,
    on_progress: OnProgress<'_>,
) -> Result<Option<Usage>, Error> {
    match member::ask(cluster, question, on_progress).await? {
        Answer::Usage(usage) => Ok(Some(usage)),
        Answer::Refused => Ok(None),
        Answer::Unknown => match file::download(cluster, work_dir, on_progress).await {
            Err(error) if error.is_denied() => Ok(None),
            copy => {
                let copy = copy?;
                let usage = of_snapshot(&copy.path(), question, on_progress)?;
                // A proxy passes on a snapshot of all keys, and not of its namespace.
                match count(cluster, &KeyRange::prefix(question.prefix), usage.revision).await {
                    Ok(seen) if seen.keys != usage.total.keys => Ok(None),
                    _ => Ok(Some(usage)),
                }
            }
        },
    }
}

/// Reads all keys of the prefix. The progress is in keys.
pub async fn of_listing(
    cluster: &Cluster,
    question: Question<'_>,
    on_progress: OnProgress<'_>,
) -> Result<Usage, Error> {
    match sum_pages(cluster, question, on_progress).await {
        // The user's permission may cover only the folder of that name.
        Err(error) if error.is_denied() && !question.prefix.ends_with(b"/") => {
            let prefix = &[question.prefix, b"/"].concat();
            sum_pages(cluster, Question { prefix, ..question }, on_progress).await
        }
        listed => listed,
    }
}

async fn sum_pages(
    cluster: &Cluster,
    question: Question<'_>,
    on_progress: OnProgress<'_>,
) -> Result<Usage, Error> {
    let mut pages = Pages::with_values(cluster, KeyRange::prefix(question.prefix), 0);
    let mut tally = question.tally();
    let mut done = 0;
    loop {
        let page = pages.next(PAGE_KEYS_MAX).await?;
        if page.is_empty() {
            return Ok(question.answer(pages.revision, Source::Listing, tally.finish(question.limit)));
        }

        for row in &page {
            tally.add(&row.key, Sums::of(row.key.len() + row.value.len(), true));
        }
        done += page.len() as u64;
        report(on_progress, done, pages.total.unwrap_or(0))?;
    }
}
