//! A *draft* is a response whose values have not been read yet. It refers to each row by the row's revision.
//!
//! An apply therefore does not wait for the previous values of a put or delete, and a reader thread can finish a
//! response that is large or whose rows are not in memory.

use super::select;
use mvcc::{Hits, KeyInfo, Revision};
use proto::etcdserverpb::RangeRequest;

/// A response whose values have not been read yet: either a whole response, or that of one operation within a transaction.
#[derive(Clone, Debug)]
pub(super) struct Draft {
    /// The revision for the response header. With 0, the header is left empty, as for a nested transaction.
    pub revision: i64,
    pub part: Part,
}

#[derive(Clone, Debug)]
pub(super) enum Part {
    /// A long range in a write transaction, which is read only after the transaction is applied. It sees the state just
    /// before the given revision; see [`super::deferred`].
    Deferred(Box<RangeRequest>, Revision),
    /// The keys that the index scan has found for a range, before filters, sorting and the limit are applied.
    Found(Box<RangeRequest>, Hits),
    Range {
        rows: Rows,
        more: bool,
        count: i64,
    },
    Put {
        previous: Option<Revision>,
    },
    DeleteRange {
        deleted: i64,
        previous: Vec<Revision>,
    },
    Txn {
        succeeded: bool,
        responses: Vec<Option<Draft>>,
    },
}

/// The KeyValues of a range.
#[derive(Clone, Debug)]
pub(super) enum Rows {
    /// Keys without values. A key's row is read only to find its lease, if `KeyInfo::lease` is `None`.
    Keys(Vec<KeyInfo>),
    Stored(Vec<Revision>),
    /// Rows that must be decoded, to sort by value or to remove the values.
    Decoded(Box<RangeRequest>, Vec<Revision>),
}

impl Part {
    /// Builds a range result from the keys that the index scan has found, by applying the request's filters, sort order and
    /// limit. The scan must have collected what [`select::collect`] chooses for this request.
    fn of(request: RangeRequest, hits: Hits) -> Part {
        let Hits { count, mut keys, mut rows, .. } = hits;
        // `keys` is empty if the scan has collected only row revisions. It does that only for a request without filters
        // or sorting, so just the limit is left to apply.
        if keys.is_empty() {
            let more = select::apply_limit(&request, &mut rows);
            return Part::Range { rows: Rows::stored(request, rows), more, count };
        }

        let more = select::select(&request, &mut keys);
        Part::Range { rows: Rows::of(request, keys), more, count }
    }
}

impl Rows {
    /// Chooses how the response gets the KeyValues of `keys`: from the index alone for a keys-only request, or from
    /// their stored rows.
    pub fn of(request: RangeRequest, keys: Vec<KeyInfo>) -> Rows {
        if !select::needs_rows(&request) {
            return Rows::Keys(keys);
        }
        Rows::stored(request, keys.iter().map(|info| info.modified).collect())
    }

    pub fn stored(request: RangeRequest, rows: Vec<Revision>) -> Rows {
        if request.keys_only || select::sorts_by_value(&request) {
            Rows::Decoded(Box::new(request), rows)
        } else {
            Rows::Stored(rows)
        }
    }
}

/// Approximate memory use in bytes. It exceeds the length of the key's KeyValue in a keys-only response.
pub(super) fn key_bytes(info: &KeyInfo) -> usize {
    size_of::<KeyInfo>() + info.key.len()
}

impl Draft {
    pub fn range(revision: i64, request: RangeRequest, hits: Hits) -> Draft {
        Draft { revision, part: Part::Found(Box::new(request), hits) }
    }

    /// Number of keys and rows in the response.
    pub fn len(&self) -> usize {
        match &self.part {
            Part::Deferred(..) => 0,
            Part::Found(_, hits) => hits.keys.len() + hits.rows.len(),
            Part::Range { rows: Rows::Keys(keys), .. } => keys.len(),
            Part::Range { rows: Rows::Stored(rows) | Rows::Decoded(_, rows), .. } => rows.len(),
            Part::Put { previous } => usize::from(previous.is_some()),
            Part::DeleteRange { previous, .. } => previous.len(),
            Part::Txn { responses, .. } => responses.iter().flatten().map(Draft::len).sum(),
        }
    }

    /// The lists of rows that are copied into the response unchanged, in response order. Filters, sorting and limits must
    /// already have been applied by [`Draft::select`].
    pub fn stored_rows(&self) -> Vec<&[Revision]> {
        let mut lists = Vec::new();
        let mut drafts = vec![self];
        while let Some(draft) = drafts.pop() {
            match &draft.part {
                Part::Range { rows: Rows::Stored(rows), .. } | Part::DeleteRange { previous: rows, .. } => {
                    lists.push(&rows[..])
                }
                Part::Put { previous } => lists.push(previous.as_slice()),
                // `drafts` is a stack, so push the responses in reverse to visit them in order.
                Part::Txn { responses, .. } => drafts.extend(responses.iter().flatten().rev()),
                Part::Deferred(..) | Part::Found(..) | Part::Range { .. } => {}
            }
        }
        lists
    }

    /// Approximate memory use in bytes.
    pub fn bytes(&self) -> usize {
        let within = match &self.part {
            Part::Found(_, hits) => hits.bytes(),
            Part::Txn { responses, .. } => responses.iter().flatten().map(Draft::bytes).sum(),
            Part::Range { rows: Rows::Keys(keys), .. } => keys.iter().map(key_bytes).sum(),
            _ => self.len() * size_of::<Revision>(),
        };
        size_of::<Draft>() + within
    }

    /// Applies each range's filters, sort order and limit to the keys that its index scan has found.
    pub fn select(&mut self) {
        match &mut self.part {
            Part::Found(request, hits) => {
                self.part = Part::of(std::mem::take(&mut **request), std::mem::take(hits));
            }
            Part::Txn { responses, .. } => responses.iter_mut().flatten().for_each(Draft::select),
            Part::Deferred(..) | Part::Range { .. } | Part::Put { .. } | Part::DeleteRange { .. } => {}
        }
    }

    /// The lowest revision that a range in this response names explicitly, if any. Ranges that are still to be read
    /// (`Part::Deferred`) are not considered.
    pub fn oldest_revision_found(&self) -> Option<i64> {
        match &self.part {
            Part::Found(request, _) => Some(request.revision).filter(|revision| *revision > 0),
            Part::Txn { responses, .. } => {
                responses.iter().flatten().filter_map(Draft::oldest_revision_found).min()
            }
            _ => None,
        }
    }

    /// Visits, in order, the transaction's ranges that are still to be read after the apply.
    pub fn each_deferred(&self, visit: &mut impl FnMut(&RangeRequest, Revision)) {
        match &self.part {
            Part::Deferred(request, before) => visit(request, *before),
            Part::Txn { responses, .. } => {
                for draft in responses.iter().flatten() {
                    draft.each_deferred(visit);
                }
            }
            _ => {}
        }
    }

    /// Replaces each range that was left to be read after the apply with its result. `found` yields the results in the order
    /// of the ranges.
    pub fn fill(&mut self, found: &mut impl Iterator<Item = Part>) {
        match &mut self.part {
            Part::Deferred(..) => self.part = found.next().expect("all ranges were read"),
            Part::Txn { responses, .. } => {
                for draft in responses.iter_mut().flatten() {
                    draft.fill(found);
                }
            }
            _ => {}
        }
    }
}
