//! The versions and deletions of one key, back to the last compaction.

use std::collections::VecDeque;

use proto::mvccpb::{Event, KeyValue, event::EventType};
use serde::Serialize;

use crate::{
    cluster::Cluster,
    difference::{Line, difference},
    error::Error,
    events::{End, Events},
    progress::{OnProgress, report},
    revival::{Life, Revival},
    show::Version,
    value::{Reveal, Value},
};

/// The first attempt finds the compaction. Further ones are needed only if another compaction overtakes the watch, or
/// the watch a login.
pub(crate) const ATTEMPTS_MAX: usize = 10;

#[derive(Clone, Debug, Serialize)]
pub struct History {
    /// The cluster's revision when the history was read.
    pub revision: i64,
    /// The history begins with the state at this revision. It is 0 if nothing was compacted.
    pub compact_revision: i64,
    /// The number of older changes that the limit leaves out.
    pub omitted: u64,
    /// True if the member is too old to confirm that it has sent all changes.
    pub may_be_incomplete: bool,
    /// The oldest comes first.
    pub changes: Vec<Change>,
    /// Set if the key is deleted or being deleted, and the history has a version from before that.
    #[serde(skip)]
    pub revival: Option<Revival>,
}

#[derive(Clone, Debug, Serialize)]
pub struct Change {
    pub revision: i64,
    pub kind: ChangeKind,
    /// `None` for a deletion.
    #[serde(flatten)]
    pub version: Option<Version>,
    /// True if the stored bytes are those of the version before.
    pub is_value_unchanged: bool,
    /// The difference from the version before, also across a deletion. It is empty for a deletion.
    pub difference: Vec<Line>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ChangeKind {
    Created,
    Changed,
    Deleted,
}

/// The part of a history to return: the newest changes up to a revision.
#[derive(Clone, Copy, Debug)]
pub struct Extent {
    /// 0 selects the current revision.
    pub until_revision: i64,
    pub changes_max: usize,
    /// Limits the sum of the values' sizes. The newest change is returned whatever its size.
    pub bytes_max: usize,
}

impl Extent {
    pub const ALL: Extent = Extent { until_revision: 0, changes_max: usize::MAX, bytes_max: usize::MAX };
}

/// The newest events of a key.
#[derive(Default)]
struct Newest {
    events: VecDeque<Event>,
    /// The sum of the events' values.
    bytes: usize,
    omitted: u64,
    /// The last version among the omitted events.
    before: Option<KeyValue>,
    life: Life,
}

/// Returns the changes of `key`. Go etcd reads the history of all keys for that. The progress is in changes.
///
/// # Errors
/// A call fails.
pub async fn history(
    cluster: &Cluster,
    key: &[u8],
    extent: Extent,
    reveal: Reveal,
    on_progress: OnProgress<'_>,
) -> Result<History, Error> {
    let mut compact_revision = 0;
    let mut attempts = 0;
    loop {
        attempts += 1;
        match attempt(cluster, key, compact_revision, extent, on_progress).await {
            // A range names the revision that it could not read. Only a watch finds the newer compaction.
            Err(Error::Compacted(found)) if attempts < ATTEMPTS_MAX => {
                compact_revision = if found > compact_revision { found } else { 0 };
            }
            Err(error) if error.is_unknown_token() && attempts < ATTEMPTS_MAX => {}
            outcome => {
                let Attempt { newest, revision, end } = outcome?;
                let omitted = newest.omitted;
                let may_be_incomplete = end == End::UnorderedProgress;
                let revival = newest.life.ended.clone();
                let changes = newest.into_changes(reveal);
                return Ok(History {
                    revision,
                    compact_revision,
                    omitted,
                    may_be_incomplete,
                    changes,
                    revival,
                });
            }
        }
    }
}

/// Returns the changes of `key` since it was last created, with one read for each. That is fast however long the
/// cluster's history is, and needs no leader. A key that does not exist has no changes.
///
/// # Errors
/// A call fails.
pub async fn versions(
    cluster: &Cluster,
    key: &[u8],
    extent: Extent,
    reveal: Reveal,
) -> Result<History, Error> {
    let (mut next, revision) = cluster.get(key, extent.until_revision).await?;
    let mut newest = Newest::default();
    let mut compact_revision = 0;
    while let Some(row) = next.take() {
        newest.bytes += row.value.len();
        let is_too_large = !newest.events.is_empty() && newest.bytes > extent.bytes_max;
        if newest.events.len() >= extent.changes_max || is_too_large {
            newest.omitted = row.version.unsigned_abs();
            newest.before = Some(row);
            break;
        }

        if row.version > 1 {
            match cluster.get(key, row.mod_revision - 1).await {
                Err(Error::Compacted(_)) => compact_revision = row.mod_revision,
                found => next = found?.0,
            }
        }
        newest.events.push_front(Event { kv: Some(row), ..Event::default() });
    }

    let omitted = newest.omitted;
    Ok(History {
        revision,
        compact_revision,
        omitted,
        may_be_incomplete: false,
        revival: None,
        changes: newest.into_changes(reveal),
    })
}

fn value_bytes(event: &Event) -> usize {
    event.kv.as_ref().map_or(0, |row| row.value.len())
}

struct Attempt {
    newest: Newest,
    /// The revision at which the key was read.
    revision: i64,
    end: End,
}

/// Reads the state at `compact_revision`, and the events after it.
async fn attempt(
    cluster: &Cluster,
    key: &[u8],
    compact_revision: i64,
    extent: Extent,
    on_progress: OnProgress<'_>,
) -> Result<Attempt, Error> {
    let (current, revision) = cluster.get(key, extent.until_revision).await?;
    let mut newest = Newest::default();
    if compact_revision > 0
        && let (Some(row), _) = cluster.get(key, compact_revision).await?
    {
        newest.push(Event { kv: Some(row), ..Event::default() }, extent);
    }

    let (last_revision, end) = match current {
        Some(row) => (row.mod_revision, End::Event),
        None => (revision, End::of_version(&cluster.status().await.unwrap_or_default().version)),
    };
    if last_revision > compact_revision {
        let take = |event| {
            newest.push(event, extent);
            report(on_progress, newest.omitted + newest.events.len() as u64, 0)
        };
        Events { key, range_end: Vec::new(), first_revision: compact_revision + 1, last_revision, end }
            .read(cluster, take)
            .await?;
    }

    Ok(Attempt { newest, revision, end })
}

impl Newest {
    fn exceeds(&self, extent: Extent) -> bool {
        let is_too_large = self.events.len() > 1 && self.bytes > extent.bytes_max;
        self.events.len() > extent.changes_max || is_too_large
    }

