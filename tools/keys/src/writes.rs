//! The writes under a prefix, by revision, back to the last compaction.

use proto::keys::KeyRange;
use std::{
    collections::{HashSet, VecDeque},
    ops::RangeInclusive,
};

use proto::mvccpb::{Event, event::EventType};
use serde::Serialize;
use terminal::Raw;

use crate::{
    cluster::Cluster,
    error::Error,
    events::{End, Events},
    history::ATTEMPTS_MAX,
    pages::count,
    progress::{OnProgress, report},
};

/// The keys that one or more writes have touched.
#[derive(Clone, Debug, Serialize)]
pub struct Write {
    pub revision: i64,
    pub created: u64,
    pub changed: u64,
    pub deleted: u64,
    /// The key, or the beginning that all keys share, in whole characters.
    pub key: Raw,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct Writes {
    /// The writes up to this revision are unknown. It is 0 if no compaction has cut them.
    pub compact_revision: i64,
    /// The number of older writes that the limit leaves out.
    pub omitted: u64,
    /// True if the member is too old to confirm that it has sent all changes.
    pub may_be_incomplete: bool,
    /// The sum of all writes, listed or not, with the revision of the first.
    pub total: Option<Write>,
    /// The oldest comes first.
    pub writes: VecDeque<Write>,
}

#[derive(Clone, Debug)]
pub struct Question<'a> {
    pub prefix: &'a [u8],
    pub revisions: RangeInclusive<i64>,
    pub only_deletions: bool,
    /// The most writes to list; the newest are kept.
    pub limit: usize,
}

impl Write {
    #[must_use]
    pub fn keys(&self) -> u64 {
        self.created + self.changed + self.deleted
    }

    fn add(&mut self, other: &Write) {
        self.created += other.created;
        self.changed += other.changed;
        self.deleted += other.deleted;
        let shared = self.key.0.iter().zip(&other.key.0).take_while(|(a, b)| a == b).count();
        let text = self.key.0.utf8_chunks().next().map_or("", |chunk| chunk.valid());
        self.key.0.truncate(if shared < text.len() { text.floor_char_boundary(shared) } else { shared });
    }
}

impl Writes {
    fn add(&mut self, event: Event, question: &Question<'_>) {
        let is_deletion = event.r#type() == EventType::Delete;
        let row = event.kv.unwrap_or_default();
        if question.only_deletions && !is_deletion {
            return;
        }

        let write = Write {
            revision: row.mod_revision,
            created: (row.version == 1).into(),
            changed: (row.version > 1).into(),
            deleted: is_deletion.into(),
            key: Raw(row.key.to_vec()),
        };

        match &mut self.total {
            Some(total) => total.add(&write),
            None => self.total = Some(write.clone()),
        }
        match self.writes.back_mut() {
            Some(last) if last.revision == write.revision => last.add(&write),
            _ => self.writes.push_back(write),
        }

        if self.writes.len() > question.limit {
            self.writes.pop_front();
            self.omitted += 1;
        }
    }
}

/// The member sends the values too. Go etcd reads the history of all keys for this. The progress is in changes.
///
/// # Errors
/// A call fails.
pub async fn writes(
    cluster: &Cluster,
    question: &Question<'_>,
    on_progress: OnProgress<'_>,
) -> Result<Writes, Error> {
    let span = KeyRange::prefix(question.prefix);
    let last_revision = count(cluster, &span, 0).await?.current_revision.min(*question.revisions.end());
    let end = End::of_version(&cluster.status().await.unwrap_or_default().version);

    let mut compact_revision = 0;
    let mut attempts = 0;
    loop {
        attempts += 1;
        let mut found = Writes {
            compact_revision,
            may_be_incomplete: end == End::UnorderedProgress,
            ..Writes::default()
        };
        let first_revision = (compact_revision + 1).max(*question.revisions.start());
        if first_revision > last_revision {
            return Ok(found);
        }

        let take = |event| {
            found.add(event, question);
            report(on_progress, found.total.as_ref().map_or(0, Write::keys), 0)
        };
        let events = Events {
            key: &span.key,
            range_end: span.range_end().to_vec(),
            first_revision,
            last_revision,
            end,
        };
        match events.read(cluster, take).await {
            Err(Error::Compacted(revision)) if attempts < ATTEMPTS_MAX => compact_revision = revision,
            Err(error) if error.is_unknown_token() && attempts < ATTEMPTS_MAX => {}
            outcome => return outcome.map(|()| found),
        }
    }
}

/// A comparison of two states would miss a key that was created and deleted between them.
pub(crate) async fn keys_written_after(
    cluster: &Cluster,
    span: &KeyRange,
    revision: i64,
) -> Result<HashSet<Vec<u8>>, Error> {
    let last_revision = count(cluster, span, 0).await?.current_revision;
    let end = End::of_version(&cluster.status().await.unwrap_or_default().version);
    if revision >= last_revision {
        return Ok(HashSet::new());
    }

    let events = Events {
        key: &span.key,
        range_end: span.range_end().to_vec(),
        first_revision: revision + 1,
        last_revision,
        end,
    };

    let mut keys = HashSet::new();
    for attempt in 1..=ATTEMPTS_MAX {
        let take = |event: Event| {
            keys.extend(event.kv.map(|row| row.key.to_vec()));
            Ok(())
        };
        match events.read(cluster, take).await {
            Ok(()) => break,
            Err(error) if error.is_unknown_token() && attempt < ATTEMPTS_MAX => {}
            Err(error) => return Err(error),
        }
    }
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_common_prefix_ends_between_characters() {
        let write =
            |key: &[u8]| Write { revision: 2, created: 0, changed: 0, deleted: 1, key: Raw(key.to_vec()) };
        let common = |one: &[u8], other: &[u8]| {
            let mut sum = write(one);
            sum.add(&write(other));
            sum.key.0
        };
        assert_eq!(common("/ru/альфа".as_bytes(), "/ru/бета".as_bytes()), b"/ru/");
        assert_eq!(common("/ru/да".as_bytes(), "/ru/до".as_bytes()), "/ru/д".as_bytes());
        assert_eq!(common(b"/\xd0\xb0\xff", b"/\xd0\xb1\xff"), b"/");
        assert_eq!(common(b"/\xff\xd0a", b"/\xff\xd0b"), b"/\xff\xd0");
    }
}