    fn push(&mut self, mut event: Event, extent: Extent) {
        if let Some(row) = &mut event.kv {
            // A part of a response would keep the whole in memory.
            row.key = row.key.to_vec().into();
            row.value = row.value.to_vec().into();
        }

        self.life.add(&event);
        self.bytes += value_bytes(&event);
        self.events.push_back(event);

        while self.exceeds(extent)
            && let Some(oldest) = self.events.pop_front()
        {
            self.omitted += 1;
            self.bytes -= value_bytes(&oldest);
            if oldest.r#type() == EventType::Put {
                self.before = oldest.kv;
            }
        }
    }

    fn into_changes(self, reveal: Reveal) -> Vec<Change> {
        let mut before = self.before.map(|row| (Value::stored(&row, reveal), row.value));
        let change = |event: Event| {
            let is_deletion = event.r#type() == EventType::Delete;
            let row = event.kv.unwrap_or_default();
            let revision = row.mod_revision;
            if is_deletion {
                return Change {
                    revision,
                    kind: ChangeKind::Deleted,
                    version: None,
                    is_value_unchanged: false,
                    difference: Vec::new(),
                };
            }

            let value = Value::stored(&row, reveal);
            let before = before.replace((value.clone(), row.value.clone()));
            Change {
                revision,
                kind: if row.version == 1 { ChangeKind::Created } else { ChangeKind::Changed },
                is_value_unchanged: before.as_ref().is_some_and(|(_, bytes)| *bytes == row.value),
                difference: difference(before.as_ref().map(|(value, _)| value), Some(&value)),
                version: Some(Version::new(&row, value)),
            }
        };
        self.events.into_iter().map(change).collect()
    }
}
